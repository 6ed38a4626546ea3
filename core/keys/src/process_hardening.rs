//! Protects this process's memory from core files, other processes and swap.

use std::io;

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use rustix::thread::{CapabilitySet, capabilities};

/// How the long-lived keys of this process are protected, as far as the kernel and the limits allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyMemory {
    /// Ordinary memory, excluded from core files. It may be swapped out, because `RLIMIT_MEMLOCK` is too low to lock
    /// it.
    Plain,
    /// Memory that is locked and excluded from core files.
    Locked,
    /// `memfd_secret`: like locked memory, and no other process can read it, not even root through the kernel.
    Secret,
}

/// Returns what kind of memory a new key gets in this process: ordinary, locked against swapping, or `memfd_secret`.
pub fn key_memory() -> KeyMemory {
    crate::protected_memory::KeySlot::new().memory()
}

/// Forbids core files for this process and everything it starts.
///
/// Call it at the very start of a process that will hold keys.
pub fn forbid_core_files() -> io::Result<()> {
    Ok(setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?)
}

/// Stops other processes of the same user from tracing this one or reading its memory. Also stops the kernel from
/// writing core files, even if another process raises the size limit for them.
///
/// As a result, `/proc/PID` of this process belongs to root, so other processes of the same user can no longer read the
/// environment, descriptors or memory maps there. Programs that this process executes are not affected.
pub fn forbid_tracing() -> io::Result<()> {
    Ok(set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

/// Locks all current and future memory of this process against swapping, and returns whether that succeeded.
///
/// If `RLIMIT_MEMLOCK` limits this process, it locks nothing and returns `false`, because all allocations would fail
/// once the process had grown to that limit.
///
/// The pages that hold keys are locked separately in any case.
pub fn lock_all_memory() -> bool {
    let is_unlimited = getrlimit(Resource::Memlock).current.is_none() || may_lock_without_limit();
    if !is_unlimited {
        return false;
    }
    mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT).is_ok()
}

/// Returns whether this process has `CAP_IPC_LOCK`, which lifts the limit on locked memory. Root usually has it, except
/// in containers.
fn may_lock_without_limit() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::IPC_LOCK))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn core_files_can_be_forbidden() {
        forbid_core_files().expect("lowering a limit needs no privileges");
        let limit = getrlimit(Resource::Core);
        assert_eq!((limit.current, limit.maximum), (Some(0), Some(0)));
    }
}
