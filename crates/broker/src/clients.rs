//! The connections of clients, and the port to the gate, which knows them.

use std::cmp::Reverse;

use liftbridge_types::Timestamp;

/// The connections to this server.
pub trait ClientConnections: Send + Sync {
    /// Those that match.
    fn list(&self, query: &ClientQuery) -> FoundClients;

    /// Closes one. Returns whether this server has it.
    fn close(&self, id: &str) -> bool;
}

/// Which connections a list has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientQuery {
    /// A text in their protocol, address, user, client id or library, in upper or lower case.
    pub find: String,
    /// Only those of the user with this [name as an owner](liftbridge_auth::Owner::as_str).
    pub owner: Option<String>,
}

/// A list of connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundClients {
    /// The busiest [`Self::LISTED_MAX`].
    pub clients: Vec<ConnectedClient>,
    /// The number of all that match.
    pub count: u64,
    /// The servers whose clients are missing, because they do not answer or have an older release.
    pub missing_servers: Vec<String>,
}

impl FoundClients {
    /// The most connections of a list.
    pub const LISTED_MAX: usize = 1000;

    /// Adds the list of a server.
    pub(crate) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.clients.extend(other.clients);
        self.clients.sort_by_key(|it| (Reverse(it.in_bytes_per_second + it.out_bytes_per_second), it.connected_at));
        self.clients.truncate(Self::LISTED_MAX);
    }
}

/// One connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectedClient {
    /// It is random, so no other connection has it, even on another server or after a restart.
    pub id: String,
    /// The server that has it.
    pub server: String,
    /// `grpc`, `http`, `kafka`, `mqtt` or `nats`.
    pub protocol: String,
    /// `None` on the local socket.
    pub address: Option<String>,
    /// The user of its latest login.
    pub user: Option<String>,
    /// The name that the program has given itself.
    pub client_id: Option<String>,
    /// The library, as the client has named it.
    pub library: Option<String>,
    /// When it has connected.
    pub connected_at: Timestamp,
    /// What the client has sent lately.
    pub in_bytes_per_second: u64,
    /// What the server has sent to it lately.
    pub out_bytes_per_second: u64,
    /// The last request that was refused.
    pub last_refusal: Option<ClientRefusal>,
}

/// A refused request of a connected client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientRefusal {
    /// When it was refused.
    pub at: Timestamp,
    /// Why.
    pub text: String,
}

/// Close the connection of a client. As a call to another server, its answer says whether that server has it.
#[derive(Clone, Debug)]
pub struct CloseClient {
    /// See [`ConnectedClient::id`].
    pub id: String,
}
