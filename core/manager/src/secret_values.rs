//! Checks, encrypts and decrypts the values of secrets, whether they come from an operator, a hook or a source.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use wardroom_api::ValueCheck;
use wardroom_api::scan::named_passwords;
use wardroom_ca::{CertificateProblem, ForeignCertificate};
use wardroom_keys::{Placeholder, ReplacedSecret, SecretBytes, ValueContext};
use wardroom_state::command::{Command, NewVersion};
use wardroom_state::model::ids::{SecretId, VersionId};
use wardroom_state::model::secret::{EncryptedValue, Secret, Template, ValueExpiry};
use wardroom_state::validate::{CONFIG_PREFIX, SOURCE_PREFIX};
use wardroom_state::{Feature, State};

use crate::context::Context;
use crate::value_keys::{ValueKeys, trim_value};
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

    let names = certificate.as_ref().map_or_default(truncated_names);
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

/// What happens to the current value once it is replaced.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum OldValue {
    Kept,
    Erased,
}

/// Returns an error message if the new value must not replace the current one: it is only a placeholder, or it has the
/// very keys that are about to be retired or erased. Configs and the credentials of sources are exempt.
pub(crate) fn replacement_refusal(
    context: &Context,
    secret: &Secret,
    (current, new): (&SecretBytes, &SecretBytes),
    old_value: OldValue,
) -> Option<String> {
    if secret.name.starts_with(CONFIG_PREFIX) || secret.name.starts_with(SOURCE_PREFIX) {
        return None;
    }
    if is_blank(new) && !is_blank(current) {
        return Some("the new value contains only whitespace; check what has produced it".to_owned());
    }
    let placeholder = Placeholder::refusal(new.expose(), Some(current.expose()), replaced(secret));
    let keys = ValueKeys::of(current);
    if placeholder.is_some() || secret.template == Template::Golang {
        return placeholder;
    }
    if let Some(defect) = certificate_defect(new).filter(|_| certificate_defect(current).is_none()) {
        return replaced(secret).refusal(&defect.to_string());
    }
    if keys.is_empty() {
        return None;
    }
    if is_cut_off(new) && !is_cut_off(current) {
        return replaced(secret).refusal("ends in the middle of a key or of JSON");
    }
    if pem_line_count(new) == Some(1) && pem_line_count(current) > Some(1) {
        return replaced(secret).refusal("is a key whose line breaks are missing or escaped");
    }
    if let Some(refusal) = Placeholder::filler_refusal(trim_value(new).expose(), current.expose(), replaced(secret)) {
        return Some(refusal);
    }

    let fingerprint = context.keyring.master_key().fingerprint(&context.config.cluster_id, secret.id.as_str(), new);
    let is_rollback = secret.versions.values().any(|version| version.fingerprint == fingerprint);
    // The way back is never refused. The hook waits if the two values share a key.
    let has_retire_hook = !is_rollback && context.replica.read(|state| state.retire_hooks().contains_key(&secret.id));
    if has_retire_hook && loses_key(current, new) {
        let problem =
            "lacks a key or does not look like a key, and the retire hook would revoke the one that it replaces";
        return replaced(secret).refusal(problem);
    }

    if old_value == OldValue::Erased && !is_rollback && is_damaged(current, new) {
        return Some(
            "the new value lacks a key that the current one has, or looks like a message; omit --erase-old, and revoke \
             the old version once the new one works"
                .to_owned(),
        );
    }

    // A program that cannot parse the value may go on with the old one, which is about to be gone.
    if (has_retire_hook || old_value == OldValue::Erased)
        && !is_rollback
        && let Some(problem) = damaged_json(current, new)
    {
        return replaced(secret).refusal(&problem);
    }

    // A server may take an empty password for none at all.
    let loses_password = has_emptied_field(current, new) || (has_filler_password(new) && !has_filler_password(current));
    if loses_password && !is_rollback {
        return replaced(secret).refusal("has an empty field or a placeholder where the current one has a password");
    }

    // A value that differs only in its line ending is recognized as the same credential.
    if !keys.are_all_in(new) || trim_value(current).equals(trim_value(new).expose()) {
        return None;
    }
    let problem = "the new value still has every password and key of the current one";
    // In other cases, such as the repair of an incomplete paste, the hook waits instead.
    if has_retire_hook && keys.count_unchanged_in(new) == keys.len() {
        return Some(format!(
            "{problem}, which the retire hook would revoke; to change only the rest, an admin removes the hook with \
             `wardroom secret update --retire-off {}`, and sets it again after the rotation",
            secret.name
        ));
    }
    (old_value == OldValue::Erased)
        .then(|| format!("{problem}, so they would not be gone; replace them, or omit --erase-old"))
}

fn replaced(secret: &Secret) -> ReplacedSecret<'_> {
    ReplacedSecret { name: &secret.name, labels: &secret.labels, version: secret.current }
}

/// Like [`replacement_refusal`], for a rotation whose warnings nobody reads: a working certificate is replaced only by
/// one that works too, JSON not by damaged JSON, and a key not by a message or by nothing.
pub(crate) fn unattended_refusal(
    context: &Context,
    secret: &Secret,
    (current, new): (&SecretBytes, &SecretBytes),
) -> Option<String> {
    if let Some(refusal) = replacement_refusal(context, secret, (current, new), OldValue::Kept) {
        return Some(refusal);
    }
    let now_ms = context.replica.read(|state| context.time.now_ms(state));
    let problem_of = |value: &SecretBytes| match ForeignCertificate::from_value(value.expose()) {
        Some(_) => ForeignCertificate::problems(value.expose(), now_ms).first().map(ToString::to_string),
        None => Some("has no certificate, but the current value has one".to_owned()),
    };
    let mut problem = problem_of(new).filter(|_| problem_of(current).is_none());
    if has_private_key(current) && !has_private_key(new) {
        problem = Some("has no private key, but the current value has one".to_owned());
    }
    if !named_passwords(current.expose()).is_empty()
        && named_passwords(new.expose()).is_empty()
        && loses_key(current, new)
    {
        problem = Some("has no password, but the current value has one".to_owned());
    }
    problem = damaged_json(current, new).or(problem);
    if loses_key(current, new) && is_only_words(new) {
        problem = Some("looks like an error message, and would replace a real key".to_owned());
    }
    replaced(secret).refusal(&problem?)
}

/// Whether the value starts with a word, and has no key, such as `Error: 403 Forbidden`.
fn is_only_words(value: &SecretBytes) -> bool {
    let text = trim_value(value);
    let mut words = text.expose().split(|byte| b" :.\n".contains(byte));
    let is_word = |word: &[u8]| word.len() > 1 && word.iter().all(u8::is_ascii_alphabetic);
    words.next().is_some_and(is_word) && !ValueKeys::of(value).has_token() && !text.expose().contains(&b'@')
}

pub(crate) fn has_private_key(value: &SecretBytes) -> bool {
    memchr::memmem::find(value.expose(), b"PRIVATE KEY-----").is_some()
}

/// Why no program can use the value's certificate. A server that is only signalled would fail at its next start.
fn certificate_defect(value: &SecretBytes) -> Option<CertificateProblem> {
    // These problems do not depend on the time.
    let mut problems = ForeignCertificate::problems(value.expose(), 0).into_iter();
    problems.find(|problem| matches!(problem, CertificateProblem::WrongKey | CertificateProblem::Unreadable))
}

/// Whether the value is only the start of a PEM file or of a JSON object, as after an incomplete paste.
fn is_cut_off(value: &SecretBytes) -> bool {
    let text = trim_value(value);
    let count = |boundary: &str| memchr::memmem::find_iter(text.expose(), boundary).count();
    let is_open_object = text.expose().starts_with(b"{")
        && serde_json::from_slice::<serde_json::Value>(text.expose()).is_err_and(|error| error.is_eof());
    is_open_object || count("-----BEGIN ") > count("-----END ")
}

/// Returns `None` unless the value is a PEM file, possibly in quotes.
fn pem_line_count(value: &SecretBytes) -> Option<usize> {
    let text = trim_value(value);
    let text = text.expose().strip_prefix(b"\"").unwrap_or(text.expose());
    text.starts_with(b"-----BEGIN ").then(|| text.split(|byte| *byte == b'\n').count())
}

/// Whether `current` is one bare line of text, and `new` is one only after `--trim`. JSON's parsers do not mind that.
pub(crate) fn adds_line_ending(current: &SecretBytes, new: &SecretBytes) -> bool {
    let is_bare_line = |value: &SecretBytes| {
        !value.expose().starts_with(b"{") && value.expose().iter().all(|byte| (b' '..=b'~').contains(byte))
    };
    let trimmed = trim_value(new);
    is_bare_line(current) && is_bare_line(&trimmed) && !trimmed.is_empty() && trimmed.len() != new.len()
}

/// If `current` is a JSON object, says why its programs may be unable to use `new`.
pub(crate) fn json_problem(current: &SecretBytes, new: &SecretBytes) -> Option<String> {
    let parse = |value: &SecretBytes| serde_json::from_slice::<BTreeMap<String, &RawValue>>(value.expose()).map(drop);
    parse(current).ok()?;
    let error = parse(new).err()?;
    // The parser's own message can quote the value.
    Some(format!("is not a JSON object like the current one (line {}, column {})", error.line(), error.column()))
}

/// Like [`json_problem`], but only if `new` was meant to be JSON. A change of the format may be intended.
fn damaged_json(current: &SecretBytes, new: &SecretBytes) -> Option<String> {
    json_problem(current, new).filter(|_| trim_value(new).expose().starts_with(b"{"))
}

/// Whether `new` lacks a key that `current` has, as after a script that has failed halfway.
pub(crate) fn loses_key(current: &SecretBytes, new: &SecretBytes) -> bool {
    is_damaged(current, new) || (ValueKeys::of(current).has_token() && !ValueKeys::of(new).has_token())
}

/// Whether `new` has an empty field or a message in place of a key. A key that is merely weaker may be meant.
fn is_damaged(current: &SecretBytes, new: &SecretBytes) -> bool {
    // An error message may contain an id that looks like a key.
    let is_message = |value: &SecretBytes| {
        let words = value.expose().split(|&byte| byte == b' ');
        matches!(trim_value(value).expose().first(), Some(b'{' | b'<'))
            || words.filter(|word| !word.is_empty() && word.iter().all(u8::is_ascii_alphabetic)).count() >= 2
    };
    has_emptied_field(current, new) || (is_message(new) && !is_message(current) && ValueKeys::of(current).has_token())
}

fn has_filler_password(value: &SecretBytes) -> bool {
    named_passwords(trim_value(value).expose()).iter().any(|password| Placeholder::is_filler(password))
}

fn has_emptied_field(current: &SecretBytes, new: &SecretBytes) -> bool {
    let empty_fields = |value: &SecretBytes| -> usize {
        let text = [value.expose(), b"\n"].concat();
        let signs = ["\"\"", "''", "null", "=\n", "=\r", ":@"];
        signs.iter().map(|sign| memchr::memmem::find_iter(&text, sign).count()).sum()
    };
    // The lines of a private key may end with `=`, and their number depends on its type.
    empty_fields(new) > empty_fields(current)
        && ValueKeys::of(new).len() < ValueKeys::of(current).len()
        && !has_private_key(new)
}

/// Whether a value is only whitespace, such as the line ending that a hook still prints after its command has failed.
pub(crate) fn is_blank(value: &SecretBytes) -> bool {
    trim_value(value).expose().trim_ascii().is_empty()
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

    if let Some(expiry) = secret.current.and_then(|current| state.value_expiry(&secret.id, current))
        && let Some(certificate) = ForeignCertificate::from_value(value.expose()).filter(|found| !found.is_bundle)
        && let Some(name) = expiry.names.iter().find(|name| !certificate.names.contains(name))
    {
        texts.push(ValueCheck::Problem(&format!("does not name {name}, as the current certificate does")).to_string());
    }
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

/// Refuses the value of a template unless it is UTF-8 text that workers can expand, and systemd can read.
pub(crate) fn check_template(template: Template, value: &SecretBytes) -> Result<(), Failure> {
    let text = std::str::from_utf8(value.expose());
    check_is_text(template, || text.is_ok())?;
    let mut lines = text.iter().filter(|_| template == Template::Golang).flat_map(|text| text.lines());
    match lines.position(is_invalid_for_systemd) {
        Some(index) => Err(Failure::invalid(format!(
            "line {} of the template must be exactly NAME={{{{ ... | systemdQuote }}}}, without export, quotes, a \
             comment or a byte order mark; systemd would change the value, or write it to its journal",
            index + 1
        ))),
        None => Ok(()),
    }
}

/// Whether a line of a template for `EnvironmentFile=` has text around its quoted value that systemd misreads.
fn is_invalid_for_systemd(line: &str) -> bool {
    let Some((before, after)) = line.split_once("systemdQuote") else { return false };
    let (name, value) = before.split_once('=').unwrap_or_default();
    let has_invalid_name = !name.contains("{{") && name.trim().contains([' ', '\u{feff}']);
    let is_followed = after.rsplit_once("}}").is_some_and(|(_, rest)| rest.trim_start().starts_with(['#', '"', '\'']));
    !line.trim_start().starts_with(['#', ';']) && (has_invalid_name || is_followed || value.starts_with(['"', '\'']))
}

/// Like [`check_template`], for callers that know only whether the value is text. `is_text` is called only for
/// templates.
pub(super) fn check_is_text(template: Template, is_text: impl FnOnce() -> bool) -> Result<(), Failure> {
    if template == Template::Golang && !is_text() {
        return Err(Failure::invalid("the value of a secret with a template driver must be UTF-8 text"));
    }
    Ok(())
}
