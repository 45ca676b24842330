//! One writer's time with a table: its epoch, the names of its objects, and its commits.

use std::sync::Arc;

use bytes::Bytes;
use liftbridge_metadata_raft::{
    Table, TableContents, TableLife, TableObject, TableObjectKind, WriteTable, WriterAction,
};
use liftbridge_tables::iceberg::{
    DataFile, Day, EntryStatus, ManifestEntry, ManifestFile, Operation, SnapshotId, TableMetadata, Totals,
    encode_manifest, encode_manifest_list,
};

use crate::objects::{Objects, Stored};
use crate::rules::quota::QuotaWait;
use crate::rules::state::TableState;
use crate::rules::stuck::StuckPartitions;
use crate::shared::Shared;
use crate::trouble::Trouble;

/// The right to write a table, until another writer claims it.
#[derive(Debug)]
pub(crate) struct Tenure {
    pub(crate) shared: Arc<Shared>,
    /// The name of the next object, whatever its kind.
    next: TableObject,
    inherited: Option<Inherited>,
    /// Whether a commit has failed. It may still take effect, so this writer no longer knows the table.
    is_in_doubt: bool,
    pub(crate) stuck: StuckPartitions,
    pub(crate) quota_wait: QuotaWait,
}

/// The first commit continues a `metadata.json` that this cluster does not know.
#[derive(Clone, Copy, Debug)]
struct Inherited {
    metadata: TableObject,
    /// The one that the cluster knows. `None` for an adopted table.
    in_place_of: Option<TableObject>,
}

/// The next `metadata.json`, while it is being made.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) objects: Objects,
    pub(crate) metadata: TableMetadata,
    pub(crate) state: TableState,
}

/// A manifest that a snapshot writes.
#[derive(Debug)]
pub(crate) struct NewManifest {
    pub(crate) day: Day,
    pub(crate) entries: Vec<ManifestEntry>,
}

impl Tenure {
    /// Begins a new epoch after `used_epoch`. No earlier writer can commit after that.
    pub(crate) async fn claim(shared: &Arc<Shared>, table: Arc<Table>, used_epoch: u64) -> Result<Self, Trouble> {
        let mut last_epoch = table.progress.epoch.max(used_epoch);
        let mut inherited = None;
        if table.life == TableLife::Alive {
            let objects = Objects::of(&shared.broker, Arc::clone(&table))?;
            let in_place_of = table.metadata();
            // A cluster that was set back to a copy of its disks knows a `metadata.json` that is long swept.
            let must_look = match in_place_of {
                Some(known) => objects.folder.size(known).await?.is_none(),
                None => !table.restored_ends.is_empty(),
            };
            if must_look {
                let _turn = shared.sweep_turn(table.creator.as_ref()).await;
                let stored = objects.all().await?;
                last_epoch = last_epoch.max(stored.last().map_or(0, |newest| newest.epoch));
                let later = objects.newest_complete(&stored).await?.filter(|found| Some(*found) > in_place_of);
                inherited = later.map(|metadata| Inherited { metadata, in_place_of });
            }
        }
        let epoch = last_epoch.saturating_add(1);
        shared.broker.tables().write(WriteTable { id: table.id, epoch, action: WriterAction::Claim }).await?;
        let next = TableObject { epoch, number: 0, salt: rand::random(), kind: TableObjectKind::Metadata };
        Ok(Self {
            shared: Arc::clone(shared),
            next,
            inherited,
            is_in_doubt: false,
            stuck: StuckPartitions::default(),
            quota_wait: QuotaWait::default(),
        })
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.next.epoch
    }

    /// Whether this is the table as this writer has left it.
    pub(crate) fn knows(&self, table: &Table) -> bool {
        !self.is_in_doubt && table.progress.epoch == self.epoch()
    }

    /// Between two changes, each earlier object is committed or never will be.
    pub(crate) fn next_object(&self) -> TableObject {
        self.next
    }

    /// The `metadata.json` that the next commit continues, if that is not the one that the cluster knows.
    pub(crate) fn inherited(&self, table: &Table) -> Option<TableObject> {
        self.inherited.filter(|it| it.in_place_of == table.metadata()).map(|it| it.metadata)
    }

    /// Begins a change with the committed table, and with the moves that the commit will confirm.
    pub(crate) async fn draft(&self, table: Arc<Table>) -> Result<Draft, Trouble> {
        let tables = self.shared.broker.tables();
        tables.check_archive().await?;
        let objects = Objects::of(&self.shared.broker, Arc::clone(&table))?;
        let inherited = self.inherited(&table);
        let Stored { mut metadata, mut state } = match inherited.or(table.metadata()) {
            Some(object) => objects.stored(object).await?,
            None => {
                let mut state = TableState::new(&table.skips);
                Stored {
                    metadata: TableMetadata::new(table.id.to_string(), table.location.clone(), &mut state.columns),
                    state,
                }
            }
        };
        if !table.restored_ends.is_empty() {
            state.follow_restore(|partition| table.restored_ends.get(&partition).copied().unwrap_or_default());
        } else if inherited.is_some() {
            // From the offsets that the cluster knows on, its logs may have other messages than the table has read.
            state.follow_restore(|partition| table.next_offset(partition));
        }
        for (&partition, &to) in &table.skips {
            state.skip(partition, to, |skipped| tables.count_of(&table, partition, skipped));
        }
        metadata.properties.insert("liftbridge.stream".to_owned(), table.stream.to_string());
        Ok(Draft { objects, metadata, state })
    }

    fn name(&mut self, kind: TableObjectKind) -> TableObject {
        let object = TableObject { kind, ..self.next };
        self.next.number += 1;
        object
    }

    async fn put(&self, draft: &Draft, object: TableObject, content: Bytes) -> Result<(), Trouble> {
        self.shared.pace_upload(content.len()).await;
        Ok(draft.objects.folder.put(object, content).await?)
    }

    /// Uploads a data file. Its entry gets its snapshot in [`Self::add_snapshot`].
    pub(crate) async fn upload(&mut self, draft: &Draft, day: Day, file: DataFile) -> Result<ManifestEntry, Trouble> {
        let object = self.name(TableObjectKind::Data { columns_version: file.columns_version });
        self.put(draft, object, file.content).await?;
        let path = draft.objects.table.path_of(object);
        Ok(ManifestEntry {
            status: EntryStatus::Added,
            snapshot: SnapshotId(0),
            sequence_number: 0,
            path,
            day,
            summary: file.summary,
        })
    }

    /// Uploads the manifests and the list of a snapshot that has the `kept` manifests and the `new` ones.
    pub(crate) async fn add_snapshot(
        &mut self,
        draft: &mut Draft,
        operation: Operation,
        kept: Vec<ManifestFile>,
        new: Vec<NewManifest>,
    ) -> Result<(), Trouble> {
        draft.touch();
        draft.metadata.set_columns(&mut draft.state.columns);
        let list = self.name(TableObjectKind::ManifestList);
        // Iceberg's ids are positive, and a browser would round a larger one.
        let id = SnapshotId(rand::random_range(1 << 50..1 << 53));
        let mut snapshot = draft.metadata.next_snapshot(id, operation, draft.objects.table.path_of(list));
        let mut manifests = Vec::new();
        for NewManifest { day, mut entries } in new {
            for entry in entries.iter_mut().filter(|entry| entry.status != EntryStatus::Existing) {
                entry.snapshot = id;
                if entry.status == EntryStatus::Added {
                    entry.sequence_number = snapshot.sequence_number;
                }
            }
            snapshot.count(&entries);
            let object = self.name(TableObjectKind::Manifest);
            let content = encode_manifest(&entries, &draft.metadata);
            manifests.push(ManifestFile::new(
                draft.objects.table.path_of(object),
                content.len() as u64,
                day,
                &entries,
                &snapshot,
            ));
            self.put(draft, object, content.into()).await?;
        }
        manifests.extend(kept);
        self.put(draft, list, encode_manifest_list(&manifests, &snapshot).into()).await?;
        draft.metadata.add(snapshot);
        Ok(())
    }

    /// Uploads the `metadata.json`, and makes it the table.
    pub(crate) async fn commit(&mut self, mut draft: Draft) -> Result<(), Trouble> {
        let updated_at = self.shared.broker.tables().now();
        draft.touch();
        draft.state.store_in(&mut draft.metadata);
        draft.expire_snapshots();
        let object = self.name(TableObjectKind::Metadata);
        let metadata = draft.metadata.clone();
        let content = draft.objects.compute(move || metadata.encode()).await;
        self.put(&draft, object, content.into()).await?;

        let Totals { rows, files, bytes } = draft.metadata.totals();
        let TableState { undecoded_rows, rows_with_rest, missed_offsets, reused_offsets, positions, .. } = draft.state;
        let next_offsets = positions.iter().map(|position| position.next()).collect();
        let contents = TableContents {
            metadata: object,
            updated_at,
            rows,
            files,
            bytes,
            undecoded_rows,
            rows_with_rest,
            missed_offsets,
            reused_offsets,
            next_offsets,
        };
        let table = &draft.objects.table;
        warn_of_losses(table, &contents);
        let action = WriterAction::Commit { version: table.version, predecessor: table.metadata(), contents };
        self.is_in_doubt = true;
        self.shared.broker.tables().write(WriteTable { id: table.id, epoch: self.epoch(), action }).await?;
        self.is_in_doubt = false;
        Ok(())
    }
}

impl Draft {
    /// The times of a table never go back, so one from a wrong clock would spoil all later snapshots.
    fn touch(&mut self) {
        let Objects { broker, table, .. } = &self.objects;
        if let Some(now) = broker.confirmed_time().or_else(|| table.metadata().is_none().then(|| broker.tables().now()))
        {
            self.metadata.touch(now);
        }
    }

    /// The manifests of the current snapshot that have a live file, the newest first.
    pub(crate) async fn manifests(&self) -> Result<Vec<ManifestFile>, Trouble> {
        let Some(snapshot) = self.metadata.snapshots().last() else { return Ok(Vec::new()) };
        let mut manifests = self.objects.manifests(snapshot).await?;
        manifests.retain(|manifest| manifest.live_files() > 0);
        Ok(manifests)
    }

    /// The days before this one are dropped. `None` if all stay, or while the cluster's time is not confirmed.
    pub(crate) fn first_kept_day(&self) -> Option<Day> {
        Some(Day::of(self.objects.broker.confirmed_time()?.minus(self.objects.table.settings.keep?)))
    }

    /// Returns whether a snapshot has expired.
    pub(crate) fn expire_snapshots(&mut self) -> bool {
        let now = self.objects.broker.confirmed_time();
        self.metadata.expire(now.map(|now| now.minus(self.objects.table.settings.snapshots)))
    }
}

fn warn_of_losses(table: &Table, after: &TableContents) {
    let before = table.progress.contents.as_ref();
    let missed = after.missed_offsets.saturating_sub(before.map_or(after.missed_offsets, |it| it.missed_offsets));
    if missed > 0 {
        tracing::warn!(table = table.name, offsets = missed, "a table misses messages that were removed or skipped");
    }
    let reused = after.reused_offsets.saturating_sub(before.map_or(0, |it| it.reused_offsets));
    if reused > 0 {
        let text =
            "a table has rows of messages that its stream has lost. They stay, and their offsets will come again";
        tracing::warn!(table = table.name, offsets = reused, "{text}");
    }
}
