//! Measures the compaction of a log in the page cache, with a million keys in a gigabyte. It measures the speed
//! compared with a plain copy of the same bytes, the memory that a server needs for it, and the effect on
//! publishers.
//!
//! The speed is measured on the log alone, because a server pauses for as long as it compacts. The plain copy reads
//! the same files in large pieces, checksums and writes all of them, and syncs once. The publishers are those of
//! `publish`, and use another stream on the same disk.

use std::fs::File;
use std::hint::black_box;
use std::io::{Read as _, Write as _};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use liftbridge_client::{AckPolicy, Client, NewStream, Outgoing};
use liftbridge_commitlog::{
    BatchBuilder, CommitLog, CompactionOptions, DiskVolume, LogOptions, SyncPolicy, Volume as _,
};
use liftbridge_types::{LeaderEpoch, SettingOverrides, Timestamp};
use tokio::runtime::Runtime;

use crate::figures::{medians, to_f64};
use crate::partition_files::{log_bytes, log_files, partition};
use crate::process::ServerProcess;
use crate::publish::{connect, publish_during, publish_from_all};
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const STREAM: &str = "readings";
const VALUE: [u8; 256] = [7; 256];
const RECORDS_PER_BATCH: usize = 100;
const SEGMENTS: u64 = 8;
/// The number of records for each key.
const RECORDS_PER_KEY: u64 = 4;
/// The most rounds. In each one, a gigabyte is written, copied and compacted, and more rounds do not change the
/// result.
const ROUNDS_MAX: usize = 3;
const COPY_BYTES: usize = 1024 * 1024;
/// The shortest interval that a stream can have, so that compaction begins soon.
const CLEANER_INTERVAL: Duration = Duration::from_secs(1);
/// How often the benchmark checks whether a server has finished, and how long that may take.
const LOOK_EVERY: Duration = Duration::from_millis(20);
const COMPACTED_AFTER_MAX: Duration = Duration::from_secs(120);

/// Measures compaction.
///
/// # Errors
/// If the disk fails, or a server does not compact.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let [ours, copy] = medians(scale.rounds.min(ROUNDS_MAX), || compact_and_copy(scale.compacted_bytes))?;
    let Noticed { extra_mib, idle_p99_ms, p99_ms } = beside_publishers(scale)?;
    Ok(vec![
        Row::new("compaction: cached, 256 B, a quarter stays", ours, Unit::MebibytesPerSecond)
            .beside(copy)
            .bound(Bound::AtLeast(0.3)),
        Row::new("compaction: a server's memory for it", extra_mib, Unit::Mebibytes).bound(Bound::AtMost(128.0)),
        Row::new("compaction: 64 wait for ALL meanwhile, p99", p99_ms, Unit::Milliseconds)
            .beside(idle_p99_ms)
            .bound(Bound::AtMost(2.0)),
    ])
}

/// The speeds of the compaction and of the plain copy, for a new log.
fn compact_and_copy(bytes: u64) -> Result<[f64; 2], Failure> {
    let directory = directory::scratch()?;
    let path = directory.path().join("log");
    let mut log = fill(&path, bytes)?;
    let speed = |begun: Instant| to_f64(bytes) / (1024.0 * 1024.0) / begun.elapsed().as_secs_f64();
    let begun = Instant::now();
    copy(&path, &directory.path().join("copy"))?;
    let copied = speed(begun);
    std::fs::remove_file(directory.path().join("copy"))?;

    let begun = Instant::now();
    let mut compaction = log.begin_compaction(Timestamp::MAX, log.log_end()).ok_or("there is nothing to compact")?;
    loop {
        compaction.run(|_| ControlFlow::Continue(()))?;
        if !log.take_compacted(&mut compaction)? {
            break;
        }
    }
    Ok([speed(begun), copied])
}

/// Appends `bytes` bytes to the log in a directory. All keys occur equally often.
fn fill(path: &Path, bytes: u64) -> Result<CommitLog, Failure> {
    let options = LogOptions {
        sync: SyncPolicy::Never,
        segment_bytes_max: bytes / SEGMENTS,
        compaction: Some(CompactionOptions::default()),
        ..LogOptions::default()
    };
    let (mut log, _) = CommitLog::open(DiskVolume::new(path).directory(""), options)?;
    let epoch = log.leader_epochs().last().map_or(LeaderEpoch::new(1), |(epoch, _)| *epoch);
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let now = Timestamp::from_nanos(i64::try_from(now.as_nanos())?);
    let key_count = bytes / VALUE.len() as u64 / RECORDS_PER_KEY;
    let (mut builder, mut number) = (BatchBuilder::new(), 0_u64);
    while log.size_bytes() < bytes {
        for _ in 0..RECORDS_PER_BATCH {
            number += 1;
            builder.push(Some(&(number % key_count).to_le_bytes()), &VALUE, &[])?;
        }
        log.append(&mut builder, epoch, now)?;
    }
    log.sync()?;
    Ok(log)
}

fn copy(log: &Path, target: &Path) -> Result<(), Failure> {
    let (mut target, mut buffer) = (File::create(target)?, vec![0; COPY_BYTES]);
    for path in log_files(log) {
        let mut source = File::open(path)?;
        loop {
            let count = source.read(&mut buffer)?;
            if count == 0 {
                break;
            }
            black_box(crc_fast::crc32_iscsi(&buffer[..count]));
            target.write_all(&buffer[..count])?;
        }
    }
    Ok(target.sync_data()?)
}

/// The effects of a compacting server on other work.
struct Noticed {
    extra_mib: f64,
    idle_p99_ms: f64,
    p99_ms: f64,
}

fn beside_publishers(scale: &Scale) -> Result<Noticed, Failure> {
    let (directory, runtime) = (directory::scratch()?, Runtime::new()?);
    let server = ServerProcess::liftbridged(directory.path())?;
    runtime.block_on(begin_stream(&server))?;
    server.terminate()?;
    // Writes the log directly, because publishing as much to a server would take minutes.
    let log = partition(directory.path(), STREAM)?;
    let mut filled = fill(&log, scale.compacted_bytes)?;
    filled.park(filled.log_end())?;
    drop(filled);

    let server = ServerProcess::liftbridged(directory.path())?;
    let publishers = runtime.block_on(connect(&server))?;
    let idle = runtime.block_on(publish_from_all(&publishers, scale.publish_time))?;
    let resident_kib = server.resident_kib()?;
    server.forget_peak()?;
    let meanwhile = runtime.block_on(async {
        let changes = SettingOverrides {
            compact_enabled: Some(true),
            cleaner_interval: Some(CLEANER_INTERVAL),
            ..SettingOverrides::default()
        };
        let first = publishers.first().ok_or("there are publishers")?;
        first.alter_stream(STREAM, changes, &[]).await?;
        tokio::time::sleep(CLEANER_INTERVAL).await;
        publish_during(&publishers, compacted(&log, scale.compacted_bytes)).await
    })?;
    let extra_kib = server.peak_resident_kib()?.saturating_sub(resident_kib);
    Ok(Noticed { extra_mib: to_f64(extra_kib) / 1024.0, idle_p99_ms: idle.p99_ms, p99_ms: meanwhile.p99_ms })
}

async fn begin_stream(server: &ServerProcess) -> Result<(), Failure> {
    let client = Client::builder([server.address().to_string()]).connect().await?;
    client.create_stream(NewStream::new(STREAM)).await?;
    client.publish(STREAM, Outgoing::new("the first").ack(AckPolicy::All)).await?;
    client.close().await;
    Ok(())
}

/// Returns when the log is hardly larger than the messages that remain.
async fn compacted(log: &Path, bytes: u64) -> Result<(), Failure> {
    let begun = Instant::now();
    while log_bytes(log) > bytes / RECORDS_PER_KEY + bytes / SEGMENTS {
        if begun.elapsed() > COMPACTED_AFTER_MAX {
            return Err("the server does not compact".into());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}
