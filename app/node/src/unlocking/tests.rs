//! Tests that malformed keys, wrong keys, keys of other epochs and shares are distinguished, and that guessing is
//! slowed down.

use std::sync::Arc;

use tokio::sync::mpsc;
use tonic::Code;
use wardroom_api::WRONG_KEY;
use wardroom_ca::{Clock, ManualClock};
use wardroom_keys::{Keyring, KeyringFile, MasterKey, SecretBytes, SeededRandom, Share, UnlockKey, split};

use super::attempt::{LockedKeyring, Throttle, UnlockAttempts};
use super::{LockedManagers, system_actor};
use crate::refusal::Refusal;

fn key(seed: u64) -> UnlockKey {
    UnlockKey::generate(&SeededRandom::new(seed))
}

fn locked_keyring(number: u32, key: &UnlockKey, epoch: u32) -> LockedKeyring {
    let random = SeededRandom::new(u64::from(number) + 100);
    let node = format!("n{number}");
    let master_key = MasterKey::generate(&random);
    let mut keyring = Keyring::join(&random, "c1", &node, &master_key, key, epoch, 0);
    keyring.set_autolock(true);
    LockedKeyring {
        hostname: format!("manager-{number}"),
        file: KeyringFile::decode(keyring.encode().expose()).unwrap(),
        supervisor: mpsc::channel(1).0,
    }
}

fn attempts(keyrings: impl IntoIterator<Item = LockedKeyring>) -> UnlockAttempts {
    let mut attempts = UnlockAttempts::default();
    attempts.cluster_id = "c1".into();
    keyrings.into_iter().for_each(|keyring| attempts.add(keyring));
    attempts
}

/// One manager that waits for the key of seed 1, which has epoch 2.
fn locked() -> UnlockAttempts {
    attempts([locked_keyring(1, &key(1), 2)])
}

fn enter(unlocking: &mut UnlockAttempts, text: &[u8], now_ms: i64) -> Result<Option<UnlockKey>, Refusal> {
    let right = unlocking.attempt(&SecretBytes::new(text.to_vec()), now_ms)?;
    Ok(right.map(|right| right.key))
}

fn refused(unlocking: &mut UnlockAttempts, text: &[u8], now_ms: i64) -> Refusal {
    enter(unlocking, text, now_ms).err().unwrap()
}

fn shares(seed: u64, epoch: u32) -> Vec<SecretBytes> {
    let shares = split(&SeededRandom::new(seed + 7), &key(seed), epoch, 5, 3).unwrap();
    shares.iter().map(Share::text).collect()
}

#[test]
fn a_malformed_key_does_not_count_as_wrong() {
    let mut unlocking = locked();
    for text in [&b""[..], b"SWMKEY-1-", b"password", b"\xff\xfe", b"SWMKEY-1-AAAA"] {
        for _ in 0..5 {
            let refusal = refused(&mut unlocking, text, 0);
            assert_eq!((refusal.code, refusal.text.as_str()), (Code::InvalidArgument, "invalid key string"));
        }
    }
    let refusal = refused(&mut unlocking, b"SWMSHARE-1-AAAA", 0);
    assert!(refusal.code == Code::InvalidArgument && refusal.text.contains("share"), "{}", refusal.text);
    assert_eq!(unlocking.status(0).wrong, 0);
}

#[test]
fn wrong_keys_are_reported_counted_and_slowed_down() {
    let mut unlocking = locked();
    let wrong = key(9).text();
    for _ in 0..3 {
        let refusal = refused(&mut unlocking, wrong.expose(), 0);
        assert_eq!(refusal.code, Code::Unauthenticated);
        assert_eq!(refusal.text, format!("{WRONG_KEY}: the key of epoch 2 opens manager-1"));
    }
    let status = unlocking.status(0);
    assert_eq!((status.wrong, status.wait_ms, status.locked), (3, 1000, true));
    // Until the pause is over, no key is checked, not even the right one.
    let right = key(1).text();
    let refusal = refused(&mut unlocking, right.expose(), 400);
    assert_eq!(refusal.code, Code::ResourceExhausted);
    assert!(refusal.text.ends_with("try again in 1 s"), "{}", refusal.text);
    assert_eq!(unlocking.status(400).wrong, 3);
    assert!(enter(&mut unlocking, right.expose(), 1000).unwrap().unwrap().equals(&key(1)));
    assert_eq!(unlocking.status(1000).wrong, 0);
}

#[test]
fn enough_shares_give_the_key_and_a_repeated_share_counts_once() {
    let mut unlocking = locked();
    let shares = shares(1, 2);
    for (number, have) in [(4, 1), (4, 1), (0, 2)] {
        assert!(enter(&mut unlocking, shares[number].expose(), 0).unwrap().is_none());
        let status = unlocking.status(0);
        assert_eq!((status.shares_have, status.shares_need), (have, 3));
    }
    assert!(enter(&mut unlocking, shares[2].expose(), 0).unwrap().unwrap().equals(&key(1)));
    assert_eq!(unlocking.status(0).shares_have, 0, "used shares are deleted");
}

#[test]
fn shares_of_another_key_are_refused_and_the_error_names_the_needed_epoch() {
    let mut unlocking = locked();
    let refusal = refused(&mut unlocking, shares(3, 5)[0].expose(), 0);
    assert_eq!(refusal.code, Code::Unauthenticated);
    let expected = "the share belongs to unlock key epoch 5, the key of epoch 2 opens manager-1";
    assert!(refusal.text.contains(expected), "{}", refusal.text);
    assert_eq!(unlocking.status(0).wrong, 0, "a share of another key does not count as a wrong key");
}

#[test]
fn several_sets_of_shares_are_collected_in_parallel() {
    let mut unlocking = locked();
    let one = shares(1, 2);
    let other: Vec<_> = split(&SeededRandom::new(77), &key(1), 2, 3, 2).unwrap();
    assert!(enter(&mut unlocking, one[0].expose(), 0).unwrap().is_none());
    assert!(enter(&mut unlocking, other[0].text().expose(), 0).unwrap().is_none());
    assert!(enter(&mut unlocking, one[1].expose(), 0).unwrap().is_none());
    assert!(enter(&mut unlocking, other[1].text().expose(), 0).unwrap().is_some());
}

#[test]
fn incomplete_shares_expire() {
    const QUARTER_MS: i64 = 15 * 60 * 1000;
    let mut unlocking = locked();
    let shares = shares(1, 2);
    assert!(enter(&mut unlocking, shares[0].expose(), 0).unwrap().is_none());
    assert_eq!(unlocking.status(QUARTER_MS - 1).shares_have, 1);
    assert_eq!(unlocking.status(QUARTER_MS).shares_have, 0);
    assert!(enter(&mut unlocking, shares[1].expose(), QUARTER_MS).unwrap().is_none());
    assert_eq!(unlocking.status(QUARTER_MS).shares_have, 1, "a new set was started");
}

#[tokio::test]
async fn expired_shares_are_deleted_by_a_timer() {
    let clock = Arc::new(ManualClock::new(0));
    let locks = LockedManagers::new(Arc::<ManualClock>::clone(&clock) as Arc<dyn Clock>);
    let registration = locks.add(locked_keyring(1, &key(1), 2));
    let has_shares = || locks.subscribe().borrow().shares.next_expiry_ms().is_some();
    locks.unlock(&shares(1, 2)[0], system_actor(), "").await.unwrap();
    assert!(has_shares());
    clock.set(15 * 60 * 1000);
    locks.clone().expire_shares().await;
    assert!(!has_shares());

    locks.unlock(&shares(1, 2)[0], system_actor(), "").await.unwrap();
    drop(registration);
    assert!(!has_shares(), "the shares are deleted after an unlock");
}

#[test]
fn the_third_wrong_key_causes_a_pause_and_each_further_one_doubles_it() {
    let mut throttle = Throttle::default();
    let mut pauses = Vec::new();
    for number in 0..10 {
        throttle.record_wrong_key(number);
        pauses.push(throttle.remaining_pause_ms(number));
    }
    assert_eq!(pauses, [0, 0, 1000, 2000, 4000, 8000, 16_000, 32_000, 60_000, 60_000]);
    assert_eq!(throttle.remaining_pause_ms(9 + 59_000), 1000);
    assert_eq!(throttle.remaining_pause_ms(9 + 60_000), 0);
}

#[test]
fn a_clock_that_is_set_back_does_not_extend_the_pause() {
    let mut throttle = Throttle::default();
    for _ in 0..3 {
        throttle.record_wrong_key(1_000_000);
    }
    assert_eq!(throttle.remaining_pause_ms(5), 1000);
    throttle.adjust_to_clock(5);
    assert_eq!(throttle.remaining_pause_ms(1005), 0);
}

#[test]
fn one_key_unlocks_all_managers_of_its_epoch_and_the_error_names_the_others() {
    let keyrings = [locked_keyring(3, &key(2), 2), locked_keyring(1, &key(1), 3), locked_keyring(2, &key(1), 3)];
    let mut unlocking = attempts(keyrings);
    let refusal = refused(&mut unlocking, key(9).text().expose(), 0);
    let expected = "the key of epoch 3 opens manager-1, manager-2; that of epoch 2 opens manager-3";
    assert!(refusal.text.ends_with(expected), "{}", refusal.text);
    let accepted_key = enter(&mut unlocking, key(1).text().expose(), 0).unwrap().unwrap();
    let opened: Vec<_> = unlocking.keyrings_opened_by(&accepted_key).map(|keyring| &keyring.hostname).collect();
    assert_eq!(opened, ["manager-1", "manager-2"]);
    for node in ["n1", "n2"] {
        unlocking.remove(node);
    }
    let status = unlocking.status(0);
    assert_eq!(status.managers.len(), 1);
    assert_eq!(status.managers[0].unlock_key_epoch, 2);
    assert_eq!(status.managers[0].unlock_key_check.len(), 8);
}

#[test]
fn a_damaged_keyring_does_not_count_as_a_wrong_key() {
    let mut good = locked_keyring(1, &key(1), 2);
    let mut bytes = good.file.encode().expose().to_vec();
    let last = bytes.len() - 1;
    bytes[last] ^= 1; // the commitment
    good.file = KeyringFile::decode(&bytes).unwrap();
    let mut unlocking = attempts([good]);
    let refusal = refused(&mut unlocking, key(1).text().expose(), 0);
    assert!(refusal.code == Code::Internal && refusal.text.contains("damaged"), "{}", refusal.text);
    assert_eq!(unlocking.status(0).wrong, 0);
}
