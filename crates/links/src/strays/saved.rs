//! The stream `NAME.strays`. A reset saves strays there, and `links strays NAME.strays` publishes or discards them.

use std::collections::BTreeMap;

use liftbridge_auth::Authorized;
use liftbridge_broker::LinkError;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::{Command, PartitionName, TrimPartition};
use liftbridge_proto::v1::{LinkFact, PartitionSpan};
use liftbridge_types::{Header, MESSAGE_ID_HEADER, Offset, PartitionId};

use super::moving::{Destination, id_prefix};
use super::{StrayAction, StrayCommand, add_fate, invalid, left};
use crate::Links;
use crate::commands::{CommandResult, Selection};
use crate::controller::SideStream;
use crate::facts::{FactKind, StrayFate, fact};
use crate::stored::Stream;

const SUFFIX: &str = SideStream::Strays.suffix();

/// It has the partition that a saved stray comes from.
const PARTITION_HEADER: &str = "Liftbridge-Stray-Partition";

/// It has the id that a publisher gave to a saved stray. Strays of two partitions may share one, and `NAME.strays`
/// would take the second for a duplicate.
const OWN_ID_HEADER: &str = "Liftbridge-Stray-Id";

impl Links {
    /// Moves the strays to `NAME.strays`. Says how many wait there, and which could not be read.
    pub(crate) async fn save_strays(&self, stream: &Stream) -> CommandResult {
        let mut facts = self.move_strays(stream, Destination::SideStream).await?;
        facts.retain(|it| FactKind::of(it) != Some(FactKind::StraysPublished));
        // A client repeats a reset that has failed in passing. The operator must hear of what the first try has saved.
        let count = self.saved_count(stream).await;
        if count != Some(0) {
            let amount = count.map_or_else(|| "an unknown number of".to_owned(), |count| count.to_string());
            let name = stream.name();
            let text = format!(
                "{name}  {amount} strays are saved. Decide with `links strays {name}.{SUFFIX} --publish` or \
                 `--discard`"
            );
            facts.push(LinkFact { stream: name.to_owned(), count, ..fact(FactKind::StraysSaved, text) });
        }
        Ok(facts)
    }

    /// `None` if the leader of `NAME.strays` does not answer.
    async fn saved_count(&self, original: &Stream) -> Option<u64> {
        let saved = self.stream(&format!("{}.{SUFFIX}", original.name()));
        let Some(saved) = saved.filter(|saved| self.saved_for(saved).is_some()) else { return Some(0) };
        let logs = self.local().committed([(saved.agreed.id, PartitionId::default())].into()).await;
        logs.values().next().map(|log| log.decided_end.since(log.start))
    }

    pub(super) async fn save_records(
        &self,
        stream: &Stream,
        partition: PartitionId,
        mut records: Vec<Record>,
    ) -> Result<(), LinkError> {
        let name = self.ensure_side_stream(stream, SideStream::Strays).await?;
        for record in &mut records {
            // The strays of a former source have this cluster's own ids, whatever the mirror's marks say.
            if !stream.stored.was_source {
                *record = self.local().marked_for_copy(stream.name(), record);
            }
            rename_header(record, MESSAGE_ID_HEADER, OWN_ID_HEADER);
            record.headers.push(Header { name: PARTITION_HEADER.into(), value: partition.to_string().into() });
        }
        let authorize = |request| Ok(Authorized::internal(request));
        self.store_strays(&name, PartitionId::default(), &id_prefix(stream, partition), records, authorize).await
    }

    /// The linked stream whose strays this one keeps. A mirror of such a stream leaves them to its source.
    pub(super) fn saved_for(&self, saved: &Stream) -> Option<Stream> {
        let name = saved.name().strip_suffix(SUFFIX)?.strip_suffix('.')?;
        self.stream(name).filter(|original| original.version > 0 && saved.stored.mirrored.is_none())
    }

    /// `links strays` for `NAME.strays`. What is published or discarded is removed from that stream.
    pub(super) async fn saved_strays(
        &self,
        saved: &Stream,
        original: &Stream,
        command: &StrayCommand,
    ) -> CommandResult {
        let log = command.log_of(saved, 0)?;
        let mut rest = PartitionSpan { partition: 0, start: log.start.get(), end: log.decided_end.get() };
        let mut facts = Vec::new();
        if rest.start >= rest.end {
            return Ok(facts);
        }
        match command.action {
            StrayAction::List => add_fate(&mut facts, saved, 0, rest.start..rest.end, StrayFate::Kept),
            _ if command.selection == Selection::Pattern => {
                let reason =
                    format!("a reset has saved them, and they may replace newer values in `{}`", original.name());
                facts.push(left(saved.name(), rest.end - rest.start, reason));
            }
            StrayAction::Discard => {
                self.remove_saved(saved, rest.end).await?;
                add_fate(&mut facts, saved, 0, rest.start..rest.end, StrayFate::Discarded);
            }
            StrayAction::Publish => {
                while rest.start < rest.end {
                    let strays = self.read_strays(saved, &rest).await?;
                    strays.add_fates(&mut facts, saved);
                    for (partition, records) in by_partition(original, strays.records)? {
                        self.send_strays(original, partition, records).await?;
                    }
                    // This may be their only copy, so they are removed only after the source has committed them.
                    self.remove_saved(saved, strays.next).await?;
                    rest.start = strays.next;
                }
            }
        }
        Ok(facts)
    }

    async fn remove_saved(&self, saved: &Stream, end: u64) -> Result<(), LinkError> {
        let stream = saved.agreed.name.clone();
        let partition = PartitionName { stream, stream_id: saved.agreed.id, partition: PartitionId::default() };
        self.local().commit(Command::TrimPartition(TrimPartition::new(partition, Offset::new(end)))).await
    }
}

/// Sorts saved strays by the partition that they come from.
fn by_partition(original: &Stream, records: Vec<Record>) -> Result<BTreeMap<PartitionId, Vec<Record>>, LinkError> {
    let mut sorted = BTreeMap::<_, Vec<_>>::new();
    for mut record in records {
        let partition = partition_of(original, &record).ok_or_else(|| {
            invalid(format_args!(
                "message {} does not name its partition: publish it by hand, and truncate",
                record.offset
            ))
        })?;
        record.headers.retain(|header| header.name != PARTITION_HEADER);
        if record.headers.iter().any(|header| header.name == OWN_ID_HEADER) {
            record.headers.retain(|header| header.name != MESSAGE_ID_HEADER);
            rename_header(&mut record, OWN_ID_HEADER, MESSAGE_ID_HEADER);
        }
        sorted.entry(partition).or_default().push(record);
    }
    Ok(sorted)
}

fn partition_of(original: &Stream, record: &Record) -> Option<PartitionId> {
    let header = |name: &str| str::from_utf8(&record.headers.iter().rfind(|header| header.name == name)?.value).ok();
    let number = match header(PARTITION_HEADER) {
        Some(number) => number,
        None if original.agreed.partitions.len() == 1 => "0",
        // Earlier releases name it only in the ids that they have added.
        None => header(MESSAGE_ID_HEADER)?.strip_prefix(&format!("{}/", original.stored.identity))?.split_once('/')?.0,
    };
    PartitionId::new(number.parse().ok()?)
}

fn rename_header(record: &mut Record, old: &str, new: &'static str) {
    for header in record.headers.iter_mut().filter(|header| header.name == old) {
        header.name = new.into();
    }
}
