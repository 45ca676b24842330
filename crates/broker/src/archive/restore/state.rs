//! Finds the state to restore: a backup, catalogues, or the tables of contents.

use std::collections::BTreeSet;

use liftbridge_metadata_raft::{Catalogue, CataloguedStream};
use liftbridge_tiered_storage::{ArchiveError, Archives, CatalogueName, Folder, Pin, is_legal_backup_name};
use liftbridge_types::Timestamp;

use super::{Restore, RestoreMode};
use crate::errors::ArchiveCallError::{self, Refused};

pub(super) struct State {
    pub(super) catalogue: Catalogue,
    pub(super) origin: Origin,
    /// What the operator has to know.
    pub(super) notes: Vec<String>,
}

/// What keeps the objects of a state from the old cluster's sweeps.
pub(super) enum Origin {
    Backup(String),
    Catalogues(Vec<CatalogueName>),
    /// Nothing does. But a sweep begins with a new catalogue, and the archive had only these damaged ones.
    Tables(Vec<CatalogueName>),
}

impl State {
    /// The backup, or the newest catalogue that is whole. For a time: the first catalogue after it, with the streams
    /// that were deleted since the one before.
    pub(super) async fn read(
        archives: &Archives,
        folder: &Folder,
        request: &Restore,
    ) -> Result<Self, ArchiveCallError> {
        if let Some(backup) = &request.backup {
            return Self::of_backup(archives, folder, backup).await;
        }
        let (all, mut notes) = (folder.catalogues().await?, Vec::new());
        let mut kept = all.clone();
        while let Some(&after) = request.at.and_then(|at| kept.iter().find(|name| name.time >= at)).or(kept.last()) {
            let before = request.at.and_then(|at| kept.iter().rfind(|name| name.time < at && **name < after)).copied();
            let (names, mut read) = (Vec::from_iter([after].into_iter().chain(before)), Vec::new());
            for name in &names {
                match archives.catalogue(folder, *name).await {
                    Err(ArchiveError::Lost { object, how }) => {
                        notes.push(format!("{object} is {how}, so another state is restored"));
                        kept.retain(|it| it != name);
                    }
                    catalogue => read.push(catalogue?.ok_or_else(swept)?),
                }
            }
            if read.len() == names.len() {
                let mut catalogue = read.remove(0);
                if let Some((earlier, at)) = read.pop().zip(request.at) {
                    add_earlier(&mut catalogue, earlier.streams, at);
                }
                return Ok(Self { catalogue, origin: Origin::Catalogues(names), notes });
            }
        }
        // A mount follows catalogues.
        let rebuilt =
            if request.mode == RestoreMode::Mount { None } else { archives.rebuild_catalogue(folder).await? };
        let none = "the archive has no catalogue yet: its cluster has not finished a round of uploads";
        let (catalogue, damaged_count) = rebuilt.ok_or_else(|| Refused(none.to_owned()))?;
        notes.push(
            "the archive has no catalogue, so its tables of contents are used. Rules and users are not restored. Deleted \
             streams and truncated messages may come back"
                .to_owned(),
        );
        if damaged_count > 0 {
            notes.push(format!("damaged tables of contents: {damaged_count}. Streams may lack their last uploads"));
        }
        Ok(Self { catalogue, origin: Origin::Tables(all), notes })
    }

    async fn of_backup(archives: &Archives, folder: &Folder, backup: &str) -> Result<Self, ArchiveCallError> {
        if is_legal_backup_name(backup)
            && let Some(Pin::Catalogue(catalogue)) = archives.pin(folder, backup).await?
        {
            return Ok(Self { catalogue: *catalogue, origin: Origin::Backup(backup.to_owned()), notes: Vec::new() });
        }
        let mut backups = folder.pins().await?;
        backups.retain(|name| is_legal_backup_name(name));
        Err(Refused(format!("the archive has no such backup. Its backups are: {backups:?}")))
    }
}

impl Origin {
    /// Call this after the pin is written. A sweep that has not seen the pin has then seen the state.
    pub(super) async fn check_still_kept(&self, folder: &Folder) -> Result<(), ArchiveCallError> {
        let is_kept = match self {
            Self::Backup(backup) => folder.pins().await?.contains(backup),
            Self::Catalogues(names) => {
                folder.catalogues().await.map(|kept| names.iter().all(|it| kept.contains(it)))?
            }
            Self::Tables(damaged) => folder.catalogues().await? == *damaged,
        };
        is_kept.then_some(()).ok_or_else(swept)
    }
}

fn swept() -> ArchiveCallError {
    ArchiveCallError::Unavailable("a sweep has just deleted that state: try again".to_owned())
}

/// Adds what the streams of an earlier catalogue still had at the time `at`.
fn add_earlier(catalogue: &mut Catalogue, mut deleted: Vec<CataloguedStream>, at: Timestamp) {
    let earlier_names = BTreeSet::from_iter(deleted.iter().map(|stream| stream.definition.name.clone()));
    catalogue.streams.retain(|it| it.definition.at <= at || !earlier_names.contains(&it.definition.name));
    // Compaction since then may have removed the messages that were the newest of their keys.
    for stream in &mut catalogue.streams {
        let earlier = deleted.iter().find(|it| it.id == stream.id).map_or(&[][..], |it| &it.pointers);
        for (pointer, earlier) in stream.pointers.iter_mut().zip(earlier) {
            if pointer.is_compacted && pointer.newest_time > at {
                pointer.clone_from(earlier);
            }
        }
    }
    let names = BTreeSet::from_iter(catalogue.streams.iter().map(|stream| stream.definition.name.clone()));
    deleted.retain(|stream| !names.contains(&stream.definition.name));
    catalogue.streams.extend(deleted);
}
