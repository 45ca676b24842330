//! The archive of a cluster in an object store. Tiering, backups, restores, mounts and imports all use this one format.
//!
//! The cluster's metadata has one pointer for each partition. It refers to a manifest, which lists blocks of batches.
//! Blocks and manifests are ranges of data objects, and no object is ever changed. `docs/internals/archive-format.md`
//! has the bytes.
//!
//! This crate reaches a store only through [`Store`], and gets the time of day as an argument. So the simulation runs
//! the same code as the server.

mod archives;
mod cache;
mod catalogues;
mod contents;
mod error;
mod extension;
mod folder;
mod format;
mod holds;
mod listing;
mod marking;
pub mod metrics;
mod packer;
mod reading;
mod retention;
mod round;
#[cfg(test)]
mod simulation;
mod store;
mod sweep;
mod table_folder;
mod verify;

pub use archives::Archives;
pub use catalogues::{CatalogueName, Pin, is_legal_backup_name, is_restore_pin};
pub use error::ArchiveError;
pub use extension::Extension;
pub use folder::{Folder, clusters_in};
pub use holds::Holder;
pub use packer::{OBJECT_BYTES_TARGET, Packer};
pub use reading::Block;
pub use retention::Size;
pub use round::{Committer, Job, LeaderLog, LogRead, Round, Uploads};
pub use store::{Cause, Listed, Operation, Store, StoreError, StoreFuture, Stores};
pub use sweep::Swept;
pub use table_folder::TableFolder;
pub use verify::Verified;
