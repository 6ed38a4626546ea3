//! `wardroom operator`: adds, changes, renews and removes operators. Their private keys are generated on this
//! machine, and only the bundle stores them. The cluster receives only the certificate request.

pub mod access;
pub mod exposure;
pub mod list;
mod plans;
pub mod teams;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{Host, Word};
use wardroom_ca::{Bundle, JoinToken, KeyRequest, RunnerToken};
use wardroom_keys::OsRandom;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_sources::job_identity;
use wardroom_spec::duration;

use crate::arguments::{OperatorAdd, OperatorRenew, OperatorUpdate};
use crate::batch;
use crate::connection::context_store;
use crate::connection::endpoint::{self, ClusterEndpoint, EndpointKind};
use crate::input::text_file;
use crate::output::Ask;
use crate::output::CreatedKind;
use crate::output::Outcome;
use crate::session::Session;
use crate::time;

/// Whether a certificate or token is for a new operator, or replaces that of a known one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    New,
    Renewal,
}

pub async fn add(add: &OperatorAdd, session: &mut Session) -> Result<(), Report> {
    // An earlier manager would ignore both, and add an operator without limits.
    if add.team.is_some() || add.unix_user.is_some() {
        session.view_with("teams and Unix users", &[Kind::Cluster]).await?;
    }
    check_not_empty([&add.team, &add.unix_user])?;
    if !session.approve(Ask::Never, plans::add(add, session)).await? {
        return Ok(());
    }
    if let Some(user) = &add.unix_user {
        return add_unix_user(add, user, session).await;
    }
    if add.role == v1::OperatorRole::Runner {
        return add_runner(add, Occasion::New, session).await;
    }
    if !add.secrets.is_empty() || add.ttl.is_some() || add.issuer.is_some() {
        return Err(Report::usage("--secret, --ttl and --issuer are only for runners").hint("add --role runner"));
    }
    add_with_certificate(add, Occasion::New, session).await
}

pub async fn renew(renew: &OperatorRenew, session: &mut Session) -> Result<(), Report> {
    let known = session.find::<v1::Operator>(&renew.reference).await?;
    let name = &known.name;
    if !known.unix_user.is_empty() {
        return Err(Report::usage(format!("{name} is a Unix user, and has no certificate to renew"))
            .hint(format!("`wardroom operator update {name} --role ROLE` changes the role")));
    }
    let is_runner = known.role() == v1::OperatorRole::Runner;
    let identity = known.identity.clone().unwrap_or_default();
    let add = OperatorAdd {
        name: name.clone(),
        role: renew.role.unwrap_or(known.role()),
        out: renew.out.clone(),
        expiry: renew.expiry.filter(|_| !is_runner),
        ttl: renew.expiry.filter(|_| is_runner),
        secrets: known.secrets.clone(),
        issuer: known.identity.is_some().then_some(identity.issuer),
        audience: identity.audience,
        claims: identity.claims.iter().map(|(name, pattern)| format!("{name}={pattern}")).collect(),
        ..Default::default()
    };
    if is_runner && renew.out.is_some() {
        return Err(Report::usage("a runner has a token, which is printed").hint("leave out --out"));
    }
    if !session.approve_plan(Ask::Always, plans::renew(&known, renew, time::now_ms())).await? {
        return Ok(());
    }
    if is_runner {
        add_runner(&add, Occasion::Renewal, session).await
    } else {
        add_with_certificate(&add, Occasion::Renewal, session).await
    }
}

async fn add_with_certificate(add: &OperatorAdd, occasion: Occasion, session: &mut Session) -> Result<(), Report> {
    let out = free_file(add)?;
    let context = wanted_context(add)?;
    let request = KeyRequest::generate(&OsRandom);
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        csr_pem: request.csr_pem.clone(),
        team: add.team.clone().unwrap_or_default(),
        life_ms: add.expiry.map_or(0, duration::millis),
        renews: occasion == Occasion::Renewal,
        ..Default::default()
    };
    let answer = session.call(message).await?;
    let bundle = Bundle {
        name: add.name.clone(),
        roots_pem: answer.roots_pem.clone(),
        certificate_pem: answer.certificate_pem.clone(),
        key: request.key,
        managers: answer.managers.clone(),
    };
    bundle.write(&out, false).map_err(|error| {
        let name = &add.name;
        Report::failure(error.to_string())
            .hint(format!("operator {name} has no key; `wardroom operator renew {name}` makes a new one"))
    })?;
    if let Some(name) = &context {
        make_context(name, &bundle)?;
    }
    if occasion == Occasion::Renewal {
        renew_own_context(&bundle, session)?;
    }
    let done = if occasion == Occasion::New { "added" } else { "renewed" };
    session.output.created(
        CreatedKind::Operator,
        &add.name,
        format!(
            "{done} {} as {}. The key is in {}: hand that file over safely, and delete it here. With it, they run: \
             wardroom context create NAME --bundle FILE",
            add.name,
            add.role.word(),
            out.display()
        ),
    );
    print_result(add, occasion, &answer, &out, context.as_deref(), session)
}

/// Keeps the context of an admin working who has renewed their own certificate through it.
fn renew_own_context(bundle: &Bundle, session: &mut Session) -> Result<(), Report> {
    let ClusterEndpoint { place: EndpointKind::Managers { bundle: path, .. }, context: Some(context) } =
        &session.target
    else {
        return Ok(());
    };
    if Bundle::read(path).is_ok_and(|used| used.name == bundle.name) {
        let hint = "create the context again with the new file";
        bundle.write(path, true).map_err(|error| Report::failure(error.to_string()).hint(hint))?;
        session.output.info(&format!("Context {context} has the new certificate."));
    }
    Ok(())
}

/// An unset variable in a script must not give somebody everything.
fn check_not_empty<const N: usize>(options: [&Option<String>; N]) -> Result<(), Report> {
    if options.into_iter().flatten().any(String::is_empty) {
        return Err(Report::usage("the name of the team or the Unix user is empty").hint("give a name"));
    }
    Ok(())
}

async fn add_unix_user(add: &OperatorAdd, user: &str, session: &mut Session) -> Result<(), Report> {
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        team: add.team.clone().unwrap_or_default(),
        unix_user: user.to_owned(),
        ..Default::default()
    };
    let v1::AddOperatorResponse { id, index, .. } = session.call(message).await?;
    let role = add.role.word();
    session.output.created(CreatedKind::Operator, &add.name, format!("Unix user {user} is {role} now"));
    let document =
        json!({ "id": id, "name": add.name, "role": role, "team": add.team, "unix_user": user, "index": index });
    session.output.line_or_json(&id, &document)?;
    session.output.flush()?;
    let team = add.team.as_ref().map(|team| format!(" of team {team}")).unwrap_or_default();
    session.output.info(&format!(
        "Unix user {user} is {role}{team} on every manager. The user must also be in the daemon's --group, which is \
         wardroom in the package."
    ));
    if matches!(nix::unistd::User::from_name(user), Ok(None)) {
        session.output.warn(&format!("this machine has no user {user}; check the name"));
    }
    if session.cluster().await.is_ok_and(|cluster| !cluster.refuses_group_admins) {
        session
            .output
            .note("all other users of that group are admins, until `wardroom swarm update --group-admins=false`");
    }
    Ok(())
}

pub async fn update(update: &OperatorUpdate, session: &mut Session) -> Result<(), Report> {
    check_not_empty([&update.team])?;
    let team = update.team.clone().or_else(|| update.no_team.then(String::new));
    if team.is_none() && update.role.is_none() {
        return Err(Report::usage("nothing to change").hint("give --team, --no-team or --role"));
    }
    session.view_with("teams and Unix users", &[Kind::Cluster]).await?;
    let reference = &update.reference;
    let role = update.role.unwrap_or_default().into();
    let message = v1::UpdateOperatorRequest { reference: reference.clone(), team, role };
    if !session.approve(Ask::Never, plans::update(&message, session)).await? {
        return Ok(());
    }
    let sentence = format!("{reference} is now {}", plans::new_position(&message));
    let answer = session.call_about(message, Kind::Operator, reference).await?;
    session.output.done(sentence);
    session.output.line_or_json(reference, &json!({ "id": answer.id, "index": answer.index }))?;
    session.output.flush()?;
    // The change is made, also if an admin has taken its own rights away.
    let Ok(operator) = session.find::<v1::Operator>(&answer.id).await else { return Ok(()) };
    if !operator.team.is_empty() || operator.role() == v1::OperatorRole::Viewer {
        let _ = exposure::mention(&[&operator.name], session).await;
    } else if operator.role() == v1::OperatorRole::Operator {
        session.output.note(&format!("no team limits {}, who can now read every value", operator.name));
    }
    Ok(())
}

/// Adds a runner, and prints its token, which is stored nowhere.
async fn add_runner(add: &OperatorAdd, occasion: Occasion, session: &mut Session) -> Result<(), Report> {
    if add.secrets.is_empty() && add.team.is_none() {
        return Err(Report::usage("a runner needs the names of its secrets")
            .hint("add --secret NAME, --secret 'prod.*' or --team TEAM"));
    }
    let secrets = runner_patterns(add);
    if add.out.is_some() || add.expiry.is_some() || add.save_context.is_some() {
        return Err(Report::usage("a runner has a token instead of a certificate").hint("use only --secret and --ttl"));
    }
    let identity = identity(add)?;
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        life_ms: add.ttl.map_or(0, duration::millis),
        renews: occasion == Occasion::Renewal,
        secrets: secrets.clone(),
        team: add.team.clone().unwrap_or_default(),
        identity: identity.clone(),
        issuer_ca_pem: add
            .ca_file
            .as_deref()
            .map(|file| text_file::read(file, &session.input))
            .transpose()?
            .map(|pem| pem.to_string())
            .unwrap_or_default(),
        ..Default::default()
    };
    let answer = session.call(message).await?;
    let join = JoinToken::parse(answer.token.as_ref().map_or(&[][..], |token| token.bytes.as_slice()));
    let join = join.map_err(|_| Report::failure("the manager returned no valid token").hint("upgrade the managers"))?;
    let needs_identity = add.issuer.is_some();
    let text = RunnerToken { managers: answer.managers, join, needs_identity }.text();
    session.output.created(CreatedKind::Operator, &add.name, format!("runner {} has a new token", add.name));
    session.output.frontend.report(Outcome::RunnerToken(v1::Confidential::new(text.expose().to_vec())));
    let token = std::str::from_utf8(text.expose()).unwrap_or_default();
    if session.output.is_json() {
        return session.output.json(&json!({
            "id": answer.id,
            "name": add.name,
            "role": add.role.word(),
            "secrets": secrets,
            "claims": identity.as_ref().map(|identity| &identity.claims),
            "token": token,
            "index": answer.index,
        }));
    }
    session.output.line(token)?;
    session.output.flush()?;
    if let Some(identity) = &identity {
        let claims: Vec<String> = identity.claims.iter().map(|(name, pattern)| format!("{name}={pattern}")).collect();
        session.output.info(&format!("A job needs all of these claims of {}: {}", identity.issuer, claims.join(", ")));
        if identity.takes_tag_for_branch() {
            session.output.warn(
                "ref also matches a tag with that name; use --claim ref_path=refs/heads/NAME and \
                 --claim ref_protected=true instead",
            );
        }
        session.output.info(
            "This token is no secret, because jobs also have to prove their identity. Set it as the variable \
             WARDROOM_TOKEN of the CI system, whose jobs then use: wardroom run --secret NAME -- CMD",
        );
        return Ok(());
    }
    session.output.info(&format!(
        "This token is shown only once. Whoever has it gets the secrets of runner {}. Store it as a secret variable \
         WARDROOM_TOKEN of the CI system, whose jobs then use: wardroom run --secret NAME -- CMD",
        add.name
    ));
    Ok(())
}

/// Without patterns, a runner gets all that its team owns.
fn runner_patterns(add: &OperatorAdd) -> Vec<String> {
    if add.secrets.is_empty() { vec!["*".to_owned()] } else { add.secrets.clone() }
}

/// The jobs that may use the token, if they have to prove their identity.
fn identity(add: &OperatorAdd) -> Result<Option<v1::JobIdentity>, Report> {
    let Some(issuer) = &add.issuer else { return Ok(None) };
    if !job_identity::is_issuer(issuer) {
        return Err(Report::usage(format!("{} is not the address of a CI system", sanitize(issuer)))
            .hint("write --issuer https://HOST; for GitHub https://token.actions.githubusercontent.com"));
    }
    let mut claims = BTreeMap::new();
    for text in &add.claims {
        let pair = text.split_once('=').filter(|(name, pattern)| !name.is_empty() && !pattern.is_empty());
        let (name, pattern) = pair.ok_or_else(|| {
            Report::usage(format!("{} is not a claim", sanitize(text))).hint("write --claim NAME=PATTERN")
        })?;
        if claims.insert(name.to_owned(), pattern.to_owned()).is_some() {
            return Err(Report::usage(format!(
                "the claim {} is named twice, but has only one pattern",
                sanitize(name)
            ))
            .hint("write one pattern with both conditions, or add a runner for each"));
        }
    }
    Ok(Some(v1::JobIdentity { issuer: issuer.clone(), audience: add.audience.clone(), claims }))
}

/// Checks, before the key is generated, that the bundle can be written without replacing a file.
fn free_file(add: &OperatorAdd) -> Result<PathBuf, Report> {
    let plain = |name: &str| !name.contains('/') && !name.starts_with('.') && !name.chars().any(char::is_control);
    let out = match &add.out {
        Some(out) => out.clone(),
        None if plain(&add.name) => PathBuf::from(format!("{}.bundle", add.name)),
        None => {
            return Err(Report::usage(format!("{} is not a valid file name", sanitize(&add.name)))
                .hint("choose a file with --out FILE"));
        }
    };
    if out.exists() {
        return Err(Report::new(Exit::Conflict, format!("{} exists already", out.display()))
            .hint("bundles never replace a file; choose another one with --out FILE"));
    }
    let folder = out.parent().filter(|folder| !folder.as_os_str().is_empty());
    if folder.is_some_and(|folder| !folder.is_dir()) {
        return Err(Report::failure(format!("{} cannot be written: its folder does not exist", out.display()))
            .hint("create the folder, or choose another file with --out FILE"));
    }
    Ok(out)
}

/// The name of the context to create, if the options ask for one. Fails if that name cannot be used.
fn wanted_context(add: &OperatorAdd) -> Result<Option<String>, Report> {
    let Some(wanted) = &add.save_context else {
        return Ok(None);
    };
    let name = if wanted.is_empty() { &add.name } else { wanted };
    context_store::check_name(name)?;
    let folder = context_store::folder(&endpoint::environment).ok_or_else(endpoint::no_config_dir)?;
    if context_store::Contexts::load(&folder)?.names().contains(&name.as_str()) {
        return Err(Report::new(Exit::Conflict, format!("context \"{name}\" already exists"))
            .hint("choose another name: --save-context=NAME"));
    }
    Ok(Some(name.clone()))
}

fn make_context(name: &str, bundle: &Bundle) -> Result<(), Report> {
    let folder = context_store::folder(&endpoint::environment).ok_or_else(endpoint::no_config_dir)?;
    context_store::change(&folder, |contexts| {
        contexts.add(name, &Host::Managers(bundle.managers.clone()), Some(bundle))
    })
}

fn print_result(
    add: &OperatorAdd,
    occasion: Occasion,
    answer: &v1::AddOperatorResponse,
    out: &Path,
    context: Option<&str>,
    session: &mut Session,
) -> Result<(), Report> {
    let role = add.role.word();
    if session.output.is_json() {
        return session.output.json(&json!({
            "id": answer.id,
            "name": add.name,
            "role": role,
            "bundle": out.display().to_string(),
            "managers": answer.managers,
            "context": context,
            "index": answer.index,
        }));
    }
    session.output.line(&answer.id)?;
    session.output.flush()?;
    let next = match context {
        Some(context) => format!("Use it with: wardroom --context {context} status"),
        None => format!(
            "This file authenticates as {}. Copy it safely to the operator's machine, delete it here, and create a \
             context there:\n\n    wardroom context create NAME --bundle {}\n",
            sanitize(&add.name),
            sanitize(&out.display().to_string())
        ),
    };
    let done = if occasion == Occasion::New { "was added" } else { "was renewed, and the old certificate is rejected" };
    session.output.info(&format!("{} ({role}) {done}. Key and certificate are in {}.", add.name, out.display()));
    next.lines().for_each(|line| session.output.info(line));
    if occasion == Occasion::Renewal {
        session.output.info("`wardroom context rm NAME` first removes a context that has the old certificate.");
    }
    Ok(())
}

pub async fn remove(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        if !session.approve(Ask::OnTerminal, plans::remove(reference, session)).await? {
            return Ok(None);
        }
        let name = session.look_up::<v1::Operator>(reference).await.map(|operator| operator.name);
        let message = v1::RemoveOperatorRequest { reference: reference.to_owned() };
        session.call_about(message, Kind::Operator, reference).await?;
        session.output.done(format!("{reference} is removed"));
        // The removal is done, also if an admin has removed itself and may read nothing more.
        let _ = exposure::mention(&[&name.unwrap_or_default()], session).await;
        Ok(Some(reference.to_owned()))
    })
    .await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn options(name: &str, out: Option<PathBuf>) -> OperatorAdd {
        OperatorAdd { name: name.into(), out, ..OperatorAdd::default() }
    }

    #[test]
    fn a_bundle_never_replaces_a_file() {
        assert_eq!(free_file(&options("ada", None)).unwrap(), Path::new("ada.bundle"));
        let folder = tempfile::tempdir().unwrap();
        let there = folder.path().join("there");
        std::fs::write(&there, "").unwrap();
        assert_eq!(free_file(&options("ada", Some(there))).unwrap_err().exit, Exit::Conflict);
        let nowhere = folder.path().join("none/ada");
        assert!(free_file(&options("ada", Some(nowhere))).is_err());
        for name in ["../ada", ".ada", "a/b", "a\u{7}"] {
            assert!(free_file(&options(name, None)).unwrap_err().hint.unwrap().contains("--out"), "{name:?}");
        }
    }

    #[test]
    fn a_claim_is_named_once() {
        let with = |claims: [&str; 2]| {
            let issuer = Some("https://gitlab.com".to_owned());
            let claims = claims.map(str::to_owned).to_vec();
            identity(&OperatorAdd { issuer, claims, ..OperatorAdd::default() })
        };
        assert_eq!(with(["sub=repo:org/app:*", "ref=main"]).unwrap().unwrap().claims.len(), 2);
        assert!(with(["sub=repo:org/app:*", "sub=*:main"]).unwrap_err().message.contains("sub is named twice"));
    }
}
