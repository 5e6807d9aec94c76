//! The simulator's allocator, which measures the work of an event by what it allocates.
//!
//! Unlike processor time, this does not depend on the machine or its load, and no loop needs instrumentation. It misses
//! loops that allocate nothing. The optimiser may remove allocations, so the measure must never influence a run.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

use mimalloc::MiMalloc;

/// The number of bytes that count as one more allocation, so that filling a large buffer is work, too.
const BYTES_PER_UNIT: usize = 256;

/// A run allocates and frees many small objects on one thread, for which mimalloc is fast.
#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static WORK: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

/// Calls a function. Returns its result, and the work that it did on this thread.
pub(crate) fn measure<T>(function: impl FnOnce() -> T) -> (T, u64) {
    let before = WORK.get();
    let result = function();
    (result, WORK.get() - before)
}

fn charge(bytes: usize) {
    WORK.set(WORK.get() + 1 + (bytes / BYTES_PER_UNIT) as u64);
}

// SAFETY: each method passes its arguments on to mimalloc unchanged. The counter neither allocates nor has a
// destructor.
#[expect(unsafe_code, reason = "an allocator cannot be implemented without it")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        charge(layout.size());
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        charge(layout.size());
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        charge(size.saturating_sub(layout.size()));
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    fn work_grows_with_the_number_and_the_size_of_allocations() {
        assert_eq!(measure(|| (0..100).for_each(|number| drop(black_box(Box::new(number))))).1, 100);
        assert_eq!(measure(|| black_box(vec![0_u8; 100 * BYTES_PER_UNIT])).1, 101);
    }
}
