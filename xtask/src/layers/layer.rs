//! One row of the table of allowed dependencies.

/// The rules for one crate.
#[derive(Clone, Copy)]
pub(super) struct Layer {
    pub(super) name: &'static str,
    /// The crates of this workspace that the crate may depend on, except for its own tests.
    pub(super) may_use: MayUse,
    /// External crates that the crate must not depend on, because they would mix in the job of another layer.
    pub(super) never: &'static [&'static str],
}

#[derive(Clone, Copy)]
pub(super) enum MayUse {
    Only(&'static [&'static str]),
    Everything,
}
