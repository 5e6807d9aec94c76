//! The memory budget that all requests share.
//!
//! A request passes up to three stages that can take much memory: reading its body, parsing an inventory, and planning
//! a write. Each stage announces its allocations to an [`Allowance`]. They are granted if they fit into what the kernel
//! reports as free, less a margin and the reservations of the other stages in progress. Whatever a request holds
//! between two stages needs no reservation, because the kernel counts it.

mod headroom;

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use collective_types::memory::{Allowance, Shortage};

/// The memory that a stage may use without a measurement. The limits on connections bound the sum.
const UNMEASURED_BYTES: usize = 256 << 10;
/// Up to this total, a stage may use what others have reserved but not allocated yet, and half of the margin.
const SMALL_BYTES: usize = 4 << 20;
/// The memory that is reserved for leases, replication, actions and small requests.
const MARGIN_BYTES: usize = 64 << 20;
/// How often a shortage may cause [`release_free_pages`].
const RELEASE_EVERY: Duration = Duration::from_secs(1);

/// Limits on memory apply to the process, so the budget does, too.
static BUDGET: Budget = Budget::new(headroom::measure);

/// Returns the allowance for one stage of a request. Its reservation ends when it is dropped.
pub(crate) fn allowance() -> Allowance {
    BUDGET.allowance()
}

struct Budget {
    /// Returns how many more bytes the process can use.
    headroom: fn() -> usize,
    ledger: Mutex<Ledger>,
}

struct Ledger {
    /// The sum of all reservations in bytes.
    reserved: usize,
    released_at: Option<Instant>,
}

/// The share of one stage, in bytes.
struct Reservation {
    budget: &'static Budget,
    spent: usize,
    /// The total that it may spend before the next measurement.
    granted: usize,
    /// Its largest grant, which it may not have allocated yet.
    reserved: usize,
}

impl Budget {
    const fn new(headroom: fn() -> usize) -> Self {
        Self { headroom, ledger: Mutex::new(Ledger { reserved: 0, released_at: None }) }
    }

    fn allowance(&'static self) -> Allowance {
        let reservation = Mutex::new(Reservation { budget: self, spent: 0, granted: UNMEASURED_BYTES, reserved: 0 });
        Allowance::new(move |bytes| reservation.lock().unwrap_or_else(PoisonError::into_inner).spend(bytes))
    }
}

impl Reservation {
    fn spend(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.spent = self.spent.saturating_add(bytes);
        if self.spent <= self.granted {
            return Ok(());
        }
        let mut ledger = self.budget.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        let others = ledger.reserved - self.reserved;
        // The lists that a stage has filled so far double their capacity without an announcement.
        let growth = (self.spent - bytes) / 4;
        let set_aside = if self.spent <= SMALL_BYTES { MARGIN_BYTES / 2 } else { MARGIN_BYTES + others + growth };
        let mut available = (self.budget.headroom)().saturating_sub(set_aside);
        if bytes > available && ledger.released_at.is_none_or(|at| at.elapsed() >= RELEASE_EVERY) {
            release_free_pages();
            ledger.released_at = Some(Instant::now());
            available = (self.budget.headroom)().saturating_sub(set_aside);
        }
        if bytes > available {
            let (more, available) = (bytes.div_ceil(1 << 20), available >> 20);
            return Err(Shortage(format!("it needs another {more} MiB, and the daemon can spare {available} MiB")));
        }
        self.reserved = self.reserved.max(bytes);
        ledger.reserved = others + self.reserved;
        // The margin covers this step, which saves a measurement for each small allocation.
        self.granted = self.spent + (1 << 20);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.reserved > 0 {
            self.budget.ledger.lock().unwrap_or_else(PoisonError::into_inner).reserved -= self.reserved;
        }
    }
}

/// Returns the free pages of the heap to the operating system. Other threads cannot allocate meanwhile, which takes
/// some milliseconds.
///
/// glibc does that by itself only at the end of the heap. The plan of an import is several times as large as the values
/// that it stores, and would stay resident between them.
pub(crate) fn release_free_pages() {
    #[cfg(target_env = "gnu")]
    {
        // SAFETY: this is the signature in malloc_trim(3). The function takes no pointer, accepts any size, and is
        // thread-safe.
        #[allow(unsafe_code)]
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn requests_share_the_headroom_until_they_end_and_small_ones_still_fit() {
        static BUDGET: Budget = Budget::new(|| MARGIN_BYTES + 100 * MIB);
        let (first, second) = (BUDGET.allowance(), BUDGET.allowance());
        assert_eq!(first.spend(60 * MIB), Ok(()));
        let refused = BUDGET.allowance().spend(41 * MIB).expect_err("too much");
        assert_eq!(refused.0, "it needs another 41 MiB, and the daemon can spare 40 MiB");
        assert_eq!(second.spend(40 * MIB), Ok(()));

        let small = BUDGET.allowance();
        assert_eq!(small.spend(SMALL_BYTES), Ok(()));
        assert!((0..3).any(|_| small.spend(MIB).is_err()), "many small steps add up");

        drop((first, second, small));
        assert_eq!(BUDGET.allowance().spend(100 * MIB), Ok(()));
    }

    #[test]
    fn a_memory_allowance_reserves_headroom_for_growth() {
        static BUDGET: Budget = Budget::new(|| MARGIN_BYTES + 100 * MIB);
        let stage = BUDGET.allowance();
        assert_eq!(stage.spend(80 * MIB), Ok(()));
        assert!(stage.spend(81 * MIB).is_err());
    }

    #[test]
    fn a_tiny_request_is_served_without_any_headroom() {
        static BUDGET: Budget = Budget::new(|| 0);
        assert_eq!(BUDGET.allowance().spend(UNMEASURED_BYTES), Ok(()));
        assert!(BUDGET.allowance().spend(UNMEASURED_BYTES + 1).is_err());
    }
}
