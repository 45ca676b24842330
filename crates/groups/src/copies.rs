//! Positions that a link or a restore has stored. Their records say so, and the next commit ends that. So each
//! coordinator can tell a copy from a client's own work, also after a restart.

use bytes::Bytes;
use liftbridge_types::Header;

use crate::outputs::OutputIds;

/// Earlier releases pass over it.
const COPY_HEADER: &str = "copy";

/// The terms of a position that comes from another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PositionCopy {
    /// Whether it also replaces a position that was committed here. Otherwise such a position stays.
    pub replaces_own: bool,
}

/// What a link tells a coordinator besides the position itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedPosition {
    /// Which position it replaces.
    pub terms: PositionCopy,
    /// Its outputs in this cluster.
    pub outputs: OutputIds,
}

pub(crate) fn copy_header() -> Header {
    Header { name: COPY_HEADER.into(), value: Bytes::new() }
}

pub(crate) fn is_copy(headers: &[Header]) -> bool {
    headers.iter().any(|header| header.name == COPY_HEADER)
}
