//! Adapts the C library's allocator and the stacks of threads to the limits on memory.

use std::thread;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
mod glibc {
    use std::ffi::c_int;

    pub(super) const M_TRIM_THRESHOLD: c_int = -1;
    pub(super) const M_MMAP_THRESHOLD: c_int = -3;
    pub(super) const M_ARENA_MAX: c_int = -8;

    // SAFETY: These are the signatures in <malloc.h>. The functions take no pointers, and accept any values.
    unsafe extern "C" {
        pub(super) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        pub(super) safe fn malloc_trim(pad: usize) -> c_int;
    }
}

/// Returns whether `ulimit -v` or `ulimit -d` is set.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn is_address_space_limited() -> bool {
    use rustix::process::{Resource, getrlimit};

    [Resource::As, Resource::Data].into_iter().any(|resource| getrlimit(resource).current.is_some())
}

/// Makes the heap take little address space if that is limited. Call this before the first thread starts.
///
/// Such a limit counts free pages too. glibc otherwise gives each thread a heap of its own, and keeps the freed segments
/// of the tree in the middle of it, where larger values do not fit.
pub(super) fn fit_address_space() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if is_address_space_limited() {
        glibc::mallopt(glibc::M_ARENA_MAX, 1);
        // This is the initial value, which glibc raises unless it is set.
        glibc::mallopt(glibc::M_MMAP_THRESHOLD, 128 << 10);
    }
}

/// Returns the builder of a thread that needs little stack. A limit on the address space counts all of a stack.
pub(super) fn small_thread(name: &str) -> thread::Builder {
    thread::Builder::new().name(name.into()).stack_size(256 << 10)
}

/// Sets the free memory that each thread keeps at the end of its heap by the memory limit in bytes, or 0 for none.
///
/// glibc otherwise goes by the largest block that has been freed. After a large one it keeps up to 64 MiB, which
/// `malloc_trim` does not reach. Before that it returns the pieces of each long reply, and faults them in again.
#[cfg_attr(not(all(target_os = "linux", target_env = "gnu")), allow(unused_variables))]
pub(super) fn fit_free_memory(limit: u64) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if !is_address_space_limited() {
        const GLIBC_MAX: u64 = 32 << 20;
        // The largest request of the default size stays on the heap, which is faster than a mapping of its own.
        let mapped = if limit == 0 { GLIBC_MAX } else { (limit / 128).clamp(2 << 20, GLIBC_MAX) } as i32;
        glibc::mallopt(glibc::M_MMAP_THRESHOLD, mapped);
        glibc::mallopt(glibc::M_TRIM_THRESHOLD, 2 * mapped);
    }
}

/// Gives the free pages in the middle of the heap back to the system. glibc otherwise keeps them.
pub(super) fn release_free_pages() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::malloc_trim(0);
}
