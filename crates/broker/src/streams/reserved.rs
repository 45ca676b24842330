//! The streams that belong to the servers.

/// The name of the stream. It belongs to the server.
pub(crate) const CURSORS: &str = "__cursors";
/// The name of the stream. It belongs to the server, so clients cannot use it.
pub(crate) const ACTIVITY: &str = "__activity";
/// The name of the stream. Earlier versions let clients create it, so a stream with this name may be a user's.
pub(crate) const AUDIT: &str = "__audit";

/// Streams that belong to the server. Clients can neither create nor delete them.
const RESERVED: [&str; 3] = [ACTIVITY, AUDIT, CURSORS];

/// Whether a name belongs to the server.
pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}
