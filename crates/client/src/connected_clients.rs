//! Listing and closing the connections of clients.

use liftbridge_proto::v1 as wire;
use liftbridge_types::Timestamp;

use crate::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// The answer of [`Client::list_clients`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectedClients {
    /// The busiest 1,000.
    pub clients: Vec<ConnectedClient>,
    /// The number of all that were found.
    pub count: u64,
    /// The servers whose clients are missing, because they do not answer or have an older release.
    pub missing_servers: Vec<String>,
}

/// One connection of a client to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectedClient {
    /// Names the connection for [`Client::close_client`].
    pub id: String,
    /// The server that has it.
    pub server: String,
    /// `grpc`, `http`, `kafka`, `mqtt` or `nats`.
    pub protocol: String,
    /// `None` on the local socket.
    pub address: Option<String>,
    /// `None` without a login.
    pub user: Option<String>,
    /// The name that the program has given itself.
    pub client_id: Option<String>,
    /// The library, as the client has named it.
    pub library: Option<String>,
    /// When it has connected.
    pub connected_at: Timestamp,
    /// What it has sent to the server in the last 10 to 20 seconds.
    pub in_bytes_per_second: u64,
    /// What the server has sent to it in that time.
    pub out_bytes_per_second: u64,
    /// The last request that the server has refused.
    pub last_refusal: Option<ClientRefusal>,
}

/// A refused request of a connected client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientRefusal {
    /// When it was refused.
    pub at: Timestamp,
    /// Why.
    pub text: String,
}

impl Client {
    /// The clients of all servers that have `find` in their protocol, address, user, client id or library. Without the
    /// right `Diagnose`, a user gets only its own connections.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn list_clients(&self, find: &str) -> Result<ConnectedClients, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.list_clients(request).await };
        let listed = self.call_upgraded(wire::ListClientsRequest { find: find.to_owned() }, call).await?;
        let clients = listed.clients.into_iter().map(connected_client).collect();
        Ok(ConnectedClients { clients, count: listed.count, missing_servers: listed.missing_servers })
    }

    /// Closes a connection, as if the network had broken it. Its client may connect again.
    ///
    /// # Errors
    /// When there is no such connection, or no broker answers.
    pub async fn close_client(&self, id: &str) -> Result<(), CallError> {
        let call = |mut it: OperationsClient, request| async move { it.close_client(request).await };
        self.call_upgraded(wire::CloseClientRequest { id: id.to_owned() }, call).await.map(drop)
    }
}

fn connected_client(wire: wire::ConnectedClient) -> ConnectedClient {
    ConnectedClient {
        id: wire.id,
        server: wire.server,
        protocol: wire.protocol,
        address: wire.address,
        user: wire.user,
        client_id: wire.client_id,
        library: wire.library,
        connected_at: Timestamp::from_nanos(wire.connected_at),
        in_bytes_per_second: wire.in_bytes_per_second,
        out_bytes_per_second: wire.out_bytes_per_second,
        last_refusal: wire.last_refusal.map(|it| ClientRefusal { at: Timestamp::from_nanos(it.at), text: it.text }),
    }
}
