//! `streams delete-key`: publishes a tombstone to each partition that has a key.
//!
//! The hash of a key does not tell where it is. Clients hash in different ways, some name the partition, and new
//! partitions change the result. So the command looks for the key.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::ArgGroup;
use futures_util::TryStreamExt;
use liftbridge_client::{
    AckPolicy, Client, Outgoing, PartitionId, Start, Stop, StreamSetting, Subscribe, SubscribeError,
};
use serde::Serialize;

use super::name::StreamNameArguments;
use crate::commands::partitions::of_stream;
use crate::commands::subscribe::newest_offset;
use crate::failure::{self, Failure};
use crate::message_view::KeyView;
use crate::output::{Output, note, table};
use crate::values;

type Key = Vec<u8>;

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("deleted").required(true).multiple(true).args(["keys", "binary_keys"]))]
pub(crate) struct DeleteKeyArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    /// A key that is text; repeat it for more.
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
    /// The stored bytes of a key that is no text, such as one with a schema; repeat it for more.
    #[arg(long = "key-base64", value_parser = |text: &str| STANDARD.decode(text), value_name = "BASE64")]
    binary_keys: Vec<Key>,
    /// Time to live of the tombstones. Choose more than any consumer may be offline or behind.
    #[arg(long, default_value = "24h", value_parser = values::duration, value_name = "TIME")]
    ttl: Duration,
}

#[derive(Debug, Serialize)]
struct TombstoneRow<'a> {
    #[serde(flatten)]
    key: KeyView<'a>,
    partition: u32,
}

/// A partition that has a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place<'a> {
    partition: PartitionId,
    key: &'a [u8],
}

/// What reading the stream has shown.
#[derive(Debug, Default)]
struct Findings<'a> {
    places: BTreeSet<Place<'a>>,
    has_binary_keys: bool,
}

pub(super) async fn run(arguments: DeleteKeyArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    if arguments.ttl.is_zero() {
        return Err(Failure::usage("--ttl must be above 0, or no consumer learns of the deletion"));
    }
    let stream = arguments.name.get();
    let partitions = of_stream(client, stream).await?;
    check_compacted(client, stream).await?;
    let text_keys = arguments.keys.iter().map(String::as_bytes);
    let wanted = BTreeSet::from_iter(text_keys.chain(arguments.binary_keys.iter().map(Vec::as_slice)));
    let mut findings = Findings::default();
    for partition in partitions {
        findings.search(client, stream, partition, &wanted).await?;
    }
    findings.check_missing(stream, &wanted)?;

    let mut rows = Vec::new();
    for &Place { partition, key } in &findings.places {
        let tombstone = Outgoing::new("").key(key.to_vec()).time_to_live(arguments.ttl).partition(partition);
        client.publish(stream, tombstone.ack(AckPolicy::All)).await.inspect_err(|_| {
            note!("tombstones published: {} of {}. You can repeat the command", rows.len(), findings.places.len());
        })?;
        rows.push(TombstoneRow { key: KeyView::new(Some(key)), partition: partition.get() });
    }
    let cells = |row: &TombstoneRow<'_>| vec![row.key.text(), row.partition.to_string()];
    output.result(&rows, || table(&["KEY", "PARTITION"], rows.iter().map(cells)))
}

/// Without compaction, a tombstone removes nothing, and consumers take it for an empty message.
async fn check_compacted(client: &Client, stream: &str) -> Result<(), Failure> {
    let settings = client.stream_settings(stream).await?;
    if settings.iter().any(|it| it.setting == StreamSetting::CompactEnabled && it.value == "false") {
        let reason = "it is not compacted, so a tombstone would remove nothing".to_owned();
        return Err(Failure::BadInput { place: format!("stream `{stream}`"), reason });
    }
    Ok(())
}

impl<'a> Findings<'a> {
    /// Open transactions count, because they may still commit.
    async fn search(
        &mut self,
        client: &Client,
        stream: &str,
        partition: PartitionId,
        wanted: &BTreeSet<&'a [u8]>,
    ) -> Result<(), SubscribeError> {
        let all = Subscribe::new(stream).partition(partition).read_uncommitted().resume();
        let Some(newest) = newest_offset(client, all.clone()).await? else { return Ok(()) };
        let mut messages = client.subscribe(all.start(Start::Earliest).stop(Stop::Offset(newest))).await?;
        while let Some(message) = messages.try_next().await? {
            let Some(key) = message.key else { continue };
            self.has_binary_keys |= is_binary(&key);
            self.places.extend(wanted.get(&key[..]).map(|&key| Place { partition, key }));
        }
        Ok(())
    }

    /// A key that is missing among binary ones is probably there in an encoded form, and must not pass for deleted.
    fn check_missing(&self, stream: &str, wanted: &BTreeSet<&[u8]>) -> Result<(), Failure> {
        let found = BTreeSet::from_iter(self.places.iter().map(|place| place.key));
        for key in wanted.difference(&found) {
            let missing = format!("no message has the key `{}`", KeyView::new(Some(key)).text());
            if self.has_binary_keys && !is_binary(key) {
                let reason = format!(
                    "{missing}, but some keys are encoded. Nothing was deleted: name their bytes with --key-base64"
                );
                return Err(Failure::BadInput { place: format!("stream `{stream}`"), reason });
            }
            failure::warn(&format!("stream `{stream}`: {missing}"));
        }
        Ok(())
    }
}

fn is_binary(key: &[u8]) -> bool {
    key.contains(&0) || str::from_utf8(key).is_err()
}
