//! The streams that belong to the servers.

use liftbridge_types::KAFKA_GROUPS;

/// The name of the stream. It belongs to the server.
pub(crate) const CURSORS: &str = "__cursors";
/// The name of the stream. It belongs to the server, so clients cannot use it.
pub(crate) const ACTIVITY: &str = "__activity";
/// The name of the stream. Earlier versions let clients create it, so a stream with this name may be a user's.
pub(crate) const AUDIT: &str = "__audit";

/// Streams that belong to the server. Clients can neither create nor delete them.
const RESERVED: [&str; 4] = [ACTIVITY, AUDIT, CURSORS, KAFKA_GROUPS];

/// Whether a name belongs to the server.
pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}

/// Whether earlier versions let clients create a stream with this reserved name.
pub(crate) fn was_free(name: &str) -> bool {
    name == AUDIT || name == KAFKA_GROUPS
}
