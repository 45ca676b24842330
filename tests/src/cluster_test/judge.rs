//! Reads all copies of all partitions: first from every server through the API and from the leaders through Kafka's
//! protocol, and then, after the servers are killed, from their disks. `checker` has the rules for them.

use futures_util::future::join_all;

use super::checker::{Copy, Evidence, Judgement};
use super::kafka_readers::{self, KafkaReading};
use super::ledger::Told;
use super::node::Node;
use super::nodes::Nodes;
use super::plan::Storage;
use super::raw_copy::{RawCopy, file_starts};
use super::read_back::{Identify, Record, read_back};
use super::{Failure, tiering};

/// What the clients of a run know about its stream.
pub(super) struct Case<'a> {
    pub(super) stream: &'a str,
    pub(super) storage: Storage,
    pub(super) told: &'a Told,
    /// The messages that consumers of the API got, by partition.
    pub(super) seen: &'a [Vec<Record>],
    pub(super) seen_by_kafka: &'a [KafkaReading],
    /// The publishers that repeat each message until they get its ack, with the number of their messages, by partition.
    pub(super) promised: &'a [Vec<(u16, u32)>],
    pub(super) identify: &'a Identify<'a>,
}

impl Case<'_> {
    /// The offset from which a server has a partition on its disk. Without an archive it must have all of it.
    fn local_start(&self, node: &Node, partition: usize) -> u64 {
        match self.storage {
            Storage::Local => 0,
            // A replica that was behind the start of its leader has no file until the next message.
            Storage::Tiered => file_starts(node.data(), self.stream, partition).first().copied().unwrap_or(u64::MAX),
        }
    }
}

/// The judgement, and the reasons why some copies are not in it.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) judgement: Judgement,
    pub(super) unreadable: Vec<Failure>,
}

/// Reads and checks every copy of every partition. The servers are killed on the way.
pub(super) async fn judge(nodes: &mut Nodes, case: &Case<'_>) -> Result<Verdict, Failure> {
    let view = nodes.view().await.ok_or_else(|| Failure("no server says which replicas there are".to_owned()))?;
    let keeps = |partition: usize, node: &Node| view.get(partition).is_some_and(|it| it.replicas.contains(&node.id));
    let (mut verdict, partitions) = (Verdict::default(), case.told.acked.len());
    verdict.judgement.weigh_losses(case.told);
    verdict.judgement.weigh_misled(case.told);
    if case.storage == Storage::Tiered {
        verdict.unreadable.extend(tiering::until_archived(nodes, case.stream, partitions).await.err());
    }
    let mut committed_ends = Vec::new();
    for partition in 0..partitions {
        let coordinators: Vec<&Node> = nodes.all.iter().filter(|node| keeps(partition, node)).collect();
        committed_ends.push(verdict.read_from_servers(nodes, &coordinators, case, partition).await);
    }
    for node in &mut nodes.all {
        node.kill().await;
    }
    for (partition, end) in committed_ends.into_iter().enumerate() {
        let coordinators = nodes.all.iter().filter(|node| keeps(partition, node));
        let on_all_disks = coordinators.clone().map(|node| case.local_start(node, partition)).max().unwrap_or(0)..end;
        let copies: Result<Vec<RawCopy>, Failure> = coordinators
            .map(|node| RawCopy::read(&node.id, node.data(), case.stream, partition, &on_all_disks))
            .collect();
        match copies {
            Ok(copies) => verdict.judgement.weigh_raw(partition, &copies),
            Err(failure) => verdict.unreadable.push(failure),
        }
    }
    Ok(verdict)
}

impl Verdict {
    /// Checks one partition. Returns the end of the records that all copies have.
    async fn read_from_servers(
        &mut self,
        nodes: &Nodes,
        coordinators: &[&Node],
        case: &Case<'_>,
        partition: usize,
    ) -> u64 {
        let Self { judgement, unreadable } = self;
        // The files are listed before the reading, so the archive is the only source of the offsets below them.
        let local_starts: Vec<u64> = coordinators.iter().map(|node| case.local_start(node, partition)).collect();
        let read = coordinators.iter().map(|node| read_back(node.addresses.api, case.stream, partition, case.identify));
        let mut copies = Vec::new();
        for ((records, node), local_start) in join_all(read).await.into_iter().zip(coordinators).zip(&local_starts) {
            match records {
                Ok(records) => {
                    judgement.from_archive += records.iter().filter(|it| it.offset < *local_start).count() as u64;
                    copies.push(Copy { node: node.id.clone(), records });
                }
                Err(failure) => unreadable.push(failure),
            }
        }
        let (acked, seen) = (&case.told.acked[partition], &case.seen[partition]);
        judgement.weigh(&Evidence { partition, acked, copies: &copies, seen });
        judgement.weigh_once(partition, case.told, &copies);
        if let Some(promised) = case.promised.get(partition) {
            judgement.weigh_promised(partition, promised, &copies);
        }
        match kafka_readers::read_all(&nodes.kafka_addresses(), case.stream, partition).await {
            Ok(last) => judgement.weigh_kafka(case.seen_by_kafka, &last, &copies),
            Err(failure) => unreadable.push(failure),
        }
        let ends = copies.iter().map(|copy| copy.records.last().map_or(0, |record| record.offset + 1));
        ends.min().unwrap_or(0)
    }
}
