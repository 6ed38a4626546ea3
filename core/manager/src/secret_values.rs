//! Checks, encrypts and decrypts the values of secrets, whether an operator, a hook or a source has given them.

use wardroom_api::ValueCheck;
use wardroom_ca::ForeignCertificate;
use wardroom_keys::{Placeholder, SecretBytes, ValueContext};
use wardroom_state::State;
use wardroom_state::command::{Command, NewVersion};
use wardroom_state::model::ids::{SecretId, VersionId};
use wardroom_state::model::secret::{EncryptedValue, Secret, Template, ValueEnd};
use wardroom_state::validate::{CONFIG, SOURCE};

use crate::context::Context;
use crate::wire::error::Failure;
use crate::wire::value_origin::ValueOrigin;

/// Encrypts a value as a new version of the secret.
pub(crate) fn encrypt(context: &Context, secret: &SecretId, value: &SecretBytes, origin: ValueOrigin) -> NewVersion {
    let id = origin.version_id(context.new_id());
    let names = ValueContext { cluster: &context.config.cluster_id, secret: secret.as_str(), version: id.as_str() };
    let encrypted = context.keyring.master_key().encrypt(&*context.random, &names, value);
    NewVersion {
        size: u32::try_from(value.len()).expect("validated sizes are below 512000"),
        encrypted: EncryptedValue::new(&encrypted.wrapped_key, &encrypted.ciphertext, encrypted.key_check),
        receipt_digest: encrypted.receipt_digest,
        fingerprint: encrypted.fingerprint,
        id,
    }
}

/// The most names of a certificate that are kept, and the most characters of each.
const NAMES_MAX: usize = 8;
const NAME_MAX: usize = 253;

/// The command that records when a new value ends: at the given time, or else as its certificates say. Before
/// format 6 no end can be recorded, and a given one is refused.
pub(crate) fn end_of(
    context: &Context,
    secret: &SecretId,
    version: &NewVersion,
    value: &SecretBytes,
    given_ms: Option<i64>,
) -> Result<Option<Command>, Failure> {
    given_ms.map_or(Ok(()), |at_ms| check_end(value, at_ms))?;
    let certificate = ForeignCertificate::of(value.expose());
    let read_ms = certificate.as_ref().map(|certificate| certificate.not_after_ms);
    let Some(at_ms) = given_ms.or_else(|| read_ms.filter(|_| context.replica.read(State::format) >= 6)) else {
        return Ok(None);
    };
    let names = certificate.into_iter().flat_map(|certificate| certificate.names).take(NAMES_MAX);
    let names = names.map(|name| name.chars().take(NAME_MAX).collect()).collect();
    let end = Some(ValueEnd { at_ms, names });
    Ok(Some(Command::SetValueEnd { secret: secret.clone(), version: version.id.clone(), end }))
}

/// Refuses a date that would hide the end of a certificate. 0 stands for never.
pub(crate) fn check_end(value: &SecretBytes, at_ms: i64) -> Result<(), Failure> {
    match ForeignCertificate::of(value.expose()).filter(|it| !it.is_bundle).map(|certificate| certificate.not_after_ms)
    {
        Some(end_ms) if at_ms == 0 || at_ms > end_ms => Err(Failure::invalid(format!(
            "the value is a certificate that expires on {} UTC; do not specify a later date, or mute its finding \
             instead",
            wardroom_view::time::date(end_ms)
        ))),
        _ => Ok(()),
    }
}

/// Why a value that only stands for a secret must not replace the current one. Configs and the logins of sources may
/// name other stores.
pub(crate) fn placeholder_refusal(secret: &Secret, current: &SecretBytes, new: &SecretBytes) -> Option<String> {
    if secret.name.starts_with(CONFIG) || secret.name.starts_with(SOURCE) {
        return None;
    }
    Placeholder::refusal(new.expose(), Some(current.expose()), &secret.name, &secret.labels)
}

/// What a rotation's plan says of its new value. `has_date`: the operator has given one.
pub(crate) fn warnings(
    state: &State,
    secret: &Secret,
    value: &SecretBytes,
    has_date: bool,
    now_ms: i64,
) -> Vec<String> {
    let problems = ForeignCertificate::problems(value.expose(), now_ms);
    let mut texts: Vec<String> =
        problems.iter().map(|problem| ValueCheck::Problem(&problem.to_string()).to_string()).collect();
    if let Some(current) = secret.current.filter(|number| state.value_end(&secret.id, *number).is_some())
        && !has_date
        && ForeignCertificate::of(value.expose()).is_none()
    {
        let problem =
            format!("has no expiry date, but v{current} had one; to get an expiry warning, set a date with --expires");
        texts.push(ValueCheck::Problem(&problem).to_string());
    }
    texts
}

/// Decrypts a value, for a config's reader or for a request to a source.
pub(super) fn open(
    context: &Context,
    secret: &SecretId,
    version: &VersionId,
    encrypted: &EncryptedValue,
) -> Result<SecretBytes, Failure> {
    let names =
        ValueContext { cluster: &context.config.cluster_id, secret: secret.as_str(), version: version.as_str() };
    let root = context.keyring.master_key();
    let opened = root.open(&names, encrypted.wrapped_key(), encrypted.ciphertext());
    let opened = opened.map_err(|error| Failure::precondition(error.to_string()))?;
    Ok(opened.value)
}

/// Checks that a template is UTF-8 text, because workers expand it.
pub(crate) fn check_template(template: Template, value: &SecretBytes) -> Result<(), Failure> {
    check_is_text(template, || std::str::from_utf8(value.expose()).is_ok())
}

pub(super) fn check_is_text(template: Template, is_text: impl FnOnce() -> bool) -> Result<(), Failure> {
    if template == Template::Golang && !is_text() {
        return Err(Failure::invalid("the value of a secret with a template driver must be UTF-8 text"));
    }
    Ok(())
}
