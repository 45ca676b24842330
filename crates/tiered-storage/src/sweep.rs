//! Deletes the objects that nothing refers to, and never one because of its age.
//!
//! Garbage never becomes live again. So sweeps that stall, or run side by side, do no harm.

use std::time::Duration;

use liftbridge_metadata_raft::{ArchiveLocation, Catalogue};
use liftbridge_types::{ArchiveId, Timestamp};

use crate::archives::Archives;
use crate::catalogues::Pin;
use crate::error::ArchiveError;
use crate::folder::{CONTENTS, DATA, Folder};
use crate::marking::Marks;
use crate::metrics::SWEPT_OBJECTS;

/// A restore has created its streams long before its pin is this old. From then on, the catalogues have them.
const RESTORE_TIME_MAX: Duration = Duration::from_hours(24);

/// The result of a sweep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// The number of deleted data objects.
    pub deleted_objects: u64,
    /// Their bytes.
    pub deleted_bytes: u64,
    /// The number of data objects that stay.
    pub kept_objects: u64,
}

impl Archives {
    /// Sweeps the cluster's own archive, and keeps its newest `kept_count` catalogues. `present` must be a state that
    /// the cluster had since the last restore, and its catalogue must be written already.
    ///
    /// # Errors
    /// When the store fails. If a catalogue, a pin or a manifest cannot be read, no data object is deleted.
    pub async fn sweep(&self, present: &Catalogue, kept_count: usize) -> Result<Swept, ArchiveError> {
        let folder = self.folder(self.own_id())?;
        folder.check_open().await?;
        let (marks, states) = self.mark_everything(&folder, present, kept_count).await?;
        // A manifest in another archive refers to objects in this one only under a pin.
        if let Some((_, error)) = marks.unread.iter().find(|(object, _)| object.archive == folder.id()) {
            return Err(match error {
                ArchiveError::Lost { object, how } => ArchiveError::Other(format!(
                    "both copies of a manifest are lost, so its blocks are not known: {object} is {how}. Bring it back. \
                     Or truncate the offsets and delete the backups that `archive verify` names: then sweeps go on \
                     within two days"
                )),
                error => error.clone(),
            });
        }
        // An unmounted drive lists no pins.
        folder.check_open().await?;
        // A server that was started from a copy of a data directory shares this archive with the original. Each takes
        // the other's uploads for given up. The other's catalogues say that they are not.
        let is_garbage =
            |object: &_| !marks.objects.contains(object) && states.iter().all(|state| state.is_settled(*object));
        // The tables go first, because a restore without a catalogue trusts them.
        for (object, _) in folder.objects(CONTENTS).await? {
            if is_garbage(&object) {
                folder.delete(&Folder::contents_name(object)).await?;
            }
        }
        let mut swept = Swept::default();
        for (object, bytes) in folder.objects(DATA).await? {
            if !is_garbage(&object) {
                swept.kept_objects += 1;
                continue;
            }
            folder.delete(&Folder::data_name(object)).await?;
            metrics::counter!(SWEPT_OBJECTS).increment(1);
            swept.deleted_objects += 1;
            swept.deleted_bytes += bytes;
        }
        for archive in present.locations.iter().map(ArchiveLocation::id).filter(|_| marks.unread.is_empty()) {
            if let Err(error) = self.renew_pin(archive, &marks, present.time).await {
                tracing::warn!(%error, "the pin of restored streams was not renewed, so their old archive keeps more");
            }
        }
        Ok(swept)
    }

    /// The live objects, and the writers of each kept state. The order matters: a pin is written before its catalogue
    /// is checked, so catalogues are deleted and read before the pins are listed.
    async fn mark_everything(
        &self,
        folder: &Folder,
        present: &Catalogue,
        kept_count: usize,
    ) -> Result<(Marks, Vec<Catalogue>), ArchiveError> {
        let writers_of =
            |it: &Catalogue| Catalogue { index: it.index, writers: it.writers.clone(), ..Catalogue::default() };
        let (mut marks, mut states) = (Marks::default(), vec![writers_of(present)]);
        self.mark(&mut marks, present.pointers().collect()).await;
        let mut names = folder.catalogues().await?;
        let kept = names.split_off(names.len().saturating_sub(kept_count));
        for name in names {
            folder.delete(&name.path()).await?;
        }
        for name in kept {
            if let Some(catalogue) = self.catalogue(folder, name).await? {
                self.mark(&mut marks, catalogue.pointers().collect()).await;
                states.push(writers_of(&catalogue));
            }
        }
        for name in folder.pins().await? {
            match self.pin(folder, &name).await? {
                Some(Pin::Catalogue(catalogue)) => self.mark(&mut marks, catalogue.pointers().collect()).await,
                Some(Pin::Objects(objects)) => marks.objects.extend(objects),
                None => {}
            }
        }
        Ok((marks, states))
    }

    /// Replaces this cluster's pins in an archive by one with the objects that it still needs.
    async fn renew_pin(&self, archive: ArchiveId, marks: &Marks, now: Timestamp) -> Result<(), ArchiveError> {
        let (folder, own) = (self.folder(archive)?, self.clone_pin());
        let mut pins = folder.pins().await?;
        pins.retain(|pin| pin.starts_with(&own));
        if archive != self.own_id() && !pins.is_empty() {
            match marks.objects.iter().any(|object| object.archive == archive) {
                true => self.pin_objects(archive, &own, &marks.objects).await?,
                false => drop(folder.unpin(&own).await?),
            }
        }
        for pin in pins {
            let written = pin.strip_prefix(&own).and_then(|rest| rest.strip_prefix('-')?.parse().ok());
            if written.is_some_and(|time| now.since(Timestamp::from_nanos(time)) > RESTORE_TIME_MAX) {
                folder.unpin(&pin).await?;
            }
        }
        Ok(())
    }
}
