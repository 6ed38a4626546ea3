//! Provides the identity and the keys of a manager, with which targets seal the fuzzer's bytes.

use std::sync::{Arc, LazyLock};

use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom, SharedKeyring};
use wardroom_log::Identity;

pub const CLUSTER: &str = "cluster";
pub const NODE: &str = "node";

pub fn identity() -> Identity {
    Identity { cluster: CLUSTER.to_owned(), node: NODE.to_owned() }
}

pub fn random() -> Arc<SeededRandom> {
    Arc::new(SeededRandom::new(1))
}

pub fn keyring() -> Arc<SharedKeyring> {
    static KEYRING: LazyLock<Arc<SharedKeyring>> = LazyLock::new(|| {
        let random = random();
        let keyring = Keyring::create(&*random, CLUSTER, NODE, &MasterKey::generate(&*random), 0);
        Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default())))
    });
    Arc::clone(&KEYRING)
}

/// The ids as the headers of segments and snapshots have them, each after a byte with its length.
pub fn ids_in_header() -> Vec<u8> {
    [CLUSTER, NODE].iter().flat_map(|id| [id.len() as u8].into_iter().chain(id.bytes())).collect()
}
