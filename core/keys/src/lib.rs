//! Holds the keys of a cluster, and encrypts secret values under them.
//!
//! ```text
//! unlock key (KEK) ──encrypts──> DEK ──derives──> segment, snapshot and node keys            one manager's disk
//!                  └─encrypts──> master key ──encrypts──> data key ──encrypts──> value       the replicated state
//! ```
//!
//! `FORMAT.md` beside this crate describes every format. No secret type has `Debug`, `Clone` or `Serialize`. All are
//! wiped on drop and compared in constant time.

mod cipher;
mod dek;
mod encryption;
pub mod failpoint;
mod hex;
mod key;
mod keyring;
mod node_key;
mod password;
pub mod pem;
mod placeholder;
pub mod process_hardening;
mod protected_memory;
mod random;
mod secret_bytes;
mod shamir;
mod testing;
#[cfg(test)]
mod tests;
mod text_encoding;
mod transit;
mod unlock_key;

pub use cipher::{CipherError, NONCE_LEN, Nonce, TAG_LEN};
pub use dek::{Dek, SegmentCipher, SnapshotCipher};
pub use encryption::{DecryptError, Decrypted, Encrypted, MasterKey, ValueContext, receipt_digest};
pub use hex::hex;
pub use keyring::file::{KEYRING_FORMAT, KeyringFile};
pub use keyring::shared::{KeyStore, SharedKeyring};
pub use keyring::{KeyStatus, Keyring, KeyringError};
pub use node_key::{NodeKeyError, node_key_epoch};
pub use password::password;
pub use placeholder::{Placeholder, ReplacedSecret};
pub use process_hardening::KeyMemory;
pub use random::{OsRandom, Random, SeededRandom};
pub use secret_bytes::SecretBytes;
pub use shamir::{Progress, Share, ShareCollection, ShareError, SplitError, split};
pub use testing::MemKeyStore;
pub use text_encoding::{Encoding, detect_encoding, normalize_to_utf8};
pub use transit::{TransitDecryptor, TransitEncryptor, TransitError, TransitOffer};
pub use unlock_key::{UnlockKey, UnlockKeyError};
