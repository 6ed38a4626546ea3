//! Describes the lists of the Keys screen:
//!
//! - `layers` lists the keys that protect one value, and `values` the secrets from which that value is chosen.
//! - `stolen` lists the things that a thief could take, and `theft` decides what each of them exposes.
//! - `certificates` and `tokens` list who is trusted, and until when.
//! - `changes` lists which nodes have switched to a new root or a new disk key.

pub mod certificates;
mod changes;
pub mod layers;
pub mod stolen;
mod theft;
pub mod tokens;
pub mod values;

pub use certificates::CERTIFICATES;
pub use changes::CHANGES;
pub use layers::KEYS;
pub use stolen::STOLEN;
pub use tokens::TOKENS;
pub use values::VALUES;

use crate::input::char_key;
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};

const ROTATE_KEY: Binding = Binding::change("unlock-key", &[char_key('r')], OperationId::RotateUnlockKey)
    .bar("rotate")
    .help("the selected secret, disk key or unlock key");
const SHOW_UNLOCK_KEY: Binding =
    Binding::new("show-unlock-key", NO_KEY, Action::ShowUnlockKey).menu("show the unlock key").help("for 30 seconds");
const AUTOLOCK: Binding = Binding::change("autolock", NO_KEY, OperationId::ToggleAutolock)
    .menu("autolock")
    .help("set whether managers need the unlock key to start");
const LOCK: Binding =
    Binding::change("lock", NO_KEY, OperationId::Lock).menu("lock").help("lock the managers on the connected machine");
const ROTATE_DISK_KEYS: Binding = Binding::change("disk-keys", NO_KEY, OperationId::RotateDiskKeys)
    .menu("new disk keys")
    .help("re-encrypt every manager's disk with a new key");
const ROTATE_ROOT: Binding = Binding::change("root", NO_KEY, OperationId::RotateRoot)
    .menu("new root")
    .help("rotate the root CA without disconnecting anyone");
