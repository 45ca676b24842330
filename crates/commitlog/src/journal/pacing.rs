//! Lets the caller of a settling rest between its steps, so that the rounds get the disk. This crate never sleeps.

/// Decides how fast a [`Journal`](crate::Journal) is settled.
pub trait Pacing {
    /// Called before each step. It may block, but has to return soon once `is_urgent` gives true. Then the journal is
    /// nearly full or has failed, or another thread waits for the settling.
    fn next_step(&mut self, is_urgent: &dyn Fn() -> bool) -> StepSize;
}

/// How much a settling does before it asks its [`Pacing`] again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StepSize {
    /// It syncs or removes one file.
    OneFile,
    /// It may sync many files [side by side](crate::SideBySide).
    ManyFiles,
}

impl StepSize {
    pub(super) fn file_count(self) -> usize {
        match self {
            Self::OneFile => 1,
            Self::ManyFiles => 128,
        }
    }
}

/// Never rests.
pub(super) struct Unpaced;

impl Pacing for Unpaced {
    fn next_step(&mut self, _: &dyn Fn() -> bool) -> StepSize {
        StepSize::ManyFiles
    }
}
