//! Fuzzes what admits or unlocks: join tokens, runners' tokens, unlock keys, their shares, and operators' bundles.
#![no_main]

use wardroom_ca::{Bundle, JoinToken, RunnerToken};
use wardroom_fuzz::{assert_printable, run_limited, storage};
use wardroom_keys::{Share, ShareCollection, UnlockKey, split};

/// Starts an input whose other bytes change the fields of shares.
const SHARE_FIELDS: &[u8] = b"fields:";

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    if let Some(changes) = input.strip_prefix(SHARE_FIELDS) {
        return collect_changed_shares(changes);
    }
    if let Ok(token) = JoinToken::parse(input) {
        assert_is_the_input(token.text().expose(), input);
    }
    if let Ok(token) = RunnerToken::parse(input) {
        assert_is_the_input(token.text().expose(), input);
        assert!(!token.managers.is_empty());
        token.managers.iter().for_each(|manager| assert_printable(manager));
    }
    if let Ok(bundle) = Bundle::parse(input) {
        assert_printable(&bundle.name);
        bundle.managers.iter().for_each(|manager| assert_printable(manager));
        let text = bundle.text().unwrap();
        assert_eq!(Bundle::parse(text.expose()).unwrap().text().unwrap().expose(), text.expose());
    }
    let Ok(text) = str::from_utf8(input) else { return };
    if let Ok(key) = UnlockKey::parse(text) {
        assert_is_the_input(key.text().expose(), input);
    }
    if let Ok(share) = Share::parse(text) {
        assert_is_the_input(share.text().expose(), input);
    }
}

/// Only what surrounds a token may differ, so that no typing error is accepted as the same token.
fn assert_is_the_input(text: &[u8], input: &[u8]) {
    assert!(input.windows(text.len()).any(|part| part == text), "{}", text.escape_ascii());
}

/// Writes shares with changed fields and a right checksum, and combines them. Each share takes five bytes.
fn collect_changed_shares(changes: &[u8]) {
    let random = storage::random();
    let key = UnlockKey::generate(&*random);
    let mut collection = ShareCollection::default();
    let shares = split(&*random, &key, 1, 5, 3).unwrap();
    for (mut share, [set, epoch, check, threshold, number]) in shares.into_iter().zip(changes.as_chunks().0) {
        share.set[0] ^= set;
        share.epoch ^= u32::from(*epoch);
        share.check[0] ^= check;
        share.threshold ^= threshold;
        share.number ^= number;
        if let Ok(share) = Share::parse(str::from_utf8(share.text().expose()).unwrap()) {
            collection.add(share).ok();
        }
        assert!(collection.combine().is_none_or(|combined| combined.equals(&key)));
    }
}
