//! Changes settings of the C library for which no crate has a safe interface.
#![allow(unsafe_code)]

#[cfg(target_feature = "crt-static")]
use std::ffi::c_char;
use std::ffi::c_int;

unsafe extern "C" {
    #[cfg(target_feature = "crt-static")]
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    fn mallopt(setting: c_int, value: c_int) -> c_int;
}

/// Restricts lookups of users, groups and hosts to the machine's files and the DNS.
///
/// The machine's `nsswitch.conf` can list plugins, such as those for systemd or mDNS. They load the machine's own C
/// library, which crashes a statically linked program. Call this before the first lookup and the first thread.
#[cfg(target_feature = "crt-static")]
pub fn disable_nss_plugins() {
    for (database, services) in
        [(c"passwd", c"files"), (c"group", c"files"), (c"initgroups", c"files"), (c"hosts", c"files dns")]
    {
        // SAFETY: both strings end with a zero byte, and no other thread reads the setting.
        let status = unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        assert_eq!(status, 0, "the C library knows these names");
    }
}

/// Tunes glibc's allocator so that it retains little freed memory. Call this before the first thread is started.
///
/// By default, each thread has its own heap, which keeps the memory that a large response has once used: 8 MB in a
/// manager with 5,000 secrets. With these settings:
///
/// - All threads share two heaps. With only one, threads that allocate at the same time would wait for each other.
/// - Large blocks are returned to the system as soon as they are freed.
/// - Each heap keeps up to 1 MiB for reuse, because otherwise long lists would be a third slower.
pub fn limit_retained_memory() {
    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    const M_ARENA_MAX: c_int = -8;
    for (setting, value) in [(M_ARENA_MAX, 2), (M_MMAP_THRESHOLD, 512 << 10), (M_TRIM_THRESHOLD, 1 << 20)] {
        // The result is ignored, because the machine may preload another allocator that lacks these settings.
        // SAFETY: `mallopt` validates both numbers.
        let _accepted = unsafe { mallopt(setting, value) };
    }
}
