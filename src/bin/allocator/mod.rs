//! The allocator of the programs: mimalloc for the daemon's small blocks, and the C library for all others.
//!
//! A write allocates hundreds of small blocks, for which mimalloc is much faster. With larger blocks it is no faster,
//! and retains up to half as much memory again after an import.

#![expect(unsafe_code, reason = "an allocator cannot be implemented without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::c_long;
use std::sync::atomic::{AtomicBool, Ordering};

use libmimalloc_sys::{
    mi_any_heap_contains, mi_free, mi_malloc_aligned, mi_option_allow_thp, mi_option_arena_reserve,
    mi_option_purge_delay, mi_option_set_default, mi_option_t, mi_realloc_aligned, mi_zalloc_aligned,
};
use rustix::process::{Resource, getrlimit};

/// The size of the largest block that mimalloc provides.
const SMALL_BYTES_MAX: usize = 512;

/// Free pages return to the system after 100 ms, and address space is reserved in steps of 64 MiB (given in KiB).
const OPTIONS: [(mi_option_t, c_long); 3] =
    [(mi_option_purge_delay, 100), (mi_option_arena_reserve, 64 << 10), (mi_option_allow_thp, 0)];

#[global_allocator]
static ALLOCATOR: BySize = BySize { is_enabled: AtomicBool::new(false) };

/// Takes small blocks from mimalloc from now on. Call it before any thread is started.
pub(crate) fn enable_mimalloc() {
    // These limits count the address space that mimalloc has reserved, which is of no use to large blocks. Less of an
    // import would fit.
    if [Resource::As, Resource::Data].into_iter().any(|resource| getrlimit(resource).current.is_some()) {
        return;
    }

    for (option, value) in OPTIONS {
        // SAFETY: no other thread reads the options yet.
        unsafe { mi_option_set_default(option, value) };
    }
    // Huge pages would multiply the resident memory. A kernel that refuses this call has none.
    let _ = nix::sys::prctl::set_thp_disable(true);
    ALLOCATOR.is_enabled.store(true, Ordering::Relaxed);
}

struct BySize {
    is_enabled: AtomicBool,
}

impl BySize {
    fn is_for_mimalloc(&self, layout: Layout) -> bool {
        layout.size() <= SMALL_BYTES_MAX && self.is_enabled.load(Ordering::Relaxed)
    }
}

/// Returns whether a block is from mimalloc. A small one may be older than [`enable_mimalloc`], or may have shrunk.
fn is_from_mimalloc(block: *mut u8, layout: Layout) -> bool {
    // SAFETY: the function accepts any address.
    layout.size() <= SMALL_BYTES_MAX && unsafe { mi_any_heap_contains(block.cast()) }
}

// SAFETY: both allocators fulfil the contract, and each block returns to the one that provided it. No block of mimalloc
// grows beyond `SMALL_BYTES_MAX`.
unsafe impl GlobalAlloc for BySize {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if self.is_for_mimalloc(layout) {
            unsafe { mi_malloc_aligned(layout.size(), layout.align()).cast() }
        } else {
            unsafe { System.alloc(layout) }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if self.is_for_mimalloc(layout) {
            unsafe { mi_zalloc_aligned(layout.size(), layout.align()).cast() }
        } else {
            unsafe { System.alloc_zeroed(layout) }
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_from_mimalloc(block, layout) {
            unsafe { mi_free(block.cast()) }
        } else {
            unsafe { System.dealloc(block, layout) }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        if !is_from_mimalloc(block, layout) {
            return unsafe { System.realloc(block, layout, new_size) };
        }
        if new_size <= SMALL_BYTES_MAX {
            return unsafe { mi_realloc_aligned(block.cast(), new_size, layout.align()).cast() };
        }

        // The block has outgrown mimalloc.
        unsafe {
            let moved = System.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(block, layout.size());
                mi_free(block.cast());
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_keeps_its_content_and_alignment_when_it_changes_its_allocator() {
        let sizes = [100, SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1, 1 << 20, 100];
        for (is_enabled, from_mimalloc) in [(false, [false; 5]), (true, [true, true, false, false, false])] {
            for align in [1, 16, 4_096] {
                let allocator = BySize { is_enabled: AtomicBool::new(is_enabled) };
                let mut layout = Layout::from_size_align(50, align).expect("a power of two");
                let mut block = unsafe { allocator.alloc(layout) };
                unsafe { block.write_bytes(7, 50) };

                for (size, expected) in sizes.into_iter().zip(from_mimalloc) {
                    block = unsafe { allocator.realloc(block, layout, size) };
                    layout = Layout::from_size_align(size, align).expect("a power of two");
                    assert_eq!(unsafe { mi_any_heap_contains(block.cast()) }, expected, "{layout:?}");
                    assert_eq!(block.addr() % align, 0);
                    assert_eq!(unsafe { std::slice::from_raw_parts(block, 50) }, [7; 50]);
                }
                unsafe { allocator.dealloc(block, layout) };
            }
        }
    }
}
