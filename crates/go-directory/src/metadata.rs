//! The streams as one Go server knew them: its newest snapshot, and the commands after it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use liftbridge_types::SettingOverrides;
use prost::Message;

use crate::raft_log;

/// The files are read whole.
const FILE_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Default)]
pub(crate) struct Metadata {
    /// The index of the last command.
    pub(crate) index: u64,
    pub(crate) streams: BTreeMap<String, Stream>,
}

impl Metadata {
    /// A missing or damaged file is left out. The import then says which streams lack their settings.
    pub(crate) fn read(data_directory: &Path) -> Self {
        let raft = data_directory.join("raft");
        let snapshots = fs::read_dir(raft.join("snapshots")).into_iter().flatten().flatten();
        let mut metadata =
            snapshots.filter_map(|it| snapshot(&it.path())).max_by_key(|it| it.index).unwrap_or_default();
        let file = read_whole(&raft.join("raft.db")).unwrap_or_default();
        for (index, bytes) in raft_log::commands(&file).unwrap_or_default() {
            if let Some(command) = Command::decode(bytes).ok().filter(|_| index > metadata.index) {
                metadata.index = index;
                metadata.apply(command);
            }
        }
        metadata
    }

    fn apply(&mut self, Command { create, delete }: Command) {
        if let Some(stream) = create.and_then(|create| create.stream) {
            self.streams.entry(stream.name.clone()).or_insert(stream);
        }
        if let Some(delete) = delete {
            self.streams.remove(&delete.stream);
        }
    }
}

/// The folder's name is `term-index-time`.
fn snapshot(folder: &Path) -> Option<Metadata> {
    let index = folder.file_name()?.to_str().filter(|name| !name.contains('.'))?.split('-').nth(1)?.parse().ok()?;
    let streams = Snapshot::decode(read_whole(&folder.join("state.bin"))?.get(4..)?).ok()?.streams;
    Some(Metadata { index, streams: streams.into_iter().map(|stream| (stream.name.clone(), stream)).collect() })
}

fn read_whole(path: &Path) -> Option<Vec<u8>> {
    (fs::metadata(path).ok()?.len() <= FILE_BYTES_MAX).then(|| fs::read(path).ok())?
}

#[derive(Message)]
struct Snapshot {
    #[prost(message, repeated, tag = "1")]
    streams: Vec<Stream>,
}

#[derive(Message)]
struct Command {
    #[prost(message, optional, tag = "2")]
    create: Option<Create>,
    #[prost(message, optional, tag = "6")]
    delete: Option<Delete>,
}

#[derive(Message)]
struct Create {
    #[prost(message, optional, tag = "1")]
    stream: Option<Stream>,
}

#[derive(Message)]
struct Delete {
    #[prost(string, tag = "1")]
    stream: String,
}

#[derive(Message)]
pub(crate) struct Stream {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) subject: String,
    #[prost(message, repeated, tag = "3")]
    pub(crate) partitions: Vec<Partition>,
    #[prost(message, optional, tag = "4")]
    pub(crate) config: Option<Config>,
}

#[derive(Message)]
pub(crate) struct Partition {
    #[prost(string, tag = "4")]
    pub(crate) group: String,
    #[prost(int32, tag = "5")]
    pub(crate) replication_factor: i32,
}

/// Durations are milliseconds.
#[derive(Message)]
pub(crate) struct Config {
    #[prost(message, optional, tag = "1")]
    retention_max_bytes: Option<i64>,
    #[prost(message, optional, tag = "2")]
    retention_max_messages: Option<i64>,
    #[prost(message, optional, tag = "3")]
    retention_max_age: Option<i64>,
    #[prost(message, optional, tag = "4")]
    cleaner_interval: Option<i64>,
    #[prost(message, optional, tag = "5")]
    segment_max_bytes: Option<i64>,
    #[prost(message, optional, tag = "6")]
    segment_max_age: Option<i64>,
    #[prost(message, optional, tag = "7")]
    compact_max_goroutines: Option<i32>,
    #[prost(message, optional, tag = "8")]
    compact_enabled: Option<bool>,
    #[prost(message, optional, tag = "9")]
    auto_pause_time: Option<i64>,
    #[prost(message, optional, tag = "10")]
    auto_pause_disable_if_subscribers: Option<bool>,
    #[prost(message, optional, tag = "11")]
    min_isr: Option<i32>,
    #[prost(message, optional, tag = "12")]
    optimistic_concurrency_control: Option<bool>,
    #[prost(message, optional, tag = "13")]
    encryption: Option<bool>,
}

impl Config {
    /// A negative limit means none, like 0.
    pub(crate) fn overrides(&self) -> SettingOverrides {
        let limit = |value: Option<i64>| value.map(|value| u64::try_from(value).unwrap_or(0));
        let time = |value| limit(value).map(Duration::from_millis);
        let count = |value: Option<i32>| value.map(|value| u32::try_from(value).unwrap_or(0));
        SettingOverrides {
            retention_max_bytes: limit(self.retention_max_bytes),
            retention_max_messages: limit(self.retention_max_messages),
            retention_max_age: time(self.retention_max_age),
            cleaner_interval: time(self.cleaner_interval),
            segment_max_bytes: limit(self.segment_max_bytes),
            segment_max_age: time(self.segment_max_age),
            compact_max_goroutines: count(self.compact_max_goroutines),
            compact_enabled: self.compact_enabled,
            auto_pause_time: time(self.auto_pause_time),
            auto_pause_disable_if_subscribers: self.auto_pause_disable_if_subscribers,
            min_isr: count(self.min_isr),
            optimistic_concurrency_control: self.optimistic_concurrency_control,
            encryption: self.encryption,
            ..SettingOverrides::default()
        }
    }
}

/// The value of a message in `__cursors`.
#[derive(Message)]
pub(crate) struct Cursor {
    #[prost(string, tag = "1")]
    pub(crate) stream: String,
    #[prost(int32, tag = "2")]
    pub(crate) partition: i32,
    #[prost(string, tag = "3")]
    pub(crate) id: String,
    #[prost(int64, tag = "4")]
    pub(crate) offset: i64,
}
