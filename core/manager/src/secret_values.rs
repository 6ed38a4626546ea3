//! Checks, encrypts and decrypts the values of secrets, whether they come from an operator, a hook or a source.

use wardroom_api::ValueCheck;
use wardroom_ca::ForeignCertificate;
use wardroom_keys::{Placeholder, SecretBytes, ValueContext};
use wardroom_state::command::{Command, NewVersion};
use wardroom_state::model::ids::{SecretId, VersionId};
use wardroom_state::model::secret::{EncryptedValue, Secret, Template, ValueExpiry};
use wardroom_state::validate::{CONFIG_PREFIX, SOURCE_PREFIX};
use wardroom_state::{Feature, State};

use crate::context::Context;
use crate::wire::error::Failure;
use crate::wire::value_origin::ValueOrigin;

/// Encrypts a value as a new version of the secret.
pub(crate) fn encrypt(context: &Context, secret: &SecretId, value: &SecretBytes, origin: ValueOrigin) -> NewVersion {
    let id = origin.version_id(context.new_id());
    let value_context =
        ValueContext { cluster: &context.config.cluster_id, secret: secret.as_str(), version: id.as_str() };
    let encrypted = context.keyring.master_key().encrypt(&*context.random, &value_context, value);
    NewVersion {
        size: u32::try_from(value.len()).expect("validated sizes are below 512000"),
        encrypted: EncryptedValue::new(&encrypted.wrapped_key, &encrypted.ciphertext, encrypted.key_check),
        receipt_digest: encrypted.receipt_digest,
        fingerprint: encrypted.fingerprint,
        id,
    }
}

/// If a secret's value is a certificate, at most this many of the names in it are stored in the cluster state.
const CERTIFICATE_NAMES_MAX: usize = 8;
/// Each name from a certificate is truncated to this many characters before it is stored.
const CERTIFICATE_NAME_CHARS_MAX: usize = 253;

/// Returns the command that records when a new value expires, or `None` if there is no date to record.
///
/// The date is `requested_ms` if that is given, and otherwise the expiry date of the certificate in the value.
///
/// An older state format cannot store the date. A certificate's date is then silently left out. For a requested date
/// the command is still returned, so that proposing it fails and the operator is told.
pub(crate) fn set_expiry_command(
    context: &Context,
    secret: &SecretId,
    version: &NewVersion,
    value: &SecretBytes,
    requested_ms: Option<i64>,
) -> Result<Option<Command>, Failure> {
    if let Some(requested_ms) = requested_ms {
        check_expiry_date(value, requested_ms)?;
    }

    let certificate = ForeignCertificate::from_value(value.expose());
    let at_ms = if let Some(requested_ms) = requested_ms {
        requested_ms
    } else if let Some(certificate) = &certificate
        && context.replica.read(|state| state.supports(Feature::VALUE_EXPIRIES))
    {
        certificate.not_after_ms
    } else {
        return Ok(None);
    };

    let names = certificate.as_ref().map(truncated_names).unwrap_or_default();
    let expiry = ValueExpiry { at_ms, names };
    Ok(Some(Command::SetValueExpiry { secret: secret.clone(), version: version.id.clone(), expiry: Some(expiry) }))
}

/// Returns the certificate's names, limited in number and length to what the state stores.
fn truncated_names(certificate: &ForeignCertificate) -> Vec<String> {
    let names = certificate.names.iter().take(CERTIFICATE_NAMES_MAX);
    names.map(|name| name.chars().take(CERTIFICATE_NAME_CHARS_MAX).collect()).collect()
}

/// Checks the expiry date that an operator gives for `value`, where 0 means that it never expires.
///
/// If the value is a certificate, the date must not be later than the certificate's own, because that would suppress
/// the warning that it expires. Any date is allowed for a bundle of CA certificates.
pub(crate) fn check_expiry_date(value: &SecretBytes, expires_at_ms: i64) -> Result<(), Failure> {
    let Some(certificate) = ForeignCertificate::from_value(value.expose()) else { return Ok(()) };
    let outlasts_certificate = expires_at_ms == 0 || expires_at_ms > certificate.not_after_ms;
    if outlasts_certificate && !certificate.is_bundle {
        return Err(Failure::invalid(format!(
            "the value is a certificate that expires on {} UTC; do not specify a later date, or mute its finding \
             instead",
            wardroom_view::time::date_and_time(certificate.not_after_ms)
        )));
    }
    Ok(())
}

/// Returns an error message if the new value is only a placeholder for a secret, and must not replace the current one.
/// Configs and the credentials of sources are exempt, because they may legitimately refer to other stores.
pub(crate) fn placeholder_refusal(secret: &Secret, current: &SecretBytes, new: &SecretBytes) -> Option<String> {
    if secret.name.starts_with(CONFIG_PREFIX) || secret.name.starts_with(SOURCE_PREFIX) {
        return None;
    }
    Placeholder::refusal(new.expose(), Some(current.expose()), &secret.name, &secret.labels)
}

/// Returns warnings about a secret's new value, such as an expired certificate, for the operator to review before a
/// rotation. `has_expiry_date` says whether an expiry date will be recorded for the new value, apart from that of a
/// certificate.
pub(crate) fn new_value_warnings(
    state: &State,
    secret: &Secret,
    value: &SecretBytes,
    has_expiry_date: bool,
    now_ms: i64,
) -> Vec<String> {
    let problems = ForeignCertificate::problems(value.expose(), now_ms);
    let mut texts: Vec<String> =
        problems.iter().map(|problem| ValueCheck::Problem(&problem.to_string()).to_string()).collect();

    if let Some(current) = secret.current
        && state.value_expiry(&secret.id, current).is_some()
        && !has_expiry_date
        && ForeignCertificate::from_value(value.expose()).is_none()
    {
        let problem = if state.value_expiry(&secret.id, current).is_some_and(|expiry| !expiry.names.is_empty()) {
            format!("has no certificate, but v{current} had one; a server needs it together with the key")
        } else {
            format!("has no expiry date, but v{current} had one; to get an expiry warning, set a date with --expires")
        };
        texts.push(ValueCheck::Problem(&problem).to_string());
    }
    texts
}

/// Decrypts the value of a version, so that the manager itself can use it.
pub(super) fn decrypt(
    context: &Context,
    secret: &SecretId,
    version: &VersionId,
    encrypted: &EncryptedValue,
) -> Result<SecretBytes, Failure> {
    let value_context =
        ValueContext { cluster: &context.config.cluster_id, secret: secret.as_str(), version: version.as_str() };
    let master_key = context.keyring.master_key();
    let decrypted = master_key
        .decrypt(&value_context, encrypted.wrapped_key(), encrypted.ciphertext())
        .map_err(|error| Failure::precondition(error.to_string()))?;
    Ok(decrypted.value)
}

/// Refuses the value of a template unless it is UTF-8 text, because workers could not expand it.
pub(crate) fn check_template(template: Template, value: &SecretBytes) -> Result<(), Failure> {
    check_is_text(template, || std::str::from_utf8(value.expose()).is_ok())
}

/// Like [`check_template`], for callers that know only whether the value is text. `is_text` is called only for
/// templates.
pub(super) fn check_is_text(template: Template, is_text: impl FnOnce() -> bool) -> Result<(), Failure> {
    if template == Template::Golang && !is_text() {
        return Err(Failure::invalid("the value of a secret with a template driver must be UTF-8 text"));
    }
    Ok(())
}
