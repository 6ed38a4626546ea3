//! Adds a runner or renews its token. A runner is an operator for programs such as CI jobs. It authenticates with a
//! token, and can additionally be required to prove a CI job's identity.

use std::collections::BTreeMap;

use serde_json::json;
use wardroom_api::Labeled;
use wardroom_api::v1;
use wardroom_ca::{JoinToken, RunnerToken};
use wardroom_report::Report;
use wardroom_report::sanitize;
use wardroom_sources::job_identity;
use wardroom_spec::duration;

use super::{Issuance, OperatorAdd};
use crate::input::text_file;
use crate::output::CreatedKind;
use crate::output::Outcome;
use crate::session::Session;

/// Adds a runner (a token-based operator for CI jobs) or renews it, and prints its token. The token isn't stored
/// anywhere, so this is the only time that it is shown.
pub(super) async fn add_runner(add: &OperatorAdd, issuance: Issuance<'_>, session: &mut Session) -> Result<(), Report> {
    if add.secrets.is_empty() && add.team.is_none() {
        return Err(Report::usage("a runner requires a list of the secrets it may read")
            .hint("add --secret NAME, --secret 'prod.*' or --team TEAM"));
    }
    let secrets = runner_patterns(add);
    if add.out.is_some() || add.expiry.is_some() || add.save_context.is_some() {
        return Err(Report::usage("a runner has a token instead of a certificate").hint("use only --secret and --ttl"));
    }

    let identity = parse_identity(add)?;
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        // A lifetime of 0 leaves the choice to the cluster.
        lifetime_ms: duration::millis(add.ttl.unwrap_or_default()),
        renews: issuance.is_renewal(),
        secrets: secrets.clone(),
        team: add.team.clone().unwrap_or_default(),
        identity: identity.clone(),
        issuer_ca_pem: read_issuer_ca(add, session)?,
        ..Default::default()
    };
    let Some(answer) = issuance.approve_and_send(message, add, session).await? else { return Ok(()) };

    let token_bytes = answer.token.as_ref().map(|token| token.bytes.as_slice());
    let join = JoinToken::parse(token_bytes.unwrap_or_default());
    let join = join.map_err(|_| Report::failure("the manager returned no valid token").hint("upgrade the managers"))?;
    let needs_identity = add.issuer.is_some();
    let token_text = RunnerToken { managers: answer.managers, join, needs_identity }.text();
    session.output.created(CreatedKind::Operator, &add.name, format!("runner {} has a new token", add.name));
    session.output.frontend.report(Outcome::RunnerToken(v1::Confidential::new(token_text.expose().to_vec())));

    let token = std::str::from_utf8(token_text.expose()).unwrap_or_default();
    if session.output.is_json() {
        return session.output.json(&json!({
            "id": answer.id,
            "name": add.name,
            "role": add.role.label(),
            "secrets": secrets,
            "claims": identity.as_ref().map(|identity| &identity.claims),
            "token": token,
            "index": answer.index,
        }));
    }
    session.output.line(token)?;
    session.output.flush()?;
    match &identity {
        Some(identity) => explain_identity_token(identity, session),
        None => session.output.info(&format!(
            "This token is shown only once. Anyone who has it can read the secrets of runner {}. Store it as the \
             secret variable WARDROOM_TOKEN in your CI system. Jobs can then run: wardroom run --secret NAME -- CMD",
            add.name
        )),
    }
    Ok(())
}

/// Reads the file of `--ca-file`. Returns an empty string without that option, or if the command only makes a plan and
/// the user would have to type the contents.
fn read_issuer_ca(add: &OperatorAdd, session: &Session) -> Result<String, Report> {
    match &add.ca_file {
        Some(file) if !session.is_typed_later(file) => Ok(text_file::read(file, &session.input)?.to_string()),
        _ => Ok(String::new()),
    }
}

/// Prints how to use a token that works only for CI jobs with this identity.
fn explain_identity_token(identity: &v1::JobIdentity, session: &Session) {
    let claims: Vec<String> = identity.claims.iter().map(|(name, pattern)| format!("{name}={pattern}")).collect();
    let claims = claims.join(", ");
    session.output.info(&format!("A job must present all of these claims from {}: {claims}", identity.issuer));
    if identity.accepts_tag_as_branch() {
        session.output.warn(
            "ref also matches a tag with that name; use --claim ref_path=refs/heads/NAME and \
             --claim ref_protected=true instead",
        );
    }
    session.output.info(
        "This token is not secret, because jobs must also prove their identity. Set it as the variable \
         WARDROOM_TOKEN in your CI system. Jobs can then run: wardroom run --secret NAME -- CMD",
    );
}

/// Returns the name patterns of the secrets that a runner may read. Without `--secret`, that is `*`, which gives the
/// runner every secret that its team owns.
pub fn runner_patterns(add: &OperatorAdd) -> Vec<String> {
    if add.secrets.is_empty() { vec!["*".to_owned()] } else { add.secrets.clone() }
}

/// Parses the identity that CI jobs must prove to use the token. Returns `None` without `--issuer`.
fn parse_identity(add: &OperatorAdd) -> Result<Option<v1::JobIdentity>, Report> {
    let Some(issuer) = &add.issuer else { return Ok(None) };
    if !job_identity::is_secure_url(issuer) {
        return Err(Report::usage(format!("{} is not a valid issuer URL", sanitize(issuer)))
            .hint("use --issuer https://HOST; for GitHub, use https://token.actions.githubusercontent.com"));
    }
    let mut claims = BTreeMap::new();
    for text in &add.claims {
        let (name, pattern) = text.split_once('=').unwrap_or_default();
        if name.is_empty() || pattern.is_empty() {
            let report = Report::usage(format!("{} is not a valid claim", sanitize(text)));
            return Err(report.hint("use --claim NAME=PATTERN"));
        }
        if claims.insert(name.to_owned(), pattern.to_owned()).is_some() {
            return Err(Report::usage(format!(
                "the claim {} is specified twice, but a claim can have only one pattern",
                sanitize(name)
            ))
            .hint("combine both conditions in one pattern, or add a separate runner for each"));
        }
    }
    Ok(Some(v1::JobIdentity { issuer: issuer.clone(), audience: add.audience.clone(), claims }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_named_once() {
        let with = |claims: [&str; 2]| {
            let issuer = Some("https://gitlab.com".to_owned());
            let claims = claims.map(str::to_owned).to_vec();
            parse_identity(&OperatorAdd { issuer, claims, ..OperatorAdd::default() })
        };
        assert_eq!(with(["sub=repo:org/app:*", "ref=main"]).unwrap().unwrap().claims.len(), 2);
        assert!(with(["sub=repo:org/app:*", "sub=*:main"]).unwrap_err().message.contains("sub is specified twice"));
    }
}
