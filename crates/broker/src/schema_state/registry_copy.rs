//! This server's copy of the registry in `__schemas`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Holdings, SharedTable};
use liftbridge_schemas::Registry;
use liftbridge_types::{Header, Message, Offset, StreamId};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

pub(crate) const MEMORY: SharedTable = SharedTable {
    label: "schemas",
    name: "the memory for schemas",
    unit: "bytes",
    remedy: "delete schemas permanently, or raise `schemas.memory.bytes`",
};
/// The memory of a record besides its bytes.
const RECORD_BYTES: u64 = 384;
/// The header of a record that names the client in whose share it counts.
const OWNER_HEADER: &str = "owner";

#[derive(Debug, Default)]
pub(crate) struct RegistryCopy {
    pub(crate) followed: Mutex<AppliedRecords>,
    /// The number of the last round of reads that has begun.
    pub(crate) begun: AtomicU64,
    /// The last one that has ended.
    pub(crate) ended: watch::Sender<ReadRound>,
    pub(crate) is_wanted: Arc<Notify>,
}

/// One try to read the stream to its end.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadRound {
    pub(crate) number: u64,
    pub(crate) failure: Option<String>,
}

/// How far a copy has come. It never falls: offsets begin again after `links reset`, but in a stream with a higher id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CopyVersion {
    stream_id: Option<StreamId>,
    end: Offset,
}

/// What the records before `end` say.
#[derive(Debug, Default)]
pub(crate) struct AppliedRecords {
    pub(crate) registry: Arc<Registry>,
    /// The stream that has the records. `None` before the first read.
    pub(crate) stream_id: Option<StreamId>,
    pub(crate) end: Offset,
    /// Whether it has been at the end of the stream.
    pub(crate) is_loaded: bool,
    pub(crate) holdings: Holdings,
    costs: BTreeMap<Vec<u8>, Cost>,
}

#[derive(Debug)]
struct Cost {
    owner: Option<Owner>,
    bytes: u64,
}

impl AppliedRecords {
    pub(crate) fn version(&self) -> CopyVersion {
        CopyVersion { stream_id: self.stream_id, end: self.end }
    }

    pub(crate) fn apply(&mut self, Record { key, value, headers, .. }: &Record) {
        let key = key.as_deref().unwrap_or_default();
        Arc::make_mut(&mut self.registry).apply(key, value);
        if let Some(Cost { owner, bytes }) = self.costs.remove(key) {
            self.holdings.remove(owner.as_ref(), bytes);
        }
        if let bytes @ 1.. = cost_of(key, value) {
            let named = headers.iter().find(|header| header.name == OWNER_HEADER);
            let owner = named.and_then(|header| Owner::parse(str::from_utf8(&header.value).ok()?));
            self.holdings.add(owner.as_ref(), bytes);
            self.costs.insert(key.to_vec(), Cost { owner, bytes });
        }
    }

    /// How much more memory these records would take.
    pub(crate) fn growth_by(&self, records: &[liftbridge_schemas::Record]) -> u64 {
        let before: u64 = records.iter().filter_map(|it| self.costs.get(it.key.as_bytes())).map(|it| it.bytes).sum();
        records.iter().map(|it| cost_of(it.key.as_bytes(), &it.value)).sum::<u64>().saturating_sub(before)
    }

    pub(crate) fn message_of(record: liftbridge_schemas::Record, owner: Option<&Owner>) -> Message {
        let header = |owner: &Owner| Header { name: OWNER_HEADER.into(), value: owner.as_str().to_owned().into() };
        Message { key: Some(record.key.into()), value: record.value.into(), headers: Vec::from_iter(owner.map(header)) }
    }
}

fn cost_of(key: &[u8], value: &[u8]) -> u64 {
    if value.is_empty() { 0 } else { RECORD_BYTES + (key.len() + value.len()) as u64 }
}
