//! Tests that every change of a file is detected: every bit, every length, and parts moved between files.

use super::*;

/// Every copy of `good` with one bit flipped, and the index of the changed byte.
fn each_bit(good: &[u8]) -> impl Iterator<Item = (usize, Vec<u8>)> + '_ {
    (0..good.len() * 8).map(|bit| {
        let mut damaged_copy = good.to_vec();
        damaged_copy[bit / 8] ^= 1 << (bit % 8);
        (bit / 8, damaged_copy)
    })
}

fn keyrings() -> Vec<Case> {
    cases("keyring-2.txt")
}

/// Opens other bytes in place of a case's file.
fn open_instead(case: &Case, file: &[u8]) -> Result<Keyring, KeyringError> {
    let key = UnlockKey::parse(field(case, "unlock-key")).expect("an unlock key");
    let file = KeyringFile::decode(file)?;
    let cluster = field(case, "cluster");
    let node = field(case, "node");
    if file.is_locked() { Keyring::unlock(file, &key, cluster, node) } else { Keyring::open(file, cluster, node) }
}

fn refusal(case: &Case, file: &[u8], what: &str) -> KeyringError {
    let error = open_instead(case, file).err();
    error.unwrap_or_else(|| panic!("{}: {what} was not detected", field(case, "case")))
}

#[test]
fn every_flipped_bit_of_a_keyring_is_detected() {
    for case in keyrings() {
        let good = bytes(&case, "file");
        assert!(open_instead(&case, &good).is_ok(), "the control must succeed");
        let autolock = field(&case, "autolock") == "on";
        let ids = 28..28 + 2 + field(&case, "cluster").len() + field(&case, "node").len();
        for (at, damaged_copy) in each_bit(&good) {
            let error = refusal(&case, &damaged_copy, &format!("a bit of byte {at}"));
            let is_right = match at {
                0..8 => error == KeyringError::NotAKeyring,
                8..10 => matches!(error, KeyringError::Newer { .. } | KeyringError::Damaged),
                // With autolock on, the operator's key is compared with the check value.
                16..20 if autolock => error == KeyringError::WrongKey,
                at if ids.contains(&at) => matches!(
                    error,
                    KeyringError::OtherCluster { .. } | KeyringError::OtherNode { .. } | KeyringError::Damaged
                ),
                // This includes the KEK in clear: no operator's key could be wrong, so the file is damaged.
                _ => error == KeyringError::Damaged,
            };
            assert!(is_right, "{}: byte {at}: {error:?}", field(&case, "case"));
        }
    }
}

#[test]
fn a_keyring_of_another_length_is_refused() {
    for case in keyrings() {
        let good = bytes(&case, "file");
        for len in 0..good.len() {
            assert_eq!(refusal(&case, &good[..len], "a cut"), KeyringError::Damaged, "{len} bytes");
        }
        for more in 1..=256 {
            let longer = [good.as_slice(), &vec![0; more]].concat();
            assert_eq!(refusal(&case, &longer, "more bytes"), KeyringError::Damaged);
        }
    }
}

#[test]
fn parts_of_older_keyrings_are_refused() {
    let cases = cases("keyring-2.txt");
    // The same manager under the same unlock key, before and during a DEK rotation. Any part of the older file that is
    // copied into the newer one is detected, even a whole field.
    let old = &cases[1];
    let new = &cases[2];
    let old_file = bytes(old, "file");
    let new_file = bytes(new, "file");
    let root = 28 + 9 + 6;
    let slot = 28 + 9 + 6 + 72;
    let slot_len = 96;
    let mac_len = 32;
    let put = |range: std::ops::Range<usize>, part: &[u8]| {
        let mut mixed = new_file.clone();
        mixed[range].copy_from_slice(part);
        mixed
    };
    let last = new_file.len() - mac_len;
    let old_last = old_file.len() - mac_len;
    let mixtures = [
        ("root", put(root..slot, &old_file[root..slot])),
        ("first slot", put(slot..slot + slot_len, &old_file[slot..slot + slot_len])),
        ("an old slot as the new one", put(slot + slot_len..last, &old_file[slot..slot + slot_len])),
        ("commitment", put(last..new_file.len(), &old_file[old_last..])),
        ("header", put(0..28, &old_file[..28])),
    ];
    for (what, mixed) in mixtures {
        if mixed != new_file {
            assert_eq!(refusal(new, &mixed, what), KeyringError::Damaged, "{what}");
        }
    }
    let mut swapped = new_file.clone();
    let (first, second) = swapped[slot..last].split_at_mut(slot_len);
    first.swap_with_slice(second);
    assert_eq!(refusal(new, &swapped, "slots the other way round"), KeyringError::Damaged);
    let without = [&new_file[..11], &[1], &new_file[12..slot + slot_len], &new_file[last..]].concat();
    assert_eq!(refusal(new, &without, "the pending slot left out"), KeyringError::Damaged);
}

#[test]
fn every_flipped_bit_and_other_length_of_a_node_key_is_detected() {
    for case in cases("node-key.txt") {
        let dek = dek(field(&case, "dek"));
        let good = bytes(&case, "file");
        let open = |file: &[u8]| dek.decrypt_node_key(field(&case, "cluster"), field(&case, "node"), file);
        assert!(open(&good).is_ok(), "the control must succeed");
        for (at, damaged_copy) in each_bit(&good) {
            let error = open(&damaged_copy).err().unwrap_or_else(|| panic!("a bit of byte {at} was not detected"));
            let is_right = match at {
                0..8 => error == NodeKeyError::NotANodeKey,
                8..10 => matches!(error, NodeKeyError::Newer { .. } | NodeKeyError::Damaged),
                10..14 => matches!(error, NodeKeyError::OtherEpoch { .. }),
                _ => error == NodeKeyError::Damaged,
            };
            assert!(is_right, "byte {at}: {error:?}");
        }
        for len in 0..good.len() {
            assert!(open(&good[..len]).is_err(), "{len} bytes were accepted");
        }
        let longer = [good.as_slice(), &[0]].concat();
        assert_eq!(open(&longer).err(), Some(NodeKeyError::Damaged));
    }
}

#[test]
fn every_flipped_bit_of_a_encrypted_unlock_key_is_detected() {
    for case in cases("sealed.txt") {
        let root = root(&case);
        let cluster = field(&case, "cluster");
        let epoch = number::<u32>(&case, "kek-epoch");
        let good = bytes(&case, "sealed-unlock-key");
        assert!(root.decrypt_unlock_key(cluster, epoch, &good).is_ok(), "the control must succeed");
        assert!(root.decrypt_unlock_key(cluster, epoch + 1, &good).is_err());
        assert!(root.decrypt_unlock_key("cluster2", epoch, &good).is_err());
        for (at, damaged_copy) in each_bit(&good) {
            assert!(root.decrypt_unlock_key(cluster, epoch, &damaged_copy).is_err(), "byte {at}");
        }
        for len in 0..good.len() {
            assert!(root.decrypt_unlock_key(cluster, epoch, &good[..len]).is_err(), "{len} bytes");
        }
        // One kind of encrypted bytes is never accepted as another.
        for other in ["wrapped-key", "sealed-root-key", "sealed-join-secret"] {
            assert!(root.decrypt_unlock_key(cluster, epoch, &bytes(&case, other)).is_err(), "{other}");
        }
        assert!(root.decrypt_root_key(cluster, &good).is_err());
    }
}

#[test]
fn every_changed_character_of_a_share_is_detected() {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let cases = cases("shares.txt");
    let good = field(&cases[0], "share");
    assert!(Share::parse(good).is_ok(), "the control must succeed");
    let refused = |damaged_copy: &[u8]| {
        let damaged_copy = std::str::from_utf8(damaged_copy).expect("ascii");
        Share::parse(damaged_copy).err().unwrap_or_else(|| panic!("{damaged_copy} was accepted"))
    };
    for at in 11..good.len() {
        for &digit in DIGITS {
            let mut damaged_copy = good.as_bytes().to_vec();
            damaged_copy[at] = digit;
            if damaged_copy != good.as_bytes() {
                assert_eq!(refused(&damaged_copy), ShareError::Mistyped, "character {at}");
            }
        }
        let mut swapped = good.as_bytes().to_vec();
        swapped.swap(at - 1, at);
        if swapped != good.as_bytes() {
            refused(&swapped);
        }
    }
    for len in 0..good.len() {
        assert_eq!(refused(&good.as_bytes()[..len]), ShareError::NotAShare);
    }
}
