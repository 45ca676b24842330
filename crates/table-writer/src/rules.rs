//! What a writer decides without I/O.

pub(crate) mod joining;
pub(crate) mod lagging;
pub(crate) mod quota;
pub(crate) mod state;
pub(crate) mod stuck;
pub(crate) mod sweeping;
