//! Adapts the C library's allocator to the limits on memory.

/// Makes the heap take little address space if `ulimit -v` or `ulimit -d` is set. Call this before the first thread
/// starts.
///
/// Such a limit counts free pages too. glibc otherwise gives each thread a heap of its own, and keeps the freed segments
/// of the tree in the middle of it, where larger values do not fit.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
pub(super) fn fit_address_space() {
    use std::ffi::c_int;

    use rustix::process::{Resource, getrlimit};

    const M_MMAP_THRESHOLD: c_int = -3;
    const M_ARENA_MAX: c_int = -8;
    // SAFETY: This is the signature in <malloc.h>. The function takes no pointers and accepts any values.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    if [Resource::As, Resource::Data].into_iter().any(|resource| getrlimit(resource).current.is_some()) {
        mallopt(M_ARENA_MAX, 1);
        // This is the initial value, which glibc raises unless it is set.
        mallopt(M_MMAP_THRESHOLD, 128 << 10);
    }
}

/// Does nothing, because other allocators reserve no address space per thread.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(super) const fn fit_address_space() {}

/// Gives the free pages in the middle of the heap back to the system. glibc otherwise keeps them.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
pub(super) fn release_free_pages() {
    // SAFETY: This is the signature in <malloc.h>. The function takes no pointers, and any thread may call it.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

/// Does nothing, because other allocators have no such call.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(super) const fn release_free_pages() {}
