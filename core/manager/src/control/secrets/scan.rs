//! Tells an operator whether text from elsewhere contains a secret value.
//!
//! The client first gets a short hash, called a mark, of a few bytes of each value. Marks reveal little. The client
//! searches an image or a log for them, and sends the passages that match. This code then decides whether a passage
//! really contains a value. Each request is delayed, and recorded in the audit log.

use std::collections::BTreeSet;
use std::time::Duration;

use aho_corasick::AhoCorasick;
use wardroom_api::scan::{PASSAGE_BYTES_MAX, PASSAGES_MAX, Piece, WINDOW, mark, pieces_to_search};
use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::secret::{Secret, is_sensitive};
use wardroom_state::validate::{CONFIG_PREFIX, SOURCE_PREFIX};

use crate::auth::member::Member;
use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::secrets::StoredVersion;
use crate::value_keys::trim_value;
use crate::wire::SameNames;
use crate::wire::error::Failure;

/// Clients scan text for leaks by searching for short hashes of the secret values. This is the hash length in bits if
/// there is only one hash. With more, the length grows, to keep chance matches at one in 2^12 text positions.
const MARK_BITS_MIN: u32 = 12;
/// The maximum length, in bits, of the hashes of secret values that clients search for when they scan text for leaks.
const MARK_BITS_MAX: u32 = 28;
/// The minimum delay before each answer to a scan request, which slows down attempts to guess a value.
const DELAY_MIN: Duration = Duration::from_millis(50);
/// The delay for each passage of text that a client submits for checking. A real scan hardly notices it, but it limits
/// a client that is guessing values to 20,000 guesses per second.
const DELAY_PER_PASSAGE: Duration = Duration::from_micros(50);

/// Reports which of the text passages in the request contain a secret value.
///
/// A request without passages is the first step of a scan. It gets short hashes of the values (marks), with which the
/// client finds the passages that are worth submitting.
pub(crate) async fn scan(call: Call, request: v1::ScanRequest) -> CallResult<v1::ScanResponse> {
    if request.passages.len() > PASSAGES_MAX {
        return Err(Failure::invalid(format!("at most {PASSAGES_MAX} passages can be searched at a time")));
    }
    let passages: Vec<SecretBytes> = request.passages.into_iter().map(SecretBytes::new).collect();
    if passages.iter().any(|passage| passage.len() > PASSAGE_BYTES_MAX) {
        return Err(Failure::invalid(format!("a passage is limited to {PASSAGE_BYTES_MAX} bytes")));
    }

    // A caller could guess values by submitting them. To slow that down, scans run one at a time, each after a delay.
    let _permit = call.tables.scan_permit.acquire().await;
    let delay = DELAY_PER_PASSAGE * u32::try_from(passages.len()).unwrap_or(u32::MAX);
    tokio::time::sleep(DELAY_MIN.max(delay)).await;
    let mut answer = v1::ScanResponse::default();
    let summary = search(&call, &passages, &mut answer)?;
    answer.index = call.record_access("secret.scan", "text from elsewhere", summary).await?;
    Ok(answer)
}

/// Searches `passages`, the text excerpts that a client suspects of leaking secret values, and writes the result to
/// `answer`. Without passages, `answer` gets short hashes of the values, with which the client finds such excerpts.
///
/// Returns a summary for the audit log.
fn search(call: &Call, passages: &[SecretBytes], answer: &mut v1::ScanResponse) -> Result<String, Failure> {
    let (values, not_sensitive) = searched_values(call)?;
    if passages.is_empty() {
        add_marks(call, &values, answer);
        answer.not_sensitive = not_sensitive;
        return Ok(format!("for {} values", values.len()));
    }

    answer.leaks = find_leaks(&values, passages)?;
    let count = format!("{} passages", passages.len());
    let leaked: BTreeSet<String> =
        answer.leaks.iter().map(|leak| format!("{} v{}", leak.secret, leak.version)).collect();
    if leaked.is_empty() {
        return Ok(count);
    }
    Ok(format!("{count}: {}", Vec::from_iter(leaked).join(", ")))
}

/// One version of a secret, with the strings that a scan searches for to detect its value.
struct SearchedValue {
    secret: String,
    version: u32,
    state: v1::VersionState,
    pieces: Vec<Piece>,
}

/// Decrypts every stored value that the caller can access, including old ones, because they may still be in use. Also
/// returns the names of the secrets that are left out because they are labelled as not sensitive.
fn searched_values(call: &Call) -> Result<(Vec<SearchedValue>, Vec<String>), Failure> {
    let mut stored_versions = Vec::new();
    let mut not_sensitive = Vec::new();
    call.replica.read(|state: &State| {
        let member = Member::for_caller(state, &call.caller);
        for secret in state.secrets().values().filter(|secret| is_searchable(secret, member)) {
            if is_sensitive(&secret.labels) {
                let versions = secret.versions.keys().filter_map(|number| StoredVersion::find(secret, *number));
                stored_versions.extend(versions.map(|stored| (secret.name.to_string(), stored)));
            } else {
                not_sensitive.push(secret.name.to_string());
            }
        }
    });
    not_sensitive.sort();

    let mut values = Vec::new();
    for (secret_name, stored) in stored_versions {
        let value = stored.decrypt(call)?;
        values.push(SearchedValue {
            pieces: pieces_to_search(trim_value(&value).expose()),
            secret: secret_name,
            version: stored.version.number,
            state: stored.version.state.to_proto(),
        });
    }
    Ok((values, not_sensitive))
}

/// Whether a scan searches for this secret's values. It skips configs, the credentials of sources, and secrets that the
/// calling team member cannot read.
fn is_searchable(secret: &Secret, member: Option<Member<'_>>) -> bool {
    !secret.name.starts_with(CONFIG_PREFIX)
        && !secret.name.starts_with(SOURCE_PREFIX)
        && member.is_none_or(|member| member.can_read(secret))
}

/// Adds to `answer` short hashes (marks) of the secret values, with which the client scans text for leaks, and the key
/// and length of those hashes. Also lists the secrets whose values are too simple to search for.
fn add_marks(context: &Context, values: &[SearchedValue], answer: &mut v1::ScanResponse) {
    // A value has secret parts (pieces), such as a password. Only a few bytes of each, its window, are hashed.
    let windows: BTreeSet<[u8; WINDOW]> =
        values.iter().flat_map(|value| &value.pieces).map(|piece| piece.window).collect();
    // Derive the hash key from the master key, so that it is the same in every request. With a new key each time,
    // repeated requests would reveal more and more about the values.
    let master_key = context.keyring.master_key();
    let key = master_key.fingerprint(&context.config.cluster_id, "scan", &SecretBytes::default());
    answer.key = u64::from_le_bytes(key[..8].try_into().unwrap_or_default());
    // Each doubling of the number of marks needs one more bit, to keep the rate of false positives the same.
    let doublings = windows.len().next_power_of_two().ilog2();
    answer.bits = (MARK_BITS_MIN + doublings).min(MARK_BITS_MAX);
    let marks = windows.iter().map(|window| mark(*window, answer.key, answer.bits));
    answer.marks = marks.collect::<BTreeSet<u32>>().into_iter().collect();
    answer.only_ascii = windows.iter().all(|window| window.is_ascii());

    let without_pieces = values.iter().filter(|value| value.pieces.is_empty());
    let too_plain: BTreeSet<&String> = without_pieces.map(|value| &value.secret).collect();
    answer.too_plain = too_plain.into_iter().cloned().collect();
}

/// A version of a secret whose value was found in the scanned text. Leaks are sorted by these fields, in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeakedVersion<'a> {
    secret: &'a str,
    version: u32,
    state: i32,
}

/// Searches `passages`, the text excerpts that a client has submitted, for the secret values. Returns one `Leak` for
/// each pair of a passage and a secret version found in it.
fn find_leaks(values: &[SearchedValue], passages: &[SecretBytes]) -> Result<Vec<v1::Leak>, Failure> {
    let pieces: Vec<(&SearchedValue, &Piece)> =
        values.iter().flat_map(|value| value.pieces.iter().map(move |piece| (value, piece))).collect();
    let patterns = AhoCorasick::new(pieces.iter().map(|(_, piece)| piece.text.as_slice()));
    let patterns = patterns.map_err(|error| Failure::precondition(error.to_string()))?;

    let mut leaks = Vec::new();
    for (number, passage) in (0..).zip(passages) {
        let mut versions = BTreeSet::new();
        for hit in patterns.find_overlapping_iter(passage.expose()) {
            let (value, _) = pieces[hit.pattern().as_usize()];
            versions.insert(LeakedVersion { secret: &value.secret, version: value.version, state: value.state.into() });
        }
        for LeakedVersion { secret, version, state } in versions {
            leaks.push(v1::Leak { passage: number, secret: secret.to_owned(), version, state });
        }
    }
    Ok(leaks)
}
