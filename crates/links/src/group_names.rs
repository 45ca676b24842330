//! The names of groups, cursors and queues in the status, in the metadata and between clusters.

use liftbridge_broker::{PositionKind, Positions};
use liftbridge_types::group_of_cursor;

/// Stands for an output that the caller may not see. No stream has this name.
pub(crate) const HIDDEN_OUTPUT: &str = "";

/// The names under which the kinds of positions travel between clusters.
pub(crate) const KINDS: [(PositionKind, &str); 3] =
    [(PositionKind::Cursor, "cursor"), (PositionKind::Kafka, "kafka"), (PositionKind::Queue, "queue")];

/// The name under which operators and rules know it.
pub(crate) fn group_name(positions: &Positions) -> &str {
    group_of_cursor(&positions.name).filter(|_| positions.kind == PositionKind::Cursor).unwrap_or(&positions.name)
}

/// A group as `KIND/NAME`, which is its form in the status and in the metadata.
pub(crate) fn label(positions: &Positions) -> String {
    format!("{}/{}", kind_name(positions.kind), positions.name)
}

/// The [`label`] of a queue.
pub(crate) fn queue_label(queue: &str) -> String {
    format!("{}/{queue}", kind_name(PositionKind::Queue))
}

pub(crate) fn kind_name(kind: PositionKind) -> &'static str {
    KINDS.iter().find(|(known, _)| *known == kind).map_or("", |(_, name)| name)
}
