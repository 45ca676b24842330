//! Shortens metadata to a form that existing clients can use.
//!
//! Whenever they connect, existing clients ask for the metadata of all streams. They have two limits:
//!
//! - They look up the brokers of each partition in the answer's list of brokers, and some crash when one is not listed.
//! - gRPC clients accept 4 MiB in one message, and most have no option for more.
//!
//! The Rust client has neither limit and says so in the header [`METADATA`](liftbridge_proto::METADATA).

use liftbridge_proto::api::{FetchMetadataResponse, PartitionEventTimestamps, PartitionMetadata, StreamMetadata};
use liftbridge_proto::{METADATA, METADATA_COMPLETE};
use prost::Message;
use tonic::metadata::MetadataMap;

/// The largest message that gRPC clients accept by default.
pub(super) const CLIENT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Removes some of a stream's metadata to make it smaller.
type Omission = fn(&mut StreamMetadata);

/// What a large answer leaves out, one step after the other until it fits. The first steps remove what few programs
/// need. Clients can connect, publish and read without any of it.
const OMISSIONS: [Omission; 6] = [
    |stream| each_partition(stream, |partition| partition.replicas.clear()),
    |stream| each_partition(stream, without_event_times),
    |stream| stream.creation_timestamp = 0,
    |stream| each_partition(stream, without_offsets),
    // The .NET client needs the empty times.
    |stream| each_partition(stream, without_empty_times),
    // One replica stays in the list: clients that read from any in-sync replica choose one at random, and crash on an
    // empty list.
    |stream| each_partition(stream, |partition| partition.isr.truncate(1)),
];

/// Whether the caller wants the complete answer, whatever its size and whichever brokers are listed.
pub(super) fn wants_everything(headers: &MetadataMap) -> bool {
    headers.get(METADATA).is_some_and(|value| value == METADATA_COMPLETE)
}

/// Adapts the answer about all streams to existing clients, which accept at most `bytes_max` bytes.
pub(super) fn adapt(answer: &mut FetchMetadataResponse, bytes_max: usize) {
    name_listed_brokers(answer);
    for omission in OMISSIONS {
        if answer.encoded_len() <= bytes_max {
            return;
        }
        answer.stream_metadata.iter_mut().for_each(omission);
    }
}

/// A warning if the answer about all streams is too large for clients that accept `bytes_max` bytes, or will be soon.
/// `None` if half as many streams again would still fit.
pub(super) fn size_warning(answer: &FetchMetadataResponse, bytes_max: usize) -> Option<String> {
    let is_worth_it = |bytes: &usize| *bytes > bytes_max / 3 * 2;
    // Most answers are far below the limit and need no exact calculation.
    is_worth_it(&answer.encoded_len()).then_some(())?;
    let bytes = Some(shortest_len(answer)).filter(is_worth_it)?;
    let streams = answer.stream_metadata.len();
    let partitions: usize = answer.stream_metadata.iter().map(|stream| stream.partitions.len()).sum();
    let percent = bytes.saturating_mul(100) / bytes_max;
    let consequence = if bytes > bytes_max {
        "so they cannot connect: delete streams, or move some to another cluster"
    } else {
        "and with more than 100% they cannot connect: use keys or partitions instead of more streams, or another cluster"
    };
    Some(format!(
        "the metadata of {streams} streams with {partitions} partitions takes {percent}% of what existing clients (Go, Java, \
         Python, .NET) accept when they connect, {consequence}"
    ))
}

/// The size of the answer about all streams after all omissions.
fn shortest_len(answer: &FetchMetadataResponse) -> usize {
    let shortened = |stream: &StreamMetadata| {
        let mut stream = stream.clone();
        OMISSIONS.iter().for_each(|omission| omission(&mut stream));
        stream
    };
    let framed = |bytes: usize| 1 + prost::length_delimiter_len(bytes) + bytes;
    answer.stream_metadata.iter().map(|stream| framed(shortened(stream).encoded_len())).sum()
}

/// Removes brokers that are not in the answer's list of brokers.
fn name_listed_brokers(answer: &mut FetchMetadataResponse) {
    let listed: Vec<&str> = answer.brokers.iter().map(|broker| broker.id.as_str()).collect();
    let partitions = answer.stream_metadata.iter_mut().flat_map(|stream| stream.partitions.values_mut());
    partitions.for_each(|partition| name_only(partition, &listed));
}

/// Removes every broker that is not in `listed` from a partition's metadata. `listed` starts with the broker that
/// answers.
pub(super) fn name_only(partition: &mut PartitionMetadata, listed: &[&str]) {
    if !listed.contains(&partition.leader.as_str()) {
        partition.leader.clear();
    }
    partition.replicas.retain(|id| listed.contains(&id.as_str()));
    let is_any_in_sync = !partition.isr.is_empty();
    partition.isr.retain(|id| listed.contains(&id.as_str()));
    if is_any_in_sync && partition.isr.is_empty() {
        // No listed broker is in sync. A client that reads from any in-sync replica would crash on an empty list. The
        // broker that is named instead refuses the read, and the client tries again.
        let refuses = partition.replicas.first().map(String::as_str).or(listed.first().copied());
        partition.isr.extend(refuses.map(ToOwned::to_owned));
    }
}

fn each_partition(stream: &mut StreamMetadata, change: impl FnMut(&mut PartitionMetadata)) {
    stream.partitions.values_mut().for_each(change);
}

fn without_event_times(partition: &mut PartitionMetadata) {
    let never = Some(PartitionEventTimestamps::default());
    partition.messages_received_timestamps = never;
    partition.pause_timestamps = never;
    partition.readonly_timestamps = never;
}

fn without_empty_times(partition: &mut PartitionMetadata) {
    partition.messages_received_timestamps = None;
    partition.pause_timestamps = None;
    partition.readonly_timestamps = None;
}

fn without_offsets(partition: &mut PartitionMetadata) {
    partition.high_watermark = 0;
    partition.newest_offset = 0;
    partition.last_stable_offset = 0;
}

#[cfg(test)]
mod tests;
