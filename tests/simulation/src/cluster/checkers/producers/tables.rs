//! Rule: the table of a replica has the stamps of its records and no others. So all replicas have equal tables at
//! equal offsets, whether they have built them by appending, from files, from a leader's message, or by a cut.

use std::collections::BTreeMap;

use liftbridge_broker::{ProducerSummary, ProducersReport};
use liftbridge_types::Offset;

use super::{Mark, Records};
use crate::cluster::checkers::Verdict;
use crate::cluster::words::PartitionKey;

/// The committed stamps in all tables, each with the first server that had it.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Tables {
    partitions: BTreeMap<PartitionKey, BTreeMap<Offset, (u64, Mark)>>,
}

impl Tables {
    /// Compares the committed part of a table with earlier tables. This covers records that no log has any more.
    pub(in crate::cluster) fn on_report(
        &mut self,
        partition: PartitionKey,
        server: u64,
        report: &ProducersReport,
    ) -> Verdict {
        let known = self.partitions.entry(partition).or_default();
        for (offset, mark) in marks(&report.producers).filter(|(offset, _)| *offset < report.high_watermark) {
            let (first, other) = *known.entry(offset).or_insert((server, mark));
            if other != mark {
                return Err(format!("the table has {mark} at {offset}, and that of server {first} had {other}"));
            }
        }
        Ok(())
    }
}

/// Checks that a table has only what is in its log, which ends at `end`.
pub(in crate::cluster) fn check_table_is_true(table: &[ProducerSummary], records: &Records, end: Offset) -> Verdict {
    for (offset, mark) in marks(table) {
        let record = records.get(&offset);
        if offset >= end || record.is_some_and(|record| record.sent.mark != Some(mark)) {
            return Err(format!("the table has {mark} at {offset}, and the log has {record:?}"));
        }
    }
    Ok(())
}

/// Checks that a table has all stamps. No producer of a run sends as many messages as a table keeps.
pub(in crate::cluster) fn check_table_is_complete(table: &[ProducerSummary], records: &Records) -> Verdict {
    let known: BTreeMap<Offset, Mark> = marks(table).collect();
    let mut stamped = records.iter().filter_map(|(offset, record)| Some((offset, record.sent.mark?)));
    match stamped.find(|(offset, _)| !known.contains_key(offset)) {
        Some((offset, mark)) => Err(format!("the table lacks {mark} at {offset}")),
        None => Ok(()),
    }
}

fn marks(table: &[ProducerSummary]) -> impl Iterator<Item = (Offset, Mark)> {
    let runs = table.iter().flat_map(|producer| producer.runs.iter().map(|run| (producer.id, run)));
    runs.flat_map(|(producer, run)| {
        let mark = move |index| Mark { producer, epoch: run.epoch, sequence: run.first.plus(index) };
        (0..u32::from(run.count)).map(move |index| (run.offset.plus(index.into()), mark(index)))
    })
}
