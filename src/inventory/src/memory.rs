//! The memory budget of one import.
//!
//! The first refusal is final, and becomes the result of the import. So a step that cannot return an error just leaves
//! out what it got no memory for.

use std::cell::OnceCell;
use std::rc::Rc;

use collective_types::memory::{Allowance, Shortage};

/// An allowance that remembers its refusal, also for its clones.
#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    allowance: Allowance,
    refusal: Rc<OnceCell<Shortage>>,
}

impl Memory {
    pub(super) fn new(allowance: &Allowance) -> Self {
        Self { allowance: allowance.clone(), refusal: Rc::default() }
    }

    /// Announces that about this many further bytes will be allocated.
    pub(super) fn spend(&self, bytes: usize) -> Result<(), Shortage> {
        self.check()?;
        self.allowance.spend(bytes).map_err(|shortage| self.refusal.get_or_init(|| shortage).clone())
    }

    /// Like [`Self::spend`], for a step that cannot return an error.
    pub(super) fn grants(&self, bytes: usize) -> bool {
        self.spend(bytes).is_ok()
    }

    /// Fails if any memory was refused.
    pub(super) fn check(&self) -> Result<(), Shortage> {
        self.refusal.get().cloned().map_or(Ok(()), Err)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.refusal.get().is_some()
    }
}
