//! Allocates memory for keys, in the best protected pages that the kernel offers. If `memfd_secret` is not available,
//! keys are stored in locked pages, or else in ordinary ones. Core files and forked processes never get these pages.
//!
//! | kind | swap | core files | root through `/proc/PID/mem` |
//! |---|---|---|---|
//! | `memfd_secret` | never | never | refused by the kernel |
//! | locked | never | left out | readable |
//! | plain | possible | left out | readable |
#![allow(unsafe_code)] // for memory mappings; nothing else in this crate needs unsafe code

use std::ffi::c_void;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};
use std::ptr::{NonNull, null_mut};
use std::sync::{Mutex, PoisonError};

use rustix::mm::{Advice, MapFlags, MprotectFlags, ProtFlags, madvise, mlock, mmap, mmap_anonymous, mprotect};
use zeroize::Zeroize;

use crate::process_hardening::KeyMemory;

/// The size of one mapping, which holds 2,048 keys. It is a multiple of every page size, and far below the usual
/// `RLIMIT_MEMLOCK` of 8 MiB.
const MAPPING_LEN: usize = 64 * 1024;

/// The pool from which all keys of this process get their memory.
static ARENA: Mutex<Arena> = Mutex::new(Arena { free: Vec::new() });

/// Owns 32 bytes of protected memory for one key. They start as zeros, and are zeroed again on drop.
pub(crate) struct KeySlot(SlotLocation);

// SAFETY: only this slot accesses its bytes, like a `Box`, and they are not bound to a thread.
unsafe impl Send for KeySlot {}
// SAFETY: a shared slot only allows reading.
unsafe impl Sync for KeySlot {}

impl KeySlot {
    pub(crate) fn new() -> Self {
        let mut arena = ARENA.lock().unwrap_or_else(PoisonError::into_inner);
        Self(arena.allocate(KeyMemory::Secret))
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        // SAFETY: the memory is never unmapped, needs no alignment, and belongs to this slot alone.
        unsafe { self.0.address.as_ref() }
    }

    pub(crate) fn bytes_mut(&mut self) -> &mut [u8; 32] {
        // SAFETY: the memory is never unmapped and belongs to this slot alone, and `&mut self` excludes other
        // references to it.
        unsafe { self.0.address.as_mut() }
    }

    pub(crate) fn memory(&self) -> KeyMemory {
        self.0.memory
    }
}

impl Drop for KeySlot {
    fn drop(&mut self) {
        self.bytes_mut().zeroize();
        let mut arena = ARENA.lock().unwrap_or_else(PoisonError::into_inner);
        arena.free.push(self.0);
    }
}

/// The address of the 32 bytes for one key, and how that memory is protected.
#[derive(Clone, Copy)]
struct SlotLocation {
    address: NonNull<[u8; 32]>,
    memory: KeyMemory,
}

// SAFETY: every thread may know the address, but only a `KeySlot` accesses it.
unsafe impl Send for SlotLocation {}

/// A pool of unused key slots, which grows by one mapping whenever it is empty.
struct Arena {
    free: Vec<SlotLocation>,
}

impl Arena {
    /// Takes an unused slot from the pool. If the pool is empty, first maps more memory, with the `preferred`
    /// protection if the kernel offers it, and otherwise with a weaker one.
    fn allocate(&mut self, preferred: KeyMemory) -> SlotLocation {
        if self.free.is_empty() {
            self.grow(preferred);
        }
        self.free.pop().expect("a mapping has places")
    }

    /// Maps more memory, and adds all of its 32-byte slots to the pool. They are added in reverse, so that the lowest
    /// address is taken first.
    fn grow(&mut self, preferred: KeyMemory) {
        let (start, memory) = map_key_memory(preferred);
        let slots = (0..MAPPING_LEN / 32).rev().map(|index| SlotLocation {
            // SAFETY: the mapping at `start` has `MAPPING_LEN` bytes, and every slot lies within them.
            address: unsafe { start.cast::<[u8; 32]>().add(index) },
            memory,
        });
        self.free.extend(slots);
    }
}

/// Maps `MAPPING_LEN` zeroed bytes between two inaccessible guard pages. Returns their address and the protection that
/// they got, which may be weaker than `preferred`. The memory is never unmapped.
fn map_key_memory(preferred: KeyMemory) -> (NonNull<u8>, KeyMemory) {
    let guard_len = rustix::param::page_size();
    let total_len = MAPPING_LEN + 2 * guard_len;

    // `memfd_secret` fails if the kernel is too old, a seccomp filter forbids it, or the memory limit is reached.
    let (base, mut memory) = if preferred == KeyMemory::Secret
        && let Ok(base) = map_secret(total_len)
    {
        (base, KeyMemory::Secret)
    } else {
        (map_anonymous(total_len), KeyMemory::Plain)
    };

    // SAFETY: all ranges are within the `total_len` bytes just mapped, and no reference to them exists yet. The guard
    // pages are never accessed, and the advice affects only core files and child processes. If a call fails, the bytes
    // are only less protected.
    let start = unsafe {
        let start = base.add(guard_len);
        let _ = mprotect(base.as_ptr(), guard_len, MprotectFlags::empty());
        let _ = mprotect(start.add(MAPPING_LEN).as_ptr(), guard_len, MprotectFlags::empty());
        let _ = madvise(start.as_ptr(), MAPPING_LEN, Advice::LinuxDontDump);
        let _ = madvise(start.as_ptr(), MAPPING_LEN, Advice::LinuxDontFork);
        // Lock ordinary memory against swapping. Memory from `memfd_secret` is locked already.
        let should_lock = memory == KeyMemory::Plain && preferred != KeyMemory::Plain;
        if should_lock && mlock(start.as_ptr(), MAPPING_LEN).is_ok() {
            memory = KeyMemory::Locked;
        }
        start
    };
    (start.cast(), memory)
}

/// Maps `len` bytes with `memfd_secret`. The kernel removes these pages from its own address space, so that no other
/// process can read them, not even one of root.
fn map_secret(len: usize) -> io::Result<NonNull<c_void>> {
    // SAFETY: the call only takes flags, and returns a new descriptor or an error.
    let fd = unsafe { libc::syscall(libc::SYS_memfd_secret, libc::O_CLOEXEC) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    let fd = i32::try_from(fd).expect("descriptors are ints");
    // SAFETY: the descriptor was just created, and nothing else owns it.
    let fd = unsafe { OwnedFd::from_raw_fd(fd) };
    rustix::fs::ftruncate(&fd, len as u64)?;
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: creates a new mapping at an address that the kernel chooses. It remains after the descriptor is closed.
    let base = unsafe { mmap(null_mut(), len, access, MapFlags::SHARED, &fd, 0) }?;
    Ok(NonNull::new(base).expect("the kernel maps address 0 only on request"))
}

fn map_anonymous(len: usize) -> NonNull<c_void> {
    let access = ProtFlags::READ | ProtFlags::WRITE;
    // SAFETY: creates a new mapping at an address that the kernel chooses.
    let base = unsafe { mmap_anonymous(null_mut(), len, access, MapFlags::PRIVATE) };
    let base = base.expect("a process cannot continue without 72 KiB of memory");
    NonNull::new(base).expect("the kernel maps address 0 only on request")
}

#[cfg(test)]
#[path = "protected_memory_tests.rs"]
mod tests;
