//! Reads an object piece by piece, as the client takes it. Spark asks for ranges without an end, and stops early.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use liftbridge_auth::{Authorized, Limit};
use liftbridge_broker::{ReadTable, TableId, TableObject};
use liftbridge_gate::TableRefusal;
use liftbridge_pool::{Claim, Pool, Purpose};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::context::Caller;
use crate::refusal::Refusal;

const PIECE_BYTES_MAX: u64 = 1024 * 1024;
const MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;
const MEMORY: Purpose = Purpose { label: "table_files", refusal: "other readers of tables fill the memory for files" };
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// At this number, all sizes are forgotten.
const SIZES_MAX: usize = 4096;

/// What the readers of all tables share.
#[derive(Debug)]
pub(crate) struct TableFiles {
    memory: Pool,
    /// A reader asks for many ranges of one file, and each answer names its size.
    sizes: Mutex<BTreeMap<(TableId, TableObject), u64>>,
}

/// The part of an object that a client has yet to get.
pub(in crate::iceberg) struct OpenObject {
    caller: Caller,
    admitted: Authorized<ReadTable>,
    object: TableObject,
    memory: Pool,
    pub(super) range: Range<u64>,
}

/// Counts for its reader until the connection has sent it.
struct Piece {
    bytes: Bytes,
    _claim: Claim,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Default for TableFiles {
    fn default() -> Self {
        Self { memory: Pool::of_bytes(MEMORY, MEMORY_BYTES_MAX), sizes: Mutex::default() }
    }
}

impl TableFiles {
    /// A whole object. `None` if it does not exist.
    pub(in crate::iceberg) async fn open(
        &self,
        caller: Caller,
        admitted: Authorized<ReadTable>,
        object: TableObject,
    ) -> Result<Option<OpenObject>, Refusal> {
        let key = (admitted.request().0.id, object);
        let mut size = self.sizes.lock().get(&key).copied();
        if size.is_none() {
            size = caller.broker.tables().size_of(&admitted, object).await.map_err(TableRefusal::from)?;
            let mut sizes = self.sizes.lock();
            if sizes.len() >= SIZES_MAX {
                sizes.clear();
            }
            sizes.extend(size.map(|size| (key, size)));
        }
        Ok(size.map(|size| OpenObject { caller, admitted, object, memory: self.memory.clone(), range: 0..size }))
    }
}

impl OpenObject {
    /// The bytes of its range. `None` if the object was deleted meanwhile.
    pub(super) async fn body(self) -> Result<Option<Body>, Refusal> {
        self.body_between(Bytes::new(), Bytes::new()).await
    }

    /// The same with other bytes around them. The first piece is read at once, so that a failure still gets its status.
    /// A later one breaks off the answer.
    pub(in crate::iceberg) async fn body_between(mut self, front: Bytes, back: Bytes) -> Result<Option<Body>, Refusal> {
        let Some(first) = self.next_piece().await? else { return Ok(None) };
        let later = stream::try_unfold(self, async |mut open| {
            if open.range.is_empty() {
                return Ok(None);
            }
            open.caller.gate.wait_for_turn(Limit::Fetch, 0, None).await.map_err(|refusal| refusal.to_string())?;
            open.caller.gate.confirm(open.admitted.request()).map_err(|refusal| refusal.to_string())?;
            let piece = open.next_piece().await.map_err(|refusal| refusal.error)?.ok_or("the object was deleted")?;
            Ok::<_, String>(Some((piece, open)))
        });
        Ok(Some(Body::from_stream(stream::iter([Ok(front), Ok(first)]).chain(later).chain(stream::iter([Ok(back)])))))
    }

    async fn next_piece(&mut self) -> Result<Option<Bytes>, Refusal> {
        let length = (self.range.end - self.range.start).min(PIECE_BYTES_MAX);
        let mut claim = self.memory.claim(Some(self.caller.gate.owner()));
        if timeout(MEMORY_TIMEOUT, claim.resize(length.try_into().unwrap_or(usize::MAX))).await.is_err() {
            return Err(Refusal::unavailable(claim.refuse().to_string()));
        }
        let wanted = self.range.start..self.range.start + length;
        let read = self.caller.broker.tables().read(&self.admitted, self.object, wanted).await;
        let Some(bytes) = read.map_err(TableRefusal::from)?.filter(|bytes| bytes.len() as u64 == length) else {
            return Ok(None);
        };
        self.range.start += length;
        self.caller.gate.meter(Limit::Fetch).owe(length);
        Ok(Some(Bytes::from_owner(Piece { bytes, _claim: claim })))
    }
}
