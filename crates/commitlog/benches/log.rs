//! Compares the cost of the log with the minimum: a loop that checksums the same bytes and passes them to the file
//! system.
//!
//! Compare only results of the same run: `append/log` with `append/bare`, `read/*` with `read/bare`, `verify/log`
//! with `verify/bare`, `scrub/log` with `scrub/bare`, `compact/log` with `compact/bare`. The append benches do not
//! sync, because the cost of a sync depends on the device. Benches of the whole server measure how often a sync is
//! needed.

#![expect(clippy::disallowed_methods, reason = "a bench measures real time")]

use std::fs::File;
use std::hint::black_box;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
use liftbridge_commitlog::{
    BatchBuilder, CommitLog, CompactionOptions, DiskVolume, HEADER_BYTES, LogOptions, LogView, Scrubbed, SyncPolicy,
    Volume,
};
use liftbridge_types::{LeaderEpoch, Offset, Timestamp};
use tempfile::TempDir;

const VALUE_BYTES: usize = 256;
const RECORDS_PER_BATCH: usize = 1_000;
/// A file is started again after this many bytes. Otherwise both sides would measure a full page cache.
const FILE_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// Size of the log for reading. It fits into the page cache.
const READ_LOG_BYTES: u64 = 64 * 1024 * 1024;
const READ_BYTES_MAX: usize = 1024 * 1024;
/// Default size of the log for compaction, in MiB. An environment variable can change it. With 1024 MiB, the log has
/// a million keys.
const COMPACTED_LOG_MIB: u64 = 32;
const COMPACTED_LOG_MIB_VARIABLE: &str = "COMPACTED_LOG_MIB";
const RECORDS_PER_COMPACTED_BATCH: usize = 100;

/// A log in its own directory.
struct Scratch {
    log: CommitLog,
    _directory: TempDir,
}

impl Scratch {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let options = LogOptions { sync: SyncPolicy::Never, ..LogOptions::default() };
        let storage = DiskVolume::new(directory.path()).directory("log");
        let (log, _) = CommitLog::open(storage, options).expect("an empty log opens");
        Self { log, _directory: directory }
    }

    fn append(&mut self, builder: &mut BatchBuilder, record_count: usize, value: &[u8]) {
        for _ in 0..record_count {
            builder.push(None, value, &[]).expect("a small record fits");
        }
        let now = Timestamp::from_nanos(1_700_000_000_000_000_000);
        self.log.append(builder, LeaderEpoch::new(1), now).expect("the temporary directory is writable");
    }

    /// Creates a log of about `bytes` bytes.
    fn filled(bytes: u64) -> Self {
        let (mut scratch, mut builder) = (Self::new(), BatchBuilder::new());
        while scratch.log.size_bytes() < bytes {
            scratch.append(&mut builder, RECORDS_PER_BATCH, &[7; VALUE_BYTES]);
        }
        scratch
    }

    fn view(&self) -> LogView {
        self.log.view()
    }
}

/// The size of a batch with `record_count` records, in bytes.
fn batch_bytes(record_count: usize) -> usize {
    let mut builder = BatchBuilder::new();
    for _ in 0..record_count {
        builder.push(None, &[7; VALUE_BYTES], &[]).expect("a small record fits");
    }
    builder.bytes()
}

fn append_to_log(iterations: u64, record_count: usize) -> Duration {
    let value = black_box([7; VALUE_BYTES]);
    let mut builder = BatchBuilder::new();
    let mut elapsed = Duration::ZERO;
    let mut scratch = Scratch::new();
    for _ in 0..iterations {
        if scratch.log.size_bytes() > FILE_BYTES_MAX {
            scratch = Scratch::new();
        }
        let start = Instant::now();
        scratch.append(&mut builder, record_count, &value);
        elapsed += start.elapsed();
    }
    elapsed
}

fn append_bare(iterations: u64, bytes: usize) -> Duration {
    let buffer = black_box(vec![7; bytes]);
    let mut elapsed = Duration::ZERO;
    let (mut file, mut position) = (tempfile::tempfile().expect("the temporary directory is writable"), 0);
    for _ in 0..iterations {
        if position > FILE_BYTES_MAX {
            (file, position) = (tempfile::tempfile().expect("the temporary directory is writable"), 0);
        }
        let start = Instant::now();
        black_box(crc_fast::crc32_iscsi(&buffer));
        file.write_all_at(&buffer, position).expect("the temporary directory is writable");
        elapsed += start.elapsed();
        position += buffer.len() as u64;
    }
    elapsed
}

fn append(criterion: &mut Criterion) {
    for (name, record_count) in [("append", RECORDS_PER_BATCH), ("append_4k", 4096 / VALUE_BYTES)] {
        let bytes = batch_bytes(record_count);
        let mut group = criterion.benchmark_group(name);
        group.throughput(Throughput::Bytes(bytes as u64));
        group.bench_function("bare", |bencher| bencher.iter_custom(|iterations| append_bare(iterations, bytes)));
        group
            .bench_function("log", |bencher| bencher.iter_custom(|iterations| append_to_log(iterations, record_count)));
        group.finish();
    }
}

/// Checksums a whole file, in reads of the same size as the log uses.
fn read_bare(read_at: impl Fn(&mut [u8], u64) -> std::io::Result<usize>, bytes: u64, buffer: &mut [u8]) {
    let mut position = 0;
    while position < bytes {
        let count = read_at(buffer, position).expect("the file is readable");
        black_box(crc_fast::crc32_iscsi(&buffer[..count]));
        position += count as u64;
    }
}

/// Reads a whole log and returns the number of records.
fn read_log(view: &LogView, decode: bool) -> usize {
    let (mut reader, end) = (view.reader(view.log_start()), view.log_end());
    let mut count = 0;
    loop {
        let batches = reader.read(end, READ_BYTES_MAX).expect("the log is sound");
        if batches.is_empty() {
            return count;
        }
        for batch in &batches {
            count += if decode {
                batch.records().filter(Result::is_ok).count()
            } else {
                batch.header().record_count as usize
            };
        }
    }
}

fn read(criterion: &mut Criterion) {
    let scratch = Scratch::filled(READ_LOG_BYTES);
    let (view, bytes) = (scratch.view(), scratch.log.size_bytes());
    let file = tempfile::tempfile().expect("the temporary directory is writable");
    file.write_all_at(&vec![7; usize::try_from(bytes).expect("it fits memory")], 0).expect("the file is writable");
    let mut buffer = vec![0; READ_BYTES_MAX];

    let mut group = criterion.benchmark_group("read");
    group.throughput(Throughput::Bytes(bytes));
    group.bench_function("bare", |bencher| {
        bencher.iter(|| read_bare(|buffer, position| file.read_at(buffer, position), bytes, &mut buffer))
    });
    group.bench_function("log_batches", |bencher| bencher.iter(|| read_log(&view, false)));
    group.bench_function("log_records", |bencher| bencher.iter(|| read_log(&view, true)));
    group.finish();
}

/// Verifies every checksum of a log that no process has open, through the cache, like `liftbridge-admin log verify`.
fn verify(criterion: &mut Criterion) {
    let scratch = Scratch::filled(READ_LOG_BYTES);
    let bytes = scratch.log.size_bytes();
    let storage = DiskVolume::new(scratch._directory.path()).directory("log");
    let [log_file] = &log_files(&*storage).expect("it can be listed")[..] else { panic!("the log is one file") };
    let file = File::open(scratch._directory.path().join("log").join(&log_file.name)).expect("it is there");
    let mut buffer = vec![0; READ_BYTES_MAX];

    let mut group = criterion.benchmark_group("verify");
    group.throughput(Throughput::Bytes(bytes));
    group.bench_function("bare", |bencher| {
        bencher.iter(|| read_bare(|buffer, position| file.read_at(buffer, position), bytes, &mut buffer))
    });
    group.bench_function("log", |bencher| {
        bencher.iter(|| {
            let mut count = 0;
            scan_file(&*storage, log_file, |item| {
                count += u64::from(matches!(item, ScanItem::Batch { .. }));
                true
            })
            .expect("the file is readable");
            count
        });
    });
    group.finish();
}

/// Verifies every checksum past the cache, as a server does in the background.
fn scrub(criterion: &mut Criterion) {
    let mut scratch = Scratch::filled(READ_LOG_BYTES);
    scratch.log.sync().expect("the temporary directory is writable");
    let (view, bytes) = (scratch.view(), scratch.log.size_bytes());
    let storage = DiskVolume::new(scratch._directory.path()).directory("log");
    // With aligned memory, each read of this file is one system call that bypasses the cache.
    let file = storage.open_medium(&format!("{:020}.log", 0)).expect("the file is readable");
    let mut memory = vec![0; READ_BYTES_MAX + 4096];
    let begin = memory.as_ptr().align_offset(4096);
    let buffer = &mut memory[begin..begin + READ_BYTES_MAX];

    let mut group = criterion.benchmark_group("scrub");
    group.throughput(Throughput::Bytes(bytes));
    group.bench_function("bare", |bencher| {
        bencher.iter(|| read_bare(|buffer, position| file.read_at(buffer, position), bytes, buffer))
    });
    group.bench_function("log", |bencher| {
        bencher.iter(|| {
            view.scrub(view.log_end(), |scrubbed| {
                assert!(!matches!(scrubbed, Scrubbed::Damaged { .. }));
                ControlFlow::Continue(())
            })
        });
    });
    group.finish();
}

fn encode(criterion: &mut Criterion) {
    let mut builder = BatchBuilder::new();
    let value = black_box([7; VALUE_BYTES]);
    let mut group = criterion.benchmark_group("encode");
    group.throughput(Throughput::Bytes((batch_bytes(RECORDS_PER_BATCH) - HEADER_BYTES) as u64));
    group.bench_function("push", |bencher| {
        bencher.iter(|| {
            builder.clear();
            for _ in 0..RECORDS_PER_BATCH {
                builder.push(None, &value, &[]).expect("a small record fits");
            }
            builder.bytes()
        });
    });
    group.finish();
}

fn look_up_times(criterion: &mut Criterion) {
    let scratch = Scratch::filled(READ_LOG_BYTES);
    let (view, end) = (scratch.view(), scratch.view().log_end());
    let first = 1_700_000_000_000_000_000;
    let span = i64::try_from(end.since(Offset::ZERO)).expect("a short log");
    let mut nanos = 0;
    criterion.bench_function("time_lookup", |bencher| {
        bencher.iter(|| {
            nanos = (nanos + 7_919) % span;
            view.first_at_or_after(Timestamp::from_nanos(first + nanos), end).expect("the log is sound")
        });
    });
}

fn compacted_log_bytes() -> u64 {
    let given = std::env::var(COMPACTED_LOG_MIB_VARIABLE).ok();
    given.map_or(COMPACTED_LOG_MIB, |text| text.parse().expect("a number of MiB")) * 1024 * 1024
}

/// A log in which every fourth record is the newest of its key.
fn keyed() -> Scratch {
    let mut scratch = Scratch::new();
    let compaction = Some(CompactionOptions::default());
    let options = LogOptions {
        sync: SyncPolicy::Never,
        segment_bytes_max: compacted_log_bytes() / 8,
        compaction,
        ..LogOptions::default()
    };
    scratch.log.set_options(options);
    let key_count = compacted_log_bytes() / VALUE_BYTES as u64 / 4;
    let (mut builder, mut number) = (BatchBuilder::new(), 0_u64);
    while scratch.log.size_bytes() < compacted_log_bytes() {
        for _ in 0..RECORDS_PER_COMPACTED_BATCH {
            number += 1;
            let key = (number % key_count).to_le_bytes();
            builder.push(Some(&key), &[7; VALUE_BYTES], &[]).expect("a small record fits");
        }
        let now = Timestamp::from_nanos(1_700_000_000_000_000_000);
        scratch.log.append(&mut builder, LeaderEpoch::new(1), now).expect("the temporary directory is writable");
    }
    scratch.log.sync().expect("the temporary directory is writable");
    scratch
}

fn compact_log(iterations: u64) -> Duration {
    let mut elapsed = Duration::ZERO;
    for _ in 0..iterations {
        let Scratch { mut log, _directory } = keyed();
        let (now, end) = (Timestamp::MAX, log.log_end());
        let start = Instant::now();
        let mut compaction = log.begin_compaction(now, end).expect("all of it is new");
        loop {
            compaction.run(|_| ControlFlow::Continue(())).expect("the temporary directory is writable");
            if !log.take_compacted(&mut compaction).expect("the temporary directory is writable") {
                break;
            }
        }
        elapsed += start.elapsed();
        assert!(compaction.totals().records > 0);
    }
    elapsed
}

/// Reads, checksums and writes the same number of bytes as the log, and syncs at the end.
fn compact_bare(iterations: u64) -> Duration {
    let mut elapsed = Duration::ZERO;
    let mut buffer = vec![7; READ_BYTES_MAX];
    for _ in 0..iterations {
        let (source, target) = (tempfile::tempfile(), tempfile::tempfile());
        let (source, target) = (source.expect("it is writable"), target.expect("it is writable"));
        for position in (0..compacted_log_bytes()).step_by(READ_BYTES_MAX) {
            source.write_all_at(&buffer, position).expect("the temporary directory is writable");
        }
        let start = Instant::now();
        for position in (0..compacted_log_bytes()).step_by(READ_BYTES_MAX) {
            source.read_exact_at(&mut buffer, position).expect("the file is readable");
            black_box(crc_fast::crc32_iscsi(&buffer));
            target.write_all_at(&buffer, position).expect("the temporary directory is writable");
        }
        target.sync_data().expect("the temporary directory is writable");
        elapsed += start.elapsed();
    }
    elapsed
}

fn compact(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("compact");
    group.throughput(Throughput::Bytes(compacted_log_bytes())).sample_size(10);
    group.bench_function("bare", |bencher| bencher.iter_custom(compact_bare));
    group.bench_function("log", |bencher| bencher.iter_custom(compact_log));
    group.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default().sample_size(30).measurement_time(Duration::from_secs(4)).warm_up_time(Duration::from_secs(1));
    targets = append, read, verify, scrub, encode, look_up_times, compact
}
criterion_main!(benches);
