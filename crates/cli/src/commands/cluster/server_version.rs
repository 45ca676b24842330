//! The release and the commit of a server, as the commands show them.

use liftbridge_client::DescribedServer;
use serde::Serialize;

/// Each part is `None` if the server has not told it.
#[derive(Debug, Default, Serialize)]
pub(super) struct ServerVersion {
    release: Option<String>,
    revision: Option<String>,
}

impl ServerVersion {
    pub(super) fn of(server: &DescribedServer) -> Self {
        Self { release: server.release.clone(), revision: server.revision.clone() }
    }

    /// For example `0.1.3 (1a2b3c4d)`. `None` if the release is unknown.
    pub(super) fn text(&self) -> Option<String> {
        let release = self.release.as_ref()?;
        Some(self.revision.as_ref().map_or_else(|| release.clone(), |revision| format!("{release} ({revision})")))
    }
}
