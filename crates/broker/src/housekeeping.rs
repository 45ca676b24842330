//! What servers have to agree on before they delete anything: the time, the settings, that the leader has the messages
//! of a former replica, and that no reader needs a tombstone any more. `docs/internals/deletion.md` lists every place
//! that removes data.

mod clocks;
mod kept_copies;
mod settings;
mod tombstones;

pub(crate) use clocks::{compare_clocks, keep_comparing_clocks};
pub(crate) use kept_copies::check_kept_copies;
pub(crate) use settings::{declare_settings, keep_settings_declared};
pub use tombstones::{CopyStart, CopyingLink, TrackLinkError};
pub(crate) use tombstones::{keep_erasing_journal, remove_tombstones};
