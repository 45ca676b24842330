//! Reads the archive as a restore or an older release would: without a log, and so without a filter.

use std::sync::Arc;

use liftbridge_commitlog::{Batch, BatchRole};
use liftbridge_tiered_storage::Archives;

use super::Client;
use crate::cluster::bucket::Bucket;
use crate::cluster::settings::keys;
use crate::cluster::words::{Archived, Read, ReadWay, Said, Target};

const CACHE_BYTES: usize = 1024 * 1024;

impl Client {
    /// Reports each block to which this server's pointer refers, until the store fails.
    pub(in crate::cluster) async fn read_archive(self, bucket: Bucket, Target { name, key }: Target) -> Option<()> {
        let state = self.probe.metadata().state().clone();
        let stream = state.streams().get(name.as_str()).filter(|stream| stream.id == key.stream)?;
        let pointer = stream.partition(key.partition)?.archived()?;
        let archives = Archives::new(state.cluster_id().to_owned(), Arc::new(bucket), keys(), CACHE_BYTES);
        archives.learn(state.archive_location()?).ok()?;
        let mut from = pointer.start;
        while from < pointer.end {
            // A sweep may have deleted the objects of a pointer that is replaced by now.
            let block = archives.block(&pointer, from, 0).await.ok().filter(|block| block.loss.is_none())?;
            let records = block.batches.iter().flat_map(Batch::records).map(|it| it.expect("a stored record is valid"));
            let records = records.filter(|it| (from..block.offsets.end).contains(&it.offset));
            let (records, end) = (records.map(|it| (it.offset, it.value.to_vec())).collect(), block.offsets.end);
            self.say(Said::Archived(Archived {
                read: Read { way: ReadWay::Log, partition: key, from, records, end: Some(end) },
                is_whole: block.is_whole(),
                is_plain: block.batches.iter().all(|batch| batch.role() == BatchRole::Plain),
            }));
            from = end;
        }
        Some(())
    }
}
