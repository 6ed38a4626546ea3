//! Finds open copies, and the names of their secrets.

use crate::model::holding::HoldingKey;
use crate::model::open_copy::OpenCopy;
use crate::store::State;

impl State {
    pub fn open_copy(&self, key: &HoldingKey) -> Option<&OpenCopy> {
        self.format6.open_copies.get(key)
    }

    /// All open copies, by secret and version.
    pub fn open_copies(&self) -> impl Iterator<Item = (&HoldingKey, &OpenCopy)> {
        self.format6.open_copies.iter()
    }

    /// The name of a holding's secret, also after the secret was removed.
    pub fn name_of_held_secret<'a>(&'a self, key: &HoldingKey) -> Option<&'a str> {
        if let Some(secret) = self.secrets().get(&key.secret) {
            return Some(&secret.name);
        }
        match self.open_copy(key) {
            Some(copy) => Some(&copy.secret_name),
            None => self.holdings().get(key)?.removed_secret(),
        }
    }
}
