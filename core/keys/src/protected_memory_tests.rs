//! Tests that the kernel protects key memory as promised, by means of `/proc/self/mem`, `/proc/self/smaps` and a forked
//! child.

use std::fs::File;
use std::os::unix::fs::FileExt;

use super::*;

/// 32 bytes that no program contains by accident.
const MARK: [u8; 32] = *b"\x07wardroom page test mark \xf1\xe2\xd3\xc4\xb5\xa6\x97";

fn arena() -> Arena {
    Arena { free: Vec::new() }
}

/// Returns a slot with the given protection that contains the mark. Prints a notice and returns `None` if the kernel
/// does not offer that protection.
fn marked(kind: KeyMemory) -> Option<SlotLocation> {
    let mut location = arena().allocate(kind);
    if location.memory != kind {
        let needs = format!("a kernel and limits that give {kind:?} memory, not {:?}", location.memory);
        wardroom_workbench::skip::skipped("the tests of that kind of key memory", "key-memory", &needs);
        return None;
    }
    // SAFETY: the slot is never unmapped, and no other code knows its address.
    *unsafe { location.address.as_mut() } = MARK;
    Some(location)
}

fn address(location: SlotLocation) -> u64 {
    location.address.as_ptr().addr() as u64
}

/// Reads the slot as root or a debugger would.
fn through_the_kernel(location: SlotLocation) -> io::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    File::open("/proc/self/mem")?.read_exact_at(&mut bytes, address(location))?;
    Ok(bytes)
}

/// Returns the kernel's flags of the mapping that contains a slot.
fn flags(location: SlotLocation) -> Vec<String> {
    let maps = std::fs::read_to_string("/proc/self/smaps").expect("Linux has this file");
    let mut is_ours = false;
    for line in maps.lines() {
        let range = line.split(' ').next().and_then(|range| range.split_once('-'));
        let bounds = range.and_then(|(from, to)| Some((hex(from)?, hex(to)?)));
        if let Some((from, to)) = bounds {
            is_ours = (from..to).contains(&address(location));
        } else if is_ours && let Some(flags) = line.strip_prefix("VmFlags: ") {
            return flags.split_whitespace().map(str::to_owned).collect();
        }
    }
    panic!("no mapping contains the place");
}

fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// Returns whether the slot is mapped in a forked child of this process.
fn is_mapped_in_a_child(location: SlotLocation) -> bool {
    let page = rustix::param::page_size();
    let start = location.address.as_ptr().cast::<c_void>().map_addr(|address| address & !(page - 1));
    // SAFETY: the child makes two system calls and exits. It uses no lock and no memory of this process.
    let child = unsafe { libc::fork() };
    assert!(child >= 0, "fork: {}", io::Error::last_os_error());
    if child == 0 {
        let mut resident = 0_u8;
        // SAFETY: `mincore` returns ENOMEM for addresses that are not mapped.
        unsafe { libc::_exit(i32::from(libc::mincore(start, 1, &raw mut resident) == 0)) };
    }
    let mut status = 0;
    // SAFETY: waits for the child that was forked above.
    let waited = unsafe { libc::waitpid(child, &raw mut status, 0) };
    assert!(waited == child && libc::WIFEXITED(status), "the child ended in another way: {status:x}");
    libc::WEXITSTATUS(status) == 1
}

#[test]
fn not_even_root_can_read_secret_memory_through_the_kernel() {
    if let Some(location) = marked(KeyMemory::Secret) {
        let error = through_the_kernel(location).expect_err("the kernel must refuse");
        assert_eq!(error.raw_os_error(), Some(libc::EIO));
    }
    // As a control, the same read finds the mark in locked and in ordinary memory.
    for kind in [KeyMemory::Locked, KeyMemory::Plain] {
        if let Some(location) = marked(kind) {
            assert_eq!(through_the_kernel(location).expect("ordinary memory"), MARK);
        }
    }
}

#[test]
fn the_kernel_reports_the_protection_of_key_memory() {
    for kind in [KeyMemory::Secret, KeyMemory::Locked, KeyMemory::Plain] {
        let Some(location) = marked(kind) else { continue };
        let flags = flags(location);
        let has = |flag: &str| flags.iter().any(|set| set == flag);
        assert!(has("dd"), "{kind:?} would be in core files: {flags:?}");
        assert!(has("dc"), "{kind:?} would be in forked processes: {flags:?}");
        // The kernel cannot swap what it cannot read, and new kernels no longer call such memory locked.
        let stays_in_memory = has("lo") || through_the_kernel(location).is_err();
        assert_eq!(stays_in_memory, kind != KeyMemory::Plain, "{kind:?}: {flags:?}");
    }
}

#[test]
fn a_forked_process_does_not_have_key_memory() {
    for kind in [KeyMemory::Secret, KeyMemory::Locked, KeyMemory::Plain] {
        if let Some(location) = marked(kind) {
            assert!(!is_mapped_in_a_child(location), "{kind:?}");
        }
    }
    // As a control, the child has ordinary memory.
    let ordinary = SlotLocation { address: NonNull::from(Box::leak(Box::new(MARK))), memory: KeyMemory::Plain };
    assert!(is_mapped_in_a_child(ordinary));
}

#[test]
fn the_pages_beside_key_memory_cannot_be_read() {
    let mut arena = arena();
    let first = arena.allocate(KeyMemory::Secret);
    let last = arena.free[0];
    let outside = [address(first) - 32, address(last) + 32];
    assert_eq!(address(last) - address(first), MAPPING_LEN as u64 - 32);
    let maps = std::fs::read_to_string("/proc/self/maps").expect("Linux has this file");
    for address in outside {
        let line = maps.lines().find(|line| {
            let (from, to) = line.split(' ').next().and_then(|range| range.split_once('-')).expect("a range");
            (hex(from)..hex(to)).contains(&Some(address))
        });
        assert!(line.is_some_and(|line| line.contains(" ---")), "{line:?}");
    }
}

#[test]
fn a_dropped_slot_is_zeroed_before_it_is_reused() {
    // All keys of the process share one arena, and tests run in parallel, so try until a slot is reused.
    for _ in 0..1000 {
        let mut slot = KeySlot::new();
        let location = slot.0;
        *slot.bytes_mut() = MARK;
        drop(slot);
        let again = KeySlot::new();
        if again.0.address == location.address {
            assert_eq!(again.bytes(), &[0; 32]);
            return;
        }
    }
    panic!("no slot was reused");
}

#[test]
fn slots_do_not_overlap_and_the_arena_grows() {
    let mut slots: Vec<KeySlot> = (0..MAPPING_LEN / 32 + 10).map(|_| KeySlot::new()).collect();
    for (slot, number) in slots.iter_mut().zip(0_u64..) {
        assert_eq!(slot.bytes(), &[0; 32]);
        slot.bytes_mut()[..8].copy_from_slice(&number.to_le_bytes());
    }
    for (slot, number) in slots.iter().zip(0_u64..) {
        assert_eq!(slot.bytes()[..8], number.to_le_bytes());
    }
}
