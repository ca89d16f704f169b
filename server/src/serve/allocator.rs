//! Adapts the C library's allocator to the limits on memory.

/// Makes all threads share one heap if `ulimit -v` is set. Call this before the first thread starts.
///
/// glibc otherwise reserves 64 MiB of address space for each thread, which would use up the limit long before the tree
/// reaches its memory budget.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
pub(super) fn fit_address_space() {
    use std::ffi::c_int;

    use rustix::process::{Resource, getrlimit};

    const M_ARENA_MAX: c_int = -8;
    // SAFETY: This is the signature in <malloc.h>. The function takes no pointers and accepts any values.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    if getrlimit(Resource::As).current.is_some() {
        mallopt(M_ARENA_MAX, 1);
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
