//! Measures NATS clients of the embedded endpoint. It compares them with clients of nats-server, and with streams
//! that store what the clients publish.
//!
//! The client is the same in all cases and does very little: it sends messages that are already encoded, and counts
//! the bytes that arrive. So the ratio compares the servers.

pub(crate) mod client;

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use liftbridge_client::{Client, NewStream};
use liftbridge_types::PartitionId;
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};
use client::{PAYLOAD, Publisher, Subscriber};

/// A subject with a subscriber.
const HEARD: &str = "bench.heard";
/// A subject with a stream.
const STORED: &str = "bench.stored";
/// The number of payloads in one write when the reference is a file. Together they are one mebibyte.
const PAYLOADS_PER_WRITE: usize = 8192;
/// How long a stream may take to store its first messages. After that it counts as storing none.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Measures publish-subscribe and storing.
///
/// # Errors
/// If a server does not start, or disconnects a client.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let server = ServerProcess::with_nats(directory.path())?;
    let reference = ServerProcess::nats_server()?;
    let runtime = Runtime::new()?;
    let client = runtime.block_on(Client::builder([server.address().to_string()]).connect())?;
    runtime.block_on(client.create_stream(NewStream::new("stored").subject(STORED)))?;
    let ours = server.nats_address()?;
    // A first round shows whether the stream stores the messages at all.
    let is_stored = runtime.block_on(store(&client, ours, 1))?.is_some();

    let measured = medians(scale.rounds, || {
        let heard = deliver(ours, scale.nats_messages)?;
        let reference = match &reference {
            Some(reference) => deliver(reference.address(), scale.nats_messages)?,
            None => f64::NAN,
        };
        let stored = match is_stored {
            true => runtime.block_on(store(&client, ours, scale.nats_messages))?.ok_or("a stream stopped storing")?,
            false => f64::NAN,
        };
        Ok([heard, reference, stored, write(directory.path(), scale.nats_messages)?])
    })?;

    let [heard, reference_heard, stored, written] = measured;
    let beside_nats_server = "nats: publish-subscribe, 128 B, beside nats-server";
    let into_stream = "nats: into a synced stream, 128 B, beside a plain subscriber";
    // A server that stores every byte cannot be faster than the disk.
    let beside_disk = "nats: the same, beside a file with nothing but the payloads";
    Ok(vec![
        match reference {
            Some(_) => Row::new(beside_nats_server, heard, Unit::MessagesPerSecond)
                .beside(reference_heard)
                .bound(Bound::AtLeast(0.5)),
            None => Row::left_out(beside_nats_server, "nats-server is not installed"),
        },
        match is_stored {
            true => Row::new(into_stream, stored, Unit::MessagesPerSecond).beside(heard).bound(Bound::AtLeast(0.6)),
            false => Row::left_out(into_stream, "what NATS clients publish gets into no stream"),
        },
        Row::new(beside_disk, stored, Unit::MessagesPerSecond).beside(written),
    ])
}

/// The number of payloads per second that the disk accepts in one file, with a sync at the end.
fn write(directory: &Path, messages: u64) -> Result<f64, Failure> {
    let path = directory.join("payloads");
    let mut file = File::create(&path)?;
    let piece = PAYLOAD.repeat(PAYLOADS_PER_WRITE);
    let start = Instant::now();
    for _ in 0..messages.div_ceil(PAYLOADS_PER_WRITE as u64) {
        file.write_all(&piece)?;
    }
    file.sync_data()?;
    let rate = per_second(messages, start.elapsed());
    std::fs::remove_file(path)?;
    Ok(rate)
}

/// Messages per second from one publisher to one subscriber.
fn deliver(address: SocketAddr, messages: u64) -> Result<f64, Failure> {
    let mut subscriber = Subscriber::connect(address, HEARD)?;
    let mut publisher = Publisher::connect(address, HEARD)?;
    let start = Instant::now();
    let publishing = thread::spawn(move || publisher.publish(messages));
    subscriber.take(messages)?;
    let rate = per_second(messages, start.elapsed());
    publishing.join().map_err(|_| "the publisher panicked")??;
    Ok(rate)
}

/// Messages per second from one publisher into a stream, until they are committed. `None` if the stream stores none
/// of them.
async fn store(client: &Client, address: SocketAddr, messages: u64) -> Result<Option<f64>, Failure> {
    let partition = PartitionId::new(0).ok_or("there is a partition 0")?;
    let end =
        async || Ok::<_, Failure>(client.fetch_partition_metadata("stored", partition).await?.high_watermark.get());
    let (before, mut publisher) = (end().await?, Publisher::connect(address, STORED)?);
    let start = Instant::now();
    let publishing = thread::spawn(move || publisher.publish(messages));
    loop {
        let stored = end().await? - before;
        if stored >= messages {
            break;
        }
        if stored == 0 && start.elapsed() > TIMEOUT {
            return Ok(None);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let rate = per_second(messages, start.elapsed());
    publishing.join().map_err(|_| "the publisher panicked")??;
    Ok(Some(rate))
}
