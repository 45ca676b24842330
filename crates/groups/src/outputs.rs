//! The outputs of a position: the streams that were written by the transactions in which it was committed. A link
//! copies the position only after their messages. A position stands for all work before it, so its outputs add up.
//!
//! ```text
//! header: outputs: | stream id (u64, little-endian) |...    ascending; empty = any stream; no header = no stream
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use liftbridge_types::{Header, StreamId};

/// Earlier releases and restores pass over it.
const OUTPUTS_HEADER: &str = "outputs";
/// A marker cannot be refused for lack of memory, so this bounds what it adds to a position.
const STREAMS_MAX: usize = 32;
const ID_BYTES: usize = size_of::<u64>();

/// The outputs of a position, or of one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutputIds {
    /// These streams, ascending.
    Streams(Box<[StreamId]>),
    /// They are too many, or not known.
    Any,
}

impl Default for OutputIds {
    fn default() -> Self {
        Self::Streams(Box::default())
    }
}

impl FromIterator<StreamId> for OutputIds {
    fn from_iter<I: IntoIterator<Item = StreamId>>(ids: I) -> Self {
        let ids = BTreeSet::from_iter(ids);
        if ids.len() > STREAMS_MAX { Self::Any } else { Self::Streams(ids.into_iter().collect()) }
    }
}

impl OutputIds {
    /// The value of the header. `None` if there are no streams.
    pub fn encode(&self) -> Option<Bytes> {
        match self {
            Self::Streams(ids) if ids.is_empty() => None,
            Self::Streams(ids) => Some(ids.iter().flat_map(|id| id.get().to_le_bytes()).collect()),
            Self::Any => Some(Bytes::new()),
        }
    }

    /// Reads the value of the header. A malformed one stands for any stream.
    pub fn decode(value: Option<&[u8]>) -> Self {
        let Some(value) = value else { return Self::default() };
        let (ids, rest) = value.as_chunks::<ID_BYTES>();
        if ids.is_empty() || ids.len() > STREAMS_MAX || !rest.is_empty() {
            return Self::Any;
        }
        ids.iter().map(|id| StreamId::new(u64::from_le_bytes(*id))).collect()
    }

    pub(crate) fn header(&self) -> Option<Header> {
        Some(Header { value: self.encode()?, name: OUTPUTS_HEADER.into() })
    }

    pub(crate) fn in_headers(headers: &[Header]) -> Self {
        Self::decode(headers.iter().find(|header| header.name == OUTPUTS_HEADER).map(|header| &header.value[..]))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Streams(ids) => ids.len() * ID_BYTES,
            Self::Any => 0,
        }
    }

    /// Adds those of a transaction. Deleted streams make room when a new one comes.
    pub(crate) fn with(self, added: &Self, is_deleted: impl Fn(StreamId) -> bool) -> Self {
        let Self::Streams(known) = &self else { return Self::Any };
        let Self::Streams(added) = added else { return Self::Any };
        if added.iter().all(|id| known.contains(id)) {
            return self;
        }
        known.iter().filter(|id| !is_deleted(**id)).chain(added).copied().collect()
    }

    /// Adds those of a copy. The source has added them up, and dropped its deleted streams. So they are enough if there
    /// is no room for both.
    pub(crate) fn with_copied(self, copied: &Self) -> Self {
        if self == Self::Any {
            return self;
        }
        let all = self.with(copied, |_| false);
        if all == Self::Any { copied.clone() } else { all }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn outputs(ids: impl IntoIterator<Item = u64>) -> OutputIds {
        ids.into_iter().map(StreamId::new).collect()
    }

    #[test]
    fn the_header_has_these_bytes() {
        let golden = [(outputs([258, 7]), &b"\x07\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0"[..]), (OutputIds::Any, b"")];
        for (ids, bytes) in golden {
            let header = Header { name: "outputs".into(), value: bytes.into() };
            assert_eq!(ids.header(), Some(header.clone()));
            assert_eq!(OutputIds::in_headers(&[header]), ids);
        }
        assert_eq!(outputs([]).header(), None);
        assert_eq!(OutputIds::in_headers(&[]), outputs([]));
        assert_eq!(OutputIds::decode(Some(&[1; 9])), OutputIds::Any);
    }

    #[test]
    fn too_many_streams_are_any_stream_unless_deleted_ones_make_room() {
        assert_ne!(outputs(1..=32), OutputIds::Any);
        assert_eq!(outputs(1..=32).with(&outputs([33]), |_| false), OutputIds::Any);
        assert_eq!(outputs(1..=32).with(&outputs([33]), |id| id.get() < 3), outputs(3..=33));
        assert_eq!(outputs(1..=32).with_copied(&outputs(3..=33)), outputs(3..=33));
    }

    #[test]
    fn unknown_outputs_stay_unknown() {
        assert_eq!(outputs([1]).with(&OutputIds::Any, |_| false), OutputIds::Any);
        assert_eq!(OutputIds::Any.with(&outputs([1]), |_| true), OutputIds::Any);
        assert_eq!(OutputIds::Any.with_copied(&outputs([])), OutputIds::Any);
    }
}
