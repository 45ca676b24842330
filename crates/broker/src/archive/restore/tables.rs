//! Restores Iceberg tables. A backup has their definitions, but not their files.

use liftbridge_metadata_raft::{Table, TableObjectKind, TableProgress};
use liftbridge_types::{Offset, PartitionId, StreamId};

use super::plan::{Plan, Planned};
use crate::broker::TableCalls;
use crate::errors::TableError;
use crate::tables::default_name;

impl TableCalls<'_> {
    /// Restores the tables of the restored streams, which have these `ids`. Returns notes for the operator.
    pub(super) async fn restore(self, plan: &Plan, ids: &[StreamId], is_adopted: bool) -> Vec<String> {
        let mut notes = Vec::new();
        for old in &plan.catalogue.tables {
            let restored = plan.streams.iter().zip(ids).find(|(planned, _)| planned.stream.id == old.stream_id);
            let is_without_stream = plan.catalogue.streams.iter().all(|stream| stream.id != old.stream_id);
            let outcome = match restored {
                Some((planned, id)) if is_adopted => self.adopt(plan, old, Some((planned, *id))).await,
                Some((planned, _)) => self.begin_anew(old, planned).await,
                // Its rows are the only copy of that stream.
                None if is_without_stream && is_adopted => self.adopt(plan, old, None).await,
                None if is_without_stream && plan.restores_rights() => {
                    Err(TableError::Refused(format!("its stream is deleted. Its files are in {}", old.location)))
                }
                None => continue,
            };
            notes.push(outcome.unwrap_or_else(|error| format!("the table `{}` is left out: {error}", old.name)));
        }
        notes
    }

    /// The old cluster has stopped writing the table, so this one can go on in its folder.
    async fn adopt(
        self,
        plan: &Plan,
        old: &Table,
        restored: Option<(&Planned, StreamId)>,
    ) -> Result<String, TableError> {
        let mut table = Table { version: 0, progress: TableProgress::default(), ..old.clone() };
        // The archive may have been copied to another store since.
        if let Some(moved) = plan.locations.iter().find(|location| location.id() == old.archive.id()) {
            table.archive = moved.clone();
        }
        // A writer would take an empty folder for that of a new table. A failed listing must not cost the table,
        // because a restore cannot be repeated.
        let listing = self.folder_of(&table)?.objects().await;
        let is_empty = listing.is_ok_and(|objects| objects.iter().all(|it| it.kind != TableObjectKind::Metadata));
        if is_empty && old.metadata().is_some() {
            return Err(TableError::Refused(format!("the store does not have its folder {}", old.location)));
        }
        match restored {
            Some((Planned { stream, .. }, id)) => {
                table.stream = stream.definition.name.clone();
                table.stream_id = id;
                table.restored_ends = numbered(stream.pointers.iter().map(|pointer| pointer.end)).collect();
            }
            None => {
                table.stream_id = StreamId::new(0);
                let count = old.progress.contents.as_ref().map_or(1, |contents| contents.next_offsets.len().max(1));
                table.restored_ends = numbered(std::iter::repeat_n(Offset::MAX, count)).collect();
            }
        }
        self.add(table).await?;
        Ok(format!("the table `{}` goes on in {}: keep that folder", old.name, old.location))
    }

    async fn begin_anew(self, old: &Table, planned: &Planned) -> Result<String, TableError> {
        let stream = self.broker.reading().stream_named(planned.stream.definition.name.as_str()).await?;
        let name = if stream.name == planned.old_name { old.name.clone() } else { default_name(stream.name.as_str()) };
        let table = Table {
            creator: old.creator.clone(),
            owner: old.owner.clone(),
            settings: old.settings.clone(),
            skips: numbered(planned.stream.pointers.iter().map(|pointer| pointer.start)).collect(),
            ..self.new_table(name, &stream).await?
        };
        let table = self.add(table).await.map_err(|error| match error {
            TableError::Exists(_) => TableError::Refused(format!(
                "its name is taken, and that table gets no messages of the restored stream. Make another one with \
                 `tables create {} --as NAME`",
                stream.name
            )),
            other => other,
        })?;
        Ok(format!(
            "the table `{}` begins anew with all restored messages. Only `--adopt` continues the old one, in {}",
            table.name, old.location
        ))
    }
}

fn numbered(offsets: impl Iterator<Item = Offset>) -> impl Iterator<Item = (PartitionId, Offset)> {
    (0..).map_while(PartitionId::from_wire).zip(offsets)
}
