//! Measures how fast a follower fetches a gigabyte that it missed from its leader. The reference is a plain copy of
//! the same bytes.
//!
//! Three servers keep a stream. One of them is killed, and restarts when its leader has a gigabyte more of 1 KiB
//! messages, all of it in the page cache. The time counts from the first new bytes in the follower's log until the
//! follower is in sync again.
//!
//! The plain copy reads the bytes from the leader's log files in pieces as large as an append. It sends them in one
//! call of the same transport to another process, which writes them to a file. That process syncs as often as a
//! follower has to, so that at most the leader's window is unsynced. It checks nothing and sends no answers.
//!
//! On a virtual machine, the first use of a page costs more than all of this, because the host has to provide it. So
//! before each side begins, the benchmark writes and releases as many pages as that side will need. Both sides then
//! have the same conditions.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream;
use liftbridge_client::{AckPolicy, Client, Outgoing, PartitionId};
use liftbridge_proto::v1;
use liftbridge_proto::v1::link_message::Message;
use liftbridge_proto::v1::peer_client::PeerClient;
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

use super::{create, in_sync, number_of, start_cluster};
use crate::figures::{medians, to_f64};
use crate::file_receiver::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::partition_files::{log_bytes, log_files, partition};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

/// The most rounds. Each one writes two gigabytes to three data directories on the same disk, and more rounds do not
/// change the result.
const ROUNDS_MAX: usize = 3;
const REPLICAS: u32 = 3;
const VALUE: Bytes = Bytes::from_static(&[7; 1024]);
/// The publishers that fill the log. Each one has as many unacknowledged messages as its client allows.
const PUBLISHERS: u64 = 4;
/// The largest append to a follower, and the size of a piece of the plain copy.
const CHUNK_BYTES: usize = 1024 * 1024;
/// How often the benchmark checks whether the follower has begun.
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// How long a follower may take to begin.
const BEGIN_TIME_MAX: Duration = Duration::from_secs(60);

/// Measures the follower and the plain copy.
///
/// # Errors
/// If the servers do not form a cluster or lose a message, or if the disk fails.
pub(super) fn measure(scale: &Scale) -> Result<Row, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let mut cluster = start_cluster(directory.path())?;
    let mut round = 0;
    let [ours, copy] = medians(scale.rounds.min(ROUNDS_MAX), || {
        round += 1;
        let caught_up = catch_up(&runtime, &mut cluster, directory.path(), round, scale.catch_up_bytes)?;
        let bytes = log_bytes(&caught_up.leader_log);
        warm_up(directory.path(), bytes)?;
        let copied = runtime.block_on(copy_bare(&caught_up.leader_log, &directory.path().join("copy")))?;
        let rates = [caught_up.time, copied].map(|time| to_f64(bytes) / (1024.0 * 1024.0) / time.as_secs_f64());
        eprintln!("  round {round}: {:.0} MiB/s caught up, {:.0} MiB/s copied", rates[0], rates[1]);
        runtime.block_on(caught_up.client.delete_stream(&caught_up.stream))?;
        Ok(rates)
    })?;
    Ok(Row::new("cluster: a follower catches up, cached", ours, Unit::MebibytesPerSecond)
        .beside(copy)
        .bound(Bound::AtLeast(0.5)))
}

/// A follower that is in sync again.
struct CaughtUp {
    time: Duration,
    leader_log: PathBuf,
    stream: String,
    client: Client,
}

/// Fills a new stream while one of its followers is stopped, restarts the follower and waits until it is in sync.
fn catch_up(
    runtime: &Runtime,
    cluster: &mut Vec<ServerProcess>,
    directory: &Path,
    round: usize,
    bytes: u64,
) -> Result<CaughtUp, Failure> {
    let stream = format!("missed-{round}");
    let connect = |cluster: &[ServerProcess]| {
        let addresses: Vec<String> = cluster.iter().map(|server| server.address().to_string()).collect();
        runtime.block_on(Client::builder(addresses).without_batches().connect())
    };
    let client = connect(cluster)?;
    runtime.block_on(create(&client, &stream, 1, REPLICAS))?;
    let metadata = runtime.block_on(client.fetch_metadata(&[&stream]))?;
    let leader = metadata.streams.iter().flat_map(|stream| &stream.partitions).find_map(|led| led.leader.clone());
    let leader = number_of(&leader.ok_or("the partition has no leader")?, &metadata, cluster)?;
    // The first server may be the controller, so another one is stopped if possible.
    let follower = (0..cluster.len()).rev().find(|number| *number != leader).ok_or("there is no follower")?;
    let data = |number: usize| directory.join(format!("member-{number}"));
    let peer_address = cluster[follower].peer_address()?;
    cluster.remove(follower).kill()?;
    runtime.block_on(in_sync(&client, &stream, 2))?;
    runtime.block_on(fill(cluster, &stream, bytes))?;

    let leader_log = partition(&data(leader), &stream)?;
    // A server creates the directory of a log only when it stores something there.
    let follower_log = data(follower).join(leader_log.strip_prefix(data(leader))?);
    warm_up(directory, log_bytes(&leader_log))?;
    cluster.insert(follower, ServerProcess::member_again(&data(follower), peer_address)?);
    let waiting = Instant::now();
    while log_bytes(&follower_log) == 0 {
        if waiting.elapsed() > BEGIN_TIME_MAX {
            return Err("the follower did not begin to follow".into());
        }
        std::thread::sleep(LOOK_EVERY);
    }
    let begun = Instant::now();
    runtime.block_on(in_sync(&client, &stream, 3))?;
    let time = begun.elapsed();
    if log_bytes(&follower_log) != log_bytes(&leader_log) {
        return Err("the follower's log is not as long as the leader's".into());
    }
    Ok(CaughtUp { time, leader_log, stream, client: connect(cluster)? })
}

/// Publishes messages with `bytes` bytes of values in total.
pub(crate) async fn fill(cluster: &[ServerProcess], stream: &str, bytes: u64) -> Result<(), Failure> {
    let count = bytes / VALUE.len() as u64 / PUBLISHERS;
    let publishing = (0..PUBLISHERS).map(|_| async {
        // Stamps would divide the log into smaller batches, one for each producer in turn.
        let client = Client::builder(cluster.iter().map(|server| server.address().to_string()))
            .without_batches()
            .without_idempotence()
            .connect()
            .await?;
        let producer = client.producer();
        let mut answers = stream::FuturesUnordered::new();
        for _ in 0..count {
            let message = Outgoing::new(VALUE).partition(PartitionId::new(0).expect("0 is one")).ack(AckPolicy::All);
            answers.push(producer.publish(stream, message).await?);
            while answers.len() > 4096 && answers.next().await.transpose()?.is_some() {}
        }
        while answers.next().await.transpose()?.is_some() {}
        Ok::<_, Failure>(())
    });
    try_join_all(publishing).await?;
    Ok(())
}

/// Makes the operating system provide as many pages as will be needed.
fn warm_up(directory: &Path, bytes: u64) -> Result<(), Failure> {
    let path = directory.join("warm");
    let mut file = File::create(&path)?;
    let zeros = vec![0; CHUNK_BYTES];
    for _ in 0..=bytes / CHUNK_BYTES as u64 {
        file.write_all(&zeros)?;
    }
    Ok(fs::remove_file(path)?)
}

/// Sends the log files of a partition to a process that writes them to a file. Returns the time until it has written
/// everything.
async fn copy_bare(partition: &Path, target: &Path) -> Result<Duration, Failure> {
    let receiver = ServerProcess::file_receiver(target)?;
    let endpoint = Endpoint::new(format!("http://{}", receiver.address()))?.tcp_nodelay(true);
    let endpoint = endpoint.initial_stream_window_size(STREAM_WINDOW_BYTES);
    let channel = endpoint.initial_connection_window_size(CONNECTION_WINDOW_BYTES).connect().await?;
    let begun = Instant::now();
    let files = log_files(partition).into_iter().map(File::open).collect::<Result<Vec<_>, _>>()?;
    let chunks = files.into_iter().flat_map(|mut file| std::iter::from_fn(move || read_chunk(&mut file)));
    let messages = chunks.map(|bytes| v1::LinkMessage { message: Some(Message::Raft(bytes)) });
    let mut ends = PeerClient::new(channel).link(stream::iter(messages)).await?.into_inner();
    ends.message().await?.ok_or("the receiver ended early")?;
    let time = begun.elapsed();
    if fs::metadata(target)?.len() != log_bytes(partition) {
        return Err("the copy is not as long as the log".into());
    }
    fs::remove_file(target)?;
    Ok(time)
}

/// The next piece of a file. `None` at the end of the file. If a piece cannot be read, the copy is too short, which
/// is noticed later.
fn read_chunk(file: &mut File) -> Option<Bytes> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    let read = file.take(CHUNK_BYTES as u64).read_to_end(&mut chunk).ok()?;
    (read > 0).then(|| chunk.into())
}
