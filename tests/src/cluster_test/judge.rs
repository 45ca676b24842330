//! Reads all copies of all partitions: first from every server through the API, and then, after the servers are
//! killed, from their disks. `checker` has the rules for them.

use futures_util::future::join_all;

use super::Failure;
use super::checker::{Copy, Evidence, Judgement};
use super::ledger::Told;
use super::nodes::Nodes;
use super::raw_copy::RawCopy;
use super::read_back::{Identify, Record, read_back};

/// The publishers that repeat each message until they get its ack, with the number of their messages, by partition.
pub(super) type Promised = [Vec<(u16, u32)>];

/// Reads and checks every copy of every partition. Returns the copies that cannot be read, too. The servers are
/// killed on the way.
pub(super) async fn judge(
    nodes: &mut Nodes,
    stream: &str,
    told: &Told,
    seen: &[Vec<Record>],
    promised: &Promised,
    identify: &Identify<'_>,
) -> Result<(Judgement, Vec<Failure>), Failure> {
    let view = nodes.view().await.ok_or_else(|| Failure("no server says which replicas there are".to_owned()))?;
    let (mut judgement, mut unreadable) = (Judgement::default(), Vec::new());
    judgement.weigh_losses(told);
    // For each partition, the servers that keep it, and the end of the records that all copies have.
    let mut committed_ends = Vec::new();
    for (partition, (acked, seen)) in told.acked.iter().zip(seen).enumerate() {
        let keepers = view.get(partition).map(|view| view.replicas.clone()).unwrap_or_default();
        let all = nodes.all.iter().filter(|node| keepers.contains(&node.id));
        let read = join_all(all.map(async |node| {
            let records = read_back(node.address, stream, partition, identify).await?;
            Ok(Copy { node: node.id.clone(), records })
        }));
        let mut copies = Vec::new();
        for copy in read.await {
            match copy {
                Ok(copy) => copies.push(copy),
                Err(failure) => unreadable.push(failure),
            }
        }
        judgement.weigh(&Evidence { partition, acked, copies: &copies, seen });
        judgement.weigh_once(partition, told, &copies);
        if let Some(promised) = promised.get(partition) {
            judgement.weigh_promised(partition, promised, &copies);
        }
        let ends = copies.iter().map(|copy| copy.records.last().map_or(0, |record| record.offset + 1));
        committed_ends.push((keepers, ends.min().unwrap_or(0)));
    }
    for node in &mut nodes.all {
        node.kill().await;
    }
    for (partition, (keepers, end)) in committed_ends.into_iter().enumerate() {
        let keepers = nodes.all.iter().filter(|node| keepers.contains(&node.id));
        let copies: Result<Vec<RawCopy>, Failure> =
            keepers.map(|node| RawCopy::read(&node.id, node.data(), stream, partition, end)).collect();
        match copies {
            Ok(copies) => judgement.weigh_raw(partition, &copies),
            Err(failure) => unreadable.push(failure),
        }
    }
    Ok((judgement, unreadable))
}
