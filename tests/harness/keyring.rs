//! Reads the keys from a manager's keyring file, so that a test can search for them where they must not be. Follows
//! only the specification, `core/keys/FORMAT.md`, and uses none of the product's code.

use std::path::Path;

use base64::Engine;
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use hkdf::Hkdf;
use sha2::Sha256;

type Key = [u8; 32];

/// The keys that the file contains or unlocks.
pub struct Keys {
    pub unlock_key: Key,
    pub master_key: Key,
    /// The current DEK, and the new one during a DEK rotation.
    pub deks: Vec<Key>,
}

impl Keys {
    /// Reads a keyring in format 2. A locked keyring needs the unlock key's text.
    pub fn read(file: &Path, unlock_key: Option<&str>) -> Self {
        let bytes = std::fs::read(file).unwrap();
        let mut unread = bytes.as_slice();
        assert_eq!(take(&mut unread, 10), b"WRDKEYRG\x02\x00");
        let [autolock, slots] = take(&mut unread, 2) else { unreachable!() };
        let kek_epoch = take(&mut unread, 4);
        take(&mut unread, 12);
        let cluster = take_with_length(&mut unread);
        let node = take_with_length(&mut unread);

        let unlock_key: Key = match unlock_key {
            Some(text) => parse_unlock_key(text),
            None if *autolock == 0 => *bytes.last_chunk().unwrap(),
            None => panic!("{} is locked", file.display()),
        };
        let wrapping_key = hkdf(&unlock_key, &bind("wardroom/kek-wrap/v1", &[]));

        let context = bind("wardroom/sealing-root/v1", &[cluster, node, kek_epoch]);
        let master_key = unwrap_key(&wrapping_key, &context, take(&mut unread, 72));
        let mut deks = Vec::new();
        for _ in 0..*slots {
            let slot = take(&mut unread, 96);
            let context = bind("wardroom/dek/v1", &[cluster, node, &slot[..4]]);
            deks.push(unwrap_key(&wrapping_key, &context, &slot[24..]));
        }
        Self { unlock_key, master_key, deks }
    }

    /// The unlock key as operators see it: `SWMKEY-1-...`.
    pub fn unlock_key_text(&self) -> String {
        let text = base64::engine::general_purpose::STANDARD_NO_PAD.encode(self.unlock_key);
        format!("SWMKEY-1-{text}")
    }

    /// All keys with their names.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Key)> {
        let deks = self.deks.iter().map(|dek| ("DEK", dek));
        [("unlock key", &self.unlock_key), ("sealing root", &self.master_key)].into_iter().chain(deks)
    }
}

fn parse_unlock_key(text: &str) -> Key {
    let text = text.trim().strip_prefix("SWMKEY-1-").unwrap();
    let bytes = base64::engine::general_purpose::STANDARD_NO_PAD.decode(text).unwrap();
    bytes.try_into().unwrap()
}

/// Removes the first `count` bytes from `unread`, and returns them.
fn take<'a>(unread: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (head, tail) = unread.split_at(count);
    *unread = tail;
    head
}

/// Takes a field whose first byte is its length.
fn take_with_length<'a>(unread: &mut &'a [u8]) -> &'a [u8] {
    let length = take(unread, 1)[0];
    take(unread, length.into())
}

/// Concatenates the domain and the parts, each after its length. The specification calls this `bind`.
fn bind(domain: &str, parts: &[&[u8]]) -> Vec<u8> {
    let fields = std::iter::once(domain.as_bytes()).chain(parts.iter().copied());
    fields.flat_map(|field| [&u32::try_from(field.len()).unwrap().to_le_bytes(), field].concat()).collect()
}

fn hkdf(key: &Key, info: &[u8]) -> Key {
    let mut out = [0; 32];
    Hkdf::<Sha256>::new(Some(b""), key).expand(info, &mut out).unwrap();
    out
}

fn unwrap_key(key: &Key, aad: &[u8], wrapped: &[u8]) -> Key {
    let (nonce, msg) = wrapped.split_first_chunk::<24>().unwrap();
    let decrypted = XChaCha20Poly1305::new(key.into()).decrypt(nonce.into(), Payload { msg, aad });
    decrypted.expect("the key decrypts the wrapped key").try_into().unwrap()
}

#[cfg(test)]
mod tests {
    use wardroom_keys::{Keyring, MasterKey, SeededRandom};

    use super::*;

    #[test]
    fn the_keys_read_are_those_of_the_keyring() {
        let random = SeededRandom::new(1);
        let root = MasterKey::generate(&random);
        let mut keyring = Keyring::create(&random, "c1", "n1", &root, 0);
        assert!(keyring.begin_dek_rotation(&random, 1, 0));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), keyring.encode().expose()).unwrap();
        let keys = Keys::read(file.path(), None);
        assert!(root.danger_expose().equals(&keys.master_key));
        assert_eq!(keys.deks.len(), 2);
        let text = keys.unlock_key_text();
        assert!(keyring.unlock_key().text().equals(text.as_bytes()));
        keyring.set_autolock(true);
        std::fs::write(file.path(), keyring.encode().expose()).unwrap();
        assert_eq!(Keys::read(file.path(), Some(&text)).master_key, keys.master_key);
    }
}
