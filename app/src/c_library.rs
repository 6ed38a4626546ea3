//! Settings of the C library that no crate offers safely.
#![allow(unsafe_code)]

#[cfg(target_feature = "crt-static")]
use std::ffi::c_char;
use std::ffi::c_int;

unsafe extern "C" {
    #[cfg(target_feature = "crt-static")]
    fn __nss_configure_lookup(names: *const c_char, services: *const c_char) -> c_int;
    fn mallopt(setting: c_int, value: c_int) -> c_int;
}

/// Finds users, groups and hosts in a static program. The machine's `nsswitch.conf` can name plugins, such as systemd's
/// or that for mDNS. They need the machine's own C library beside the one in the program, and that crashes. So this
/// limits all searches to the machine's files and the DNS. Call it before the first search and the first thread.
#[cfg(target_feature = "crt-static")]
pub fn search_without_plugins() {
    for (names, services) in
        [(c"passwd", c"files"), (c"group", c"files"), (c"initgroups", c"files"), (c"hosts", c"files dns")]
    {
        // SAFETY: both texts end with a zero byte, and no other thread reads the setting.
        let refused = unsafe { __nss_configure_lookup(names.as_ptr(), services.as_ptr()) };
        assert_eq!(refused, 0, "the C library knows these names");
    }
}

/// Shares two heaps among all threads, and returns large blocks to the system as soon as they are freed. Otherwise each
/// thread fills a heap of its own, and that keeps what a large answer has used once: 8 MB in a manager with 5,000
/// secrets. With a single heap, threads that write at the same time would wait for each other. Each heap keeps up to 1
/// MiB for reuse, because buffers from the system would make long lists a third slower. Call this before the first
/// thread. Another allocator, such as one that the machine preloads into all programs, may not have these settings.
pub fn keep_little_freed_memory() {
    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    const M_ARENA_MAX: c_int = -8;
    for (setting, value) in [(M_ARENA_MAX, 2), (M_MMAP_THRESHOLD, 512 << 10), (M_TRIM_THRESHOLD, 1 << 20)] {
        // SAFETY: the function checks both numbers.
        let _accepted = unsafe { mallopt(setting, value) };
    }
}
