//! Tells an operator whether text from elsewhere contains a secret value.
//!
//! The client first gets short marks of all values, which reveal little. It searches an image or a log for them, and
//! sends the passages that match. This code then decides whether a passage contains a value. Each request is recorded
//! in the audit chain and delayed.

use std::collections::BTreeSet;
use std::time::Duration;

use aho_corasick::AhoCorasick;
use wardroom_api::scan::{PASSAGE, PASSAGES_MAX, Piece, WINDOW, mark, pieces};
use wardroom_api::v1;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::secret::{Secret, Version, is_sensitive};
use wardroom_state::validate::{CONFIG, SOURCE};

use crate::auth::member::Member;
use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::secret_values;
use crate::wire::SameNames;
use crate::wire::error::Failure;

/// A random window of text matches a mark with a probability of 1 in 2 to this power.
const RARITY: u32 = 12;
/// Delay before each answer, or the total for its passages if that is more. A search is hardly slowed down. A client
/// that guesses values can test at most 20,000 passages a second, and each request is recorded in the audit chain.
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_EACH: Duration = Duration::from_micros(50);

pub(crate) async fn scan(call: Call, request: v1::ScanRequest) -> CallResult<v1::ScanResponse> {
    if request.passages.len() > PASSAGES_MAX {
        return Err(Failure::invalid(format!("at most {PASSAGES_MAX} passages can be searched at a time")));
    }
    let passages: Vec<SecretBytes> = request.passages.into_iter().map(SecretBytes::new).collect();
    if passages.iter().any(|passage| passage.len() > PASSAGE) {
        return Err(Failure::invalid(format!("a passage is limited to {PASSAGE} bytes")));
    }
    let _turn = call.tables.scan_permit.acquire().await;
    let for_all = PAUSE_EACH * u32::try_from(passages.len()).unwrap_or(u32::MAX);
    tokio::time::sleep(PAUSE.max(for_all)).await;
    let mut answer = v1::ScanResponse::default();
    let mut detail = format!("{} passages", passages.len());
    {
        let (values, not_sensitive) = searched_values(&call)?;
        if passages.is_empty() {
            detail = format!("for {} values", values.len());
            marks(&call, &values, &mut answer);
            answer.not_sensitive = not_sensitive;
        } else {
            answer.leaks = leaks(&values, &passages)?;
            let found: BTreeSet<String> =
                answer.leaks.iter().map(|leak| format!("{} v{}", leak.secret, leak.version)).collect();
            if !found.is_empty() {
                let found: Vec<String> = found.into_iter().collect();
                detail = format!("{detail}: {}", found.join(", "));
            }
        }
    }
    answer.index = call.note_access("secret.scan", "text from elsewhere", detail).await?;
    Ok(answer)
}

struct SearchedValue {
    secret: String,
    version: u32,
    state: v1::VersionState,
    pieces: Vec<Piece>,
}

/// Every stored value that the caller reaches, including old ones, because they may still be in use. Also returns the
/// names of the secrets that are left out as not sensitive.
fn searched_values(call: &Call) -> Result<(Vec<SearchedValue>, Vec<String>), Failure> {
    let (encrypted, mut not_sensitive) = call.replica.read(|state: &State| {
        let is_secret = |secret: &&Secret| !secret.name.starts_with(CONFIG) && !secret.name.starts_with(SOURCE);
        let secrets = state.secrets().values().filter(is_secret);
        let member = Member::of(state, &call.caller);
        let secrets = secrets.filter(|secret| member.is_none_or(|member| member.can_read(secret)));
        let (secrets, others): (Vec<&Secret>, Vec<&Secret>) = secrets.partition(|secret| is_sensitive(&secret.labels));
        let versions =
            secrets.into_iter().flat_map(|secret| secret.versions.values().map(move |version| (secret, version)));
        let kept = versions.filter_map(|(secret, version)| {
            let encrypted = version.encrypted.clone()?;
            Some((secret.id.clone(), secret.name.to_string(), Version::clone(version), encrypted))
        });
        (kept.collect::<Vec<_>>(), others.iter().map(|secret| secret.name.to_string()).collect::<Vec<_>>())
    });
    not_sensitive.sort();
    let opened = encrypted.into_iter().map(|(id, secret, version, encrypted)| {
        let value = secret_values::open(call, &id, &version.id, &encrypted)?;
        Ok(SearchedValue {
            pieces: pieces(value.expose()),
            secret,
            version: version.number,
            state: version.state.wire(),
        })
    });
    Ok((opened.collect::<Result<_, Failure>>()?, not_sensitive))
}

fn marks(context: &Context, values: &[SearchedValue], answer: &mut v1::ScanResponse) {
    let windows: BTreeSet<[u8; WINDOW]> = values.iter().flat_map(|of| &of.pieces).map(|piece| piece.window).collect();
    // The key never changes, so that repeated requests reveal nothing more.
    let root = context.keyring.master_key();
    let key = root.fingerprint(&context.config.cluster_id, "scan", &SecretBytes::default());
    answer.key = u64::from_le_bytes(key[..8].try_into().unwrap_or_default());
    answer.bits = (RARITY + windows.len().next_power_of_two().ilog2()).min(28);
    let marks = windows.iter().map(|window| mark(*window, answer.key, answer.bits));
    answer.marks = marks.collect::<BTreeSet<u32>>().into_iter().collect();
    answer.only_ascii = windows.iter().all(|window| window.is_ascii());
    let plain = values.iter().filter(|of| of.pieces.is_empty());
    let plain: BTreeSet<&String> = plain.map(|of| &of.secret).collect();
    answer.too_plain = plain.into_iter().cloned().collect();
}

/// A version whose value is in a text. Leaks are reported in the order of these fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeakedVersion<'a> {
    secret: &'a str,
    version: u32,
    state: i32,
}

fn leaks(values: &[SearchedValue], passages: &[SecretBytes]) -> Result<Vec<v1::Leak>, Failure> {
    let pieces: Vec<(&SearchedValue, &Piece)> =
        values.iter().flat_map(|of| of.pieces.iter().map(move |piece| (of, piece))).collect();
    let patterns = AhoCorasick::new(pieces.iter().map(|(_, piece)| piece.text.as_slice()));
    let patterns = patterns.map_err(|error| Failure::precondition(error.to_string()))?;
    let mut leaks = Vec::new();
    for (number, passage) in (0..).zip(passages) {
        let found = patterns.find_overlapping_iter(passage.expose());
        let found: BTreeSet<LeakedVersion<'_>> = found
            .map(|found| pieces[found.pattern().as_usize()].0)
            .map(|of| LeakedVersion { secret: &of.secret, version: of.version, state: of.state.into() })
            .collect();
        leaks.extend(found.into_iter().map(|LeakedVersion { secret, version, state }| v1::Leak {
            passage: number,
            secret: secret.to_owned(),
            version,
            state,
        }));
    }
    Ok(leaks)
}
