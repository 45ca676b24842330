//! Catalogues and pins in the store.
//!
//! A sweep keeps everything that a catalogue or a pin refers to. To keep a state, write the pin first, and then check
//! that its catalogue still exists.

use std::collections::BTreeSet;

use liftbridge_commitlog::KeyRing;
use liftbridge_metadata_raft::Catalogue;
use liftbridge_types::{ArchiveId, ArchivePointer, ObjectId, Timestamp};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::folder::Folder;
use crate::format::{CATALOGUE, decode_objects, encode_objects, frame, unframe};
use crate::marking::Marks;

const CATALOGUES: &str = "catalogue";
const PINS: &str = "pins";
/// The names of the pins that restores write begin with this.
const CLONE: &str = "clone-";

const BACKUP_TRIES_MAX: usize = 8;

/// The name of a catalogue. The newest one has the highest number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CatalogueName {
    number: u64,
    /// The time of the catalogue.
    pub time: Timestamp,
}

impl CatalogueName {
    fn parse(text: &str) -> Option<Self> {
        let (number, time) = text.split_once('-')?;
        Some(Self { number: number.parse().ok()?, time: Timestamp::from_nanos(time.parse().ok()?) })
    }

    pub(crate) fn path(self) -> String {
        format!("{CATALOGUES}/{:020}-{}", self.number, self.time.as_nanos())
    }
}

/// The contents of a pin.
#[derive(Clone, Debug)]
pub enum Pin {
    /// A backup.
    Catalogue(Box<Catalogue>),
    /// The objects that restored streams refer to.
    Objects(Vec<ObjectId>),
}

/// Whether every store can hold a backup with this name, and restores do not use it for their pins.
pub fn is_legal_backup_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(is_plain) && !name.starts_with('.') && !is_restore_pin(name)
}

/// Whether the pin with this name keeps the objects of restored streams.
pub fn is_restore_pin(name: &str) -> bool {
    name.starts_with(CLONE)
}

impl Folder {
    /// The catalogues, oldest first.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn catalogues(&self) -> Result<Vec<CatalogueName>, ArchiveError> {
        let listed = self.list(CATALOGUES).await?;
        Ok(BTreeSet::from_iter(listed.iter().filter_map(|it| CatalogueName::parse(&it.name))).into_iter().collect())
    }

    /// The names of the pins, ascending.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn pins(&self) -> Result<Vec<String>, ArchiveError> {
        Ok(BTreeSet::from_iter(self.list(PINS).await?.into_iter().map(|it| it.name)).into_iter().collect())
    }

    /// Deletes a pin. Returns `false` if there is none with this name.
    ///
    /// # Errors
    /// When the store refuses.
    pub async fn unpin(&self, name: &str) -> Result<bool, ArchiveError> {
        let is_there = self.pins().await?.iter().any(|pin| pin == name);
        if is_there {
            self.delete(&pin_path(name)).await?;
        }
        Ok(is_there)
    }
}

impl Archives {
    /// Writes a catalogue of the cluster's own archive.
    ///
    /// # Errors
    /// When the store refuses, or the archive is adopted.
    pub async fn write_catalogue(
        &self,
        catalogue: &Catalogue,
        is_encrypted: bool,
    ) -> Result<CatalogueName, ArchiveError> {
        let folder = self.folder(self.own_id())?;
        folder.check_open().await?;
        // The index goes back if the cluster was set back to a copy of its disks.
        let after_newest = folder.catalogues().await?.last().map_or(0, |newest| newest.number.saturating_add(1));
        let name = CatalogueName { number: catalogue.index.get().max(after_newest), time: catalogue.time };
        folder.put(&name.path(), self.encode_catalogue(&folder, catalogue, is_encrypted)?).await?;
        Ok(name)
    }

    /// Keeps the `present` state under a name, and returns that state.
    ///
    /// # Errors
    /// When the store refuses, or the archive is adopted.
    pub async fn write_backup(
        &self,
        name: &str,
        is_encrypted: bool,
        present: impl Fn() -> Catalogue + Sync,
    ) -> Result<Catalogue, ArchiveError> {
        let folder = self.folder(self.own_id())?;
        let pinned = async {
            for _ in 0..BACKUP_TRIES_MAX {
                let (before, catalogue) = (folder.catalogues().await?, present());
                let own = self.write_catalogue(&catalogue, is_encrypted).await?;
                folder.put(&pin_path(name), self.encode_catalogue(&folder, &catalogue, is_encrypted)?).await?;
                // A sweep of a later state may have missed the pin. Its catalogue would be in the list by now.
                if folder.catalogues().await?.iter().all(|it| *it == own || before.contains(it)) {
                    return Ok(catalogue);
                }
            }
            Err(ArchiveError::Other("other catalogues were written at the same time: try again".to_owned()))
        };
        let pinned = pinned.await;
        if pinned.is_err() {
            drop(folder.unpin(name).await);
        }
        pinned
    }

    pub(crate) fn encode_catalogue(
        &self,
        folder: &Folder,
        catalogue: &Catalogue,
        is_encrypted: bool,
    ) -> Result<Vec<u8>, ArchiveError> {
        let bytes = frame(CATALOGUE, &catalogue.encode());
        Ok(if is_encrypted { self.0.keys.seal_file(&sealing_place(folder), &bytes)? } else { bytes })
    }

    /// Reads a catalogue. `None` if a sweep has deleted it.
    ///
    /// # Errors
    /// When it cannot be read or decrypted.
    pub async fn catalogue(&self, folder: &Folder, name: CatalogueName) -> Result<Option<Catalogue>, ArchiveError> {
        let path = name.path();
        folder.get_if_there(&path).await?.map(|bytes| self.decode_catalogue(folder, &path, &bytes)).transpose()
    }

    /// Reads a pin. `None` if there is none with this name.
    ///
    /// # Errors
    /// When it cannot be read or decrypted.
    pub async fn pin(&self, folder: &Folder, name: &str) -> Result<Option<Pin>, ArchiveError> {
        let path = pin_path(name);
        let Some(bytes) = folder.get_if_there(&path).await? else { return Ok(None) };
        Ok(Some(match decode_objects(&bytes) {
            Some(objects) => Pin::Objects(objects),
            None => Pin::Catalogue(Box::new(self.decode_catalogue(folder, &path, &bytes)?)),
        }))
    }

    pub(crate) fn decode_catalogue(
        &self,
        folder: &Folder,
        path: &str,
        bytes: &[u8],
    ) -> Result<Catalogue, ArchiveError> {
        let opened =
            KeyRing::sealed_by(bytes).map(|_| self.0.keys.open_file(&sealing_place(folder), bytes)).transpose()?;
        let body =
            unframe(CATALOGUE, opened.as_deref().unwrap_or(bytes)).ok_or_else(|| folder.lost(path, "damaged"))?;
        Catalogue::decode(body).map_err(|error| ArchiveError::Other(format!("`{path}` cannot be read: {error}")))
    }

    /// Keeps the objects of these pointers from the sweeps of their clusters. This cluster's sweeps take the pins over.
    ///
    /// # Errors
    /// When a manifest cannot be read, or a store refuses.
    pub async fn pin_restored(&self, pointers: Vec<&ArchivePointer>, now: Timestamp) -> Result<(), ArchiveError> {
        let mut marks = Marks::default();
        self.mark(&mut marks, pointers).await;
        if let Some(error) = marks.unread.into_values().find(|error| !error.is_loss()) {
            return Err(error);
        }
        let name = format!("{}-{}", self.clone_pin(), now.as_nanos());
        for archive in BTreeSet::from_iter(marks.objects.iter().map(|object| object.archive)) {
            self.pin_objects(archive, &name, &marks.objects).await?;
        }
        Ok(())
    }

    /// The name of this cluster's pin in other archives.
    pub(crate) fn clone_pin(&self) -> String {
        format!("{CLONE}{}", self.0.cluster_id)
    }

    pub(crate) async fn pin_objects(
        &self,
        archive: ArchiveId,
        name: &str,
        objects: &BTreeSet<ObjectId>,
    ) -> Result<(), ArchiveError> {
        let bytes = encode_objects(objects.iter().copied().filter(|object| object.archive == archive));
        self.folder(archive)?.put(&pin_path(name), bytes).await
    }
}

fn pin_path(name: &str) -> String {
    format!("{PINS}/{name}")
}

fn sealing_place(folder: &Folder) -> String {
    format!("archive/{:016x}/{CATALOGUES}", folder.id().0)
}
