//! The streams that belong to the servers.

/// The name of the stream. It belongs to the server.
pub(crate) const CURSORS: &str = "__cursors";
/// The name of the stream. It belongs to the server, so clients cannot use it.
pub(crate) const ACTIVITY: &str = "__activity";

/// Streams that belong to the server. Clients can neither create nor delete them.
const RESERVED: [&str; 2] = [ACTIVITY, CURSORS];

/// Whether a stream belongs to the server.
pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}
