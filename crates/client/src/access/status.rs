//! What each server decides by, and which requests it has denied.

use futures_util::future::join_all;
use liftbridge_auth::AccessMode;
use liftbridge_proto::v1 as wire;
use liftbridge_types::Timestamp;

use super::{Access, method, read};
use crate::cluster::BrokerInfo;
use crate::cursors::CURSORS;
use crate::error::CallError;

/// What the servers decide by.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessStatus {
    /// What they do with the rules.
    pub mode: AccessMode,
    /// The version of the agreed state.
    pub version: u64,
    /// The servers, ordered by id.
    pub servers: Vec<ServerAccess>,
}

/// One server in [`AccessStatus`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServerAccess {
    /// Its id.
    pub id: String,
    /// `None` if it has not answered, or is of an older release.
    pub standing: Option<AccessStanding>,
}

/// What one server says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessStanding {
    /// The version of the agreed state that it has.
    pub version: u64,
    /// The hash of its Casbin files, if it decides by those.
    pub policy_file: Option<String>,
    /// Why its audit log loses records, if it does.
    pub audit_trouble: Option<String>,
}

/// The requests that one server has denied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServerDenials {
    /// Its id.
    pub server: String,
    /// The requests, or why it has not listed them.
    pub denied: Result<Vec<DeniedRequests>, CallError>,
}

/// Equal requests of one client that were denied, or would be in the mode `enforce`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeniedRequests {
    /// The client's name.
    pub user: String,
    /// Where the name comes from, as in [`Caller::source`](crate::Caller::source).
    pub source: String,
    /// The name of the action.
    pub action: String,
    /// The resource, as [`Resource::parse`](crate::Resource::parse) reads it.
    pub resource: String,
    /// How many there were since the server's start.
    pub count: u64,
    /// When the last one came.
    pub last_at: Timestamp,
    /// The rule that denies them. `None` if no rule allows them.
    pub rule: Option<String>,
}

impl Access {
    /// What each server decides by.
    ///
    /// # Errors
    /// `Unimplemented` from a server of an older release.
    pub async fn status(&self) -> Result<AccessStatus, CallError> {
        let standing = |wire::AccessStanding { version, policy_file, audit_trouble }| AccessStanding {
            version,
            policy_file,
            audit_trouble,
        };
        let server =
            |server: wire::ServerAccess| ServerAccess { id: server.id, standing: server.standing.map(standing) };
        let status = |wire::AccessStatusResponse { mode, version, servers }| {
            Ok(AccessStatus { mode: read(mode)?, version, servers: servers.into_iter().map(server).collect() })
        };
        self.ask(wire::AccessStatusRequest {}, method!(access_status), status).await
    }

    /// Asks every server that is up for the requests that it has denied since this time. The answers are ordered by id.
    ///
    /// # Errors
    /// When no broker returns the list of servers.
    pub async fn denied(&self, since: Timestamp) -> Result<Vec<ServerDenials>, CallError> {
        // A request without a stream name would return all streams.
        let mut brokers = self.client.fetch_metadata(&[CURSORS]).await?.brokers;
        brokers.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(join_all(brokers.into_iter().map(|broker| self.denied_at(broker, since))).await)
    }

    async fn denied_at(&self, broker: BrokerInfo, since: Timestamp) -> ServerDenials {
        let router = self.client.router();
        let (address, request) =
            (router.cache().address_of_broker(&broker), wire::ListDeniedRequest { since: since.as_nanos() });
        let one = |wire::DeniedRequests { user, source, action, resource, count, last_at, rule }| {
            let (last_at, rule) = (Timestamp::from_nanos(last_at), Some(rule).filter(|rule| !rule.is_empty()));
            DeniedRequests { user, source, action, resource, count, last_at, rule }
        };
        let answer = router.call_at(&address, request, method!(list_denied)).await;
        ServerDenials { server: broker.id, denied: answer.map(|answer| answer.denied.into_iter().map(one).collect()) }
    }
}
