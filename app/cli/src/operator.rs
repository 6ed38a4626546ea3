//! `wardroom operator`: adds, lists and removes operators; their private keys are generated on this machine. The bundle
//! is the only place where the private key is stored. The cluster receives only the certificate request.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{Host, Word};
use wardroom_ca::{Bundle, JoinToken, KeyRequest, RunnerToken};
use wardroom_keys::OsRandom;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_sources::job_identity;

use crate::arguments::{List, OperatorAdd};
use crate::filter::Filters;
use crate::output::{Table, natural_order, object};
use crate::{Session, batch, connect, context_store, duration, plan, time};

pub async fn add(add: &OperatorAdd, session: &mut Session) -> Result<(), Report> {
    if add.role == v1::OperatorRole::Runner {
        return add_runner(add, session).await;
    }
    if !add.secrets.is_empty() || add.ttl.is_some() || add.issuer.is_some() {
        return Err(Report::usage("--secret, --ttl and --issuer are only for runners").hint("add --role runner"));
    }
    let out = free_file(add)?;
    let context = wanted_context(add)?;
    let request = KeyRequest::generate(&OsRandom);
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        csr_pem: request.csr_pem.clone(),
        life_ms: add.expiry.map_or(0, duration::millis),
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
        Report::failure(error.to_string()).hint(format!(
            "operator {name} has no key: remove it with `wardroom operator rm {name}`, then add it again"
        ))
    })?;
    if let Some(name) = &context {
        make_context(name, &bundle)?;
    }
    tell(add, &answer, &out, context.as_deref(), session)
}

/// Adds a runner, and prints its token, which is stored nowhere.
async fn add_runner(add: &OperatorAdd, session: &mut Session) -> Result<(), Report> {
    if add.secrets.is_empty() {
        return Err(
            Report::usage("a runner needs the names of its secrets").hint("add --secret NAME or --secret 'prod.*'")
        );
    }
    if add.out.is_some() || add.expiry.is_some() || add.save_context.is_some() {
        return Err(Report::usage("a runner has a token instead of a certificate").hint("use only --secret and --ttl"));
    }
    let identity = identity(add)?;
    let message = v1::AddOperatorRequest {
        name: add.name.clone(),
        role: add.role.into(),
        life_ms: add.ttl.map_or(0, duration::millis),
        secrets: add.secrets.clone(),
        identity: identity.clone(),
        ..Default::default()
    };
    let answer = session.call(message).await?;
    let join = JoinToken::parse(answer.token.as_ref().map_or(&[][..], |token| token.bytes.as_slice()));
    let join = join.map_err(|_| Report::failure("the manager returned no valid token").hint("upgrade the managers"))?;
    let needs_identity = add.issuer.is_some();
    let text = RunnerToken { managers: answer.managers, join, needs_identity }.text();
    let token = std::str::from_utf8(text.expose()).unwrap_or_default();
    if session.output.is_json() {
        return session.output.json(&json!({
            "id": answer.id,
            "name": add.name,
            "role": add.role.word(),
            "secrets": add.secrets,
            "claims": identity.as_ref().map(|identity| &identity.claims),
            "token": token,
            "index": answer.index,
        }));
    }
    session.output.line(token)?;
    session.output.flush()?;
    if let Some(identity) = &identity {
        let claims: Vec<String> = identity.claims.iter().map(|(name, pattern)| format!("{name}={pattern}")).collect();
        session.output.note(&format!("A job needs all of these claims of {}: {}", identity.issuer, claims.join(", ")));
        if identity.takes_tag_for_branch() {
            session.output.note(
                "warning: ref also matches a tag with that name; use --claim ref_path=refs/heads/NAME and \
                 --claim ref_protected=true instead",
            );
        }
        session.output.note(
            "This token is no secret, because jobs also have to prove their identity. Set it as the variable \
             WARDROOM_TOKEN of the CI system, whose jobs then use: wardroom run --secret NAME -- CMD",
        );
        return Ok(());
    }
    session.output.note(&format!(
        "This token is shown only once. Whoever has it gets the secrets of runner {}. Store it as a secret variable \
         WARDROOM_TOKEN of the CI system, whose jobs then use: wardroom run --secret NAME -- CMD",
        add.name
    ));
    Ok(())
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
    let folder = context_store::folder(&connect::environment).ok_or_else(connect::no_config_dir)?;
    if context_store::Contexts::load(&folder)?.names().contains(&name.as_str()) {
        return Err(Report::new(Exit::Conflict, format!("context \"{name}\" already exists"))
            .hint("choose another name: --save-context=NAME"));
    }
    Ok(Some(name.clone()))
}

fn make_context(name: &str, bundle: &Bundle) -> Result<(), Report> {
    let folder = context_store::folder(&connect::environment).ok_or_else(connect::no_config_dir)?;
    context_store::change(&folder, |contexts| {
        contexts.add(name, &Host::Managers(bundle.managers.clone()), Some(bundle))
    })
}

fn tell(
    add: &OperatorAdd,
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
    session.output.note(&format!("{} ({role}) was added. Key and certificate are in {}.", add.name, out.display()));
    next.lines().for_each(|line| session.output.note(line));
    Ok(())
}

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, &["id", "name"])?;
    let mut operators = session.operators().await?;
    operators.retain(|operator| filters.named(&operator.id, &operator.name, &BTreeMap::new()));
    operators.sort_by(|a, b| natural_order(&a.name, &b.name));
    let table = || table(&operators, time::now_ms());
    session.output.list(&operators, list.quiet, |operator| &operator.id, document, table)
}

fn table(operators: &[v1::Operator], now_ms: i64) -> Table {
    let mut table = Table::new(&["ID", "NAME", "ROLE", "CREATED", "BY", "CERTIFICATE"]);
    for operator in operators {
        table.row([
            operator.id.as_str(),
            &operator.name,
            operator.role().word(),
            &time::ago(operator.created_at_ms, now_ms),
            &operator.created_by,
            &match operator.role() {
                v1::OperatorRole::Runner => {
                    let limit = match &operator.identity {
                        Some(identity) if identity.pins_owner() => format!("for jobs of {}", identity.issuer),
                        Some(identity) => format!("for jobs of every owner at {}; add it again", identity.issuer),
                        None => time::validity(operator.ends_at_ms, now_ms),
                    };
                    format!("token for {}, {limit}", operator.secrets.join(" "))
                }
                _ => time::validity(operator.certificate_not_after_ms, now_ms),
            },
        ]);
    }
    table
}

fn document(operator: &v1::Operator) -> Value {
    object!(operator =>
        id, name,
        role: operator.role().word(),
        created: time::rfc3339(operator.created_at_ms),
        created_by, certificate_fingerprint, certificate_issuer,
        certificate_not_before: time::rfc3339(operator.certificate_not_before_ms),
        certificate_not_after: time::rfc3339(operator.certificate_not_after_ms),
        secrets, ends: time::rfc3339(operator.ends_at_ms),
        issuer: operator.identity.as_ref().map_or("", |identity| identity.issuer.as_str()),
        audience: operator.identity.as_ref().map_or("", |identity| identity.audience.as_str()),
        claims: operator.identity.as_ref().map(|identity| &identity.claims),
    )
}

pub async fn remove(references: &[String], yes: bool, session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        if plan::may_ask(yes) {
            session.output.note(&format!("Cluster: {}", session.target));
            plan::confirm(reference, "remove")?;
        }
        let message = v1::RemoveOperatorRequest { reference: reference.to_owned() };
        session.call_about(message, Kind::Operator, reference).await.map(|_| reference.to_owned())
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
            let (issuer, claims) = (Some("https://gitlab.com".to_owned()), claims.map(str::to_owned).to_vec());
            identity(&OperatorAdd { issuer, claims, ..OperatorAdd::default() })
        };
        assert_eq!(with(["sub=repo:org/app:*", "ref=main"]).unwrap().unwrap().claims.len(), 2);
        assert!(with(["sub=repo:org/app:*", "sub=*:main"]).unwrap_err().message.contains("sub is named twice"));
    }

    #[test]
    fn the_list_shows_roles_and_expiry() {
        let operator = v1::Operator {
            id: "n8kdc5".into(),
            name: "ada".into(),
            role: v1::OperatorRole::Viewer.into(),
            created_at_ms: 1_000,
            created_by: "admin:root".into(),
            certificate_not_after_ms: 1_000 + 90 * 24 * 3_600_000,
            ..v1::Operator::default()
        };
        assert_eq!(
            table(std::slice::from_ref(&operator), 361_000).render(),
            "ID       NAME   ROLE     CREATED         BY           CERTIFICATE\n\
             n8kdc5   ada    viewer   6 minutes ago   admin:root   valid for 3 months (1970-04-01T00:00:01Z)\n"
        );
        assert_eq!(document(&operator)["role"], "viewer");
    }
}
