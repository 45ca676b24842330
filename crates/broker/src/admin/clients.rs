//! Lists and closes the connections of clients, on all servers.

use std::sync::Arc;

use futures_util::stream::{FuturesUnordered, StreamExt};
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_partition::classes;
use thiserror::Error;

use crate::broker::AdminCalls;
use crate::clients::{ClientConnections, ClientQuery, CloseClient, FoundClients};
use crate::reports::ReportTopic;

/// Nothing in the description of a connection is longer. Each server would get a copy of a longer text.
const TEXT_BYTES_MAX: usize = 256;

/// A connection was not closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CloseClientError {
    /// No server has it.
    #[error("no server has a connection with this id, perhaps because it has ended: see `clients list`")]
    NotFound,
    /// This server may have it.
    #[error("the connection was not found, but server `{0}` does not answer or has an older release")]
    Unanswered(String),
}

classes!(CloseClientError {
    Self::NotFound => NotFound.because("not-found"),
    Self::Unanswered(_) => Unavailable.because("no-answer"),
});

impl AdminCalls<'_> {
    /// Gives the broker the connections of this server's clients.
    pub fn report_clients(self, connections: Arc<dyn ClientConnections>) {
        self.node.clients.get_or_init(|| connections);
    }

    /// The connections of all servers that match.
    #[boxed]
    pub async fn list_clients(self, request: Authorized<ClientQuery>) -> FoundClients {
        let query = request.into_request();
        let mut found = FoundClients::default();
        if query.find.len() > TEXT_BYTES_MAX {
            return found;
        }
        for (server, reported) in self.survey(&Authorized::internal(()), ReportTopic::Clients(query)).await {
            match reported.ok().flatten().and_then(|report| report.clients) {
                Some(of_server) => found.add(of_server),
                None => found.missing_servers.push(server.to_string()),
            }
        }
        found
    }

    pub(super) fn clients_here(self, query: &ClientQuery) -> FoundClients {
        let mut found = self.node.clients.get().map(|connections| connections.list(query)).unwrap_or_default();
        found.clients.iter_mut().for_each(|client| client.server = self.broker.id().to_string());
        found
    }

    /// Closes a connection, on whichever server has it.
    ///
    /// # Errors
    /// See [`CloseClientError`].
    #[boxed]
    pub async fn close_client(self, request: Authorized<CloseClient>) -> Result<(), CloseClientError> {
        let request = &request.into_request();
        let member = &self.node.member;
        let mut outcome = CloseClientError::NotFound;
        if request.id.len() > TEXT_BYTES_MAX {
            return Err(outcome);
        }
        let servers = Vec::from_iter(member.metadata.state().brokers().iter().map(|(id, _)| id.clone()));
        let ask = async |server| (member.ask(&server, request.clone()).await, server);
        let mut answers = FuturesUnordered::from_iter(servers.into_iter().map(ask));
        while let Some((answer, server)) = answers.next().await {
            match answer {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(_) => outcome = CloseClientError::Unanswered(server.to_string()),
            }
        }
        Err(outcome)
    }

    pub(crate) fn close_client_here(self, CloseClient { id }: &CloseClient) -> bool {
        self.node.clients.get().is_some_and(|connections| connections.close(id))
    }
}
