//! Measures the cost of compression and encryption: appends and reads the same sensor readings plain, compressed and
//! encrypted.

use std::hint::black_box;
use std::sync::Arc;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use liftbridge_commitlog::{
    BatchBuilder, CommitLog, KeyRing, LogKeys, LogOptions, MasterKey, MemoryVolume, Volume as _,
};
use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

const READINGS: &str = include_str!("../../../tests/data/nyc-weather-sample.csv");
/// The number of readings in a batch of a busy partition.
const BATCH_MESSAGES: usize = 200;
const KINDS: [(&str, &str, bool); 6] = [
    ("plain", "none", false),
    ("lz4", "lz4", false),
    ("zstd:1", "zstd:1", false),
    ("gzip:1", "gzip:1", false),
    ("encrypted", "none", true),
    ("zstd:1, encrypted", "zstd:1", true),
];

fn open(compression: &str, encryption: bool) -> CommitLog {
    let compression = compression.parse().expect("it is one");
    let options = LogOptions { compression, encryption, tail_bytes_max: 0, ..LogOptions::default() };
    let key = MasterKey::new("bench", &[7; 32]).expect("32 bytes are a key");
    let keys = LogKeys { ring: KeyRing::new(vec![key]).expect("there is one"), place: Arc::from("bench") };
    let opened = CommitLog::open_with_keys(MemoryVolume::new().directory("log"), options, Some(keys));
    opened.expect("an empty log opens").0
}

/// Appends every reading once, in batches.
fn append(log: &mut CommitLog, builder: &mut BatchBuilder, readings: &[&str]) {
    for batch in readings.chunks(BATCH_MESSAGES) {
        for reading in batch {
            builder.push(None, reading.as_bytes(), &[]).expect("readings are small");
        }
        log.append(builder, LeaderEpoch::new(1), Timestamp::EPOCH).expect("memory takes everything");
    }
}

fn stored(criterion: &mut Criterion) {
    let readings: Vec<&str> = READINGS.lines().skip(1).collect();
    let mut group = criterion.benchmark_group("stored");
    group.throughput(Throughput::Elements(readings.len() as u64));
    for (name, compression, encryption) in KINDS {
        let mut builder = BatchBuilder::new();
        let mut log = open(compression, encryption);
        append(&mut log, &mut builder, &readings);
        eprintln!("{name}: {} bytes of log for {} of readings", log.size_bytes(), READINGS.len());
        group.bench_function(BenchmarkId::new("read", name), |bencher| {
            bencher.iter(|| {
                let mut reader = log.view().reader(Offset::ZERO);
                loop {
                    let batches = reader.read(Offset::MAX, 256 * 1024).expect("it can be read");
                    if batches.is_empty() {
                        return;
                    }
                    let records = batches.iter().flat_map(|batch| batch.records());
                    black_box(records.filter(Result::is_ok).count());
                }
            });
        });
        group.bench_function(BenchmarkId::new("append", name), |bencher| {
            // Each iteration needs a new log. Otherwise the log would grow until the memory is full.
            bencher.iter(|| append(&mut open(compression, encryption), &mut builder, &readings));
        });
    }
    group.finish();
}

criterion_group!(benches, stored);
criterion_main!(benches);
