//! `clients`: lists the connections of clients, and closes them.

use clap::Subcommand;
use liftbridge_client::{Client, ConnectedClient, Timestamp};
use liftbridge_types::{TimeText, readable_size};
use serde::Serialize;
use serde_json::json;

use crate::failure::{self, Failure};
use crate::output::{Output, printable, table};
use crate::values;

const COLUMNS: [&str; 10] =
    ["ID", "SERVER", "PROTOCOL", "USER", "ADDRESS", "CLIENT ID", "LIBRARY", "AGE", "IN/S", "OUT/S"];

#[derive(Debug, Subcommand)]
pub(crate) enum ClientsCommand {
    /// List the connections of all protocols to all servers, the busiest first.
    ///
    /// The rates are the bytes of the last 10 to 20 seconds. Without the right `Diagnose`, you see only your own
    /// connections.
    List {
        /// Only clients that have this text in their protocol, address, user, client id or library.
        #[arg(long, value_name = "TEXT")]
        find: Option<String>,
    },
    /// Close a connection, as if the network had broken it. Most clients then connect again.
    Close {
        /// Its id, from `clients list`.
        id: String,
    },
}

#[derive(Debug, Serialize)]
struct ListView<'a> {
    count: u64,
    clients: Vec<ClientView<'a>>,
    missing_servers: &'a [String],
}

#[derive(Debug, Serialize)]
struct ClientView<'a> {
    id: &'a str,
    server: &'a str,
    protocol: &'a str,
    address: Option<&'a str>,
    user: Option<&'a str>,
    client_id: Option<&'a str>,
    library: Option<&'a str>,
    connected_at: String,
    in_bytes_per_second: u64,
    out_bytes_per_second: u64,
    last_refusal: Option<RefusalView<'a>>,
}

#[derive(Debug, Serialize)]
struct RefusalView<'a> {
    at: String,
    text: &'a str,
}

pub(super) async fn run(command: &ClientsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        ClientsCommand::List { find } => {
            let listed = client.list_clients(find.as_deref().unwrap_or_default()).await?;
            for server in &listed.missing_servers {
                failure::warn(&format!(
                    "server `{server}` does not answer or has an older release: its clients are missing"
                ));
            }
            let clients = listed.clients.iter().map(ClientView::of).collect();
            let view = ListView { count: listed.count, clients, missing_servers: &listed.missing_servers };
            output.result(&view, || text(&listed.clients, listed.count))
        }
        ClientsCommand::Close { id } => {
            client.close_client(id).await?;
            output.result(&json!({ "closed": id }), || format!("closed the connection {id}"))
        }
    }
}

fn text(clients: &[ConnectedClient], count: u64) -> String {
    let age = |time: Timestamp| values::rough_time(values::now().since(time).as_secs());
    let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let cells = |client: &ConnectedClient| {
        vec![
            client.id.clone(),
            client.server.clone(),
            client.protocol.clone(),
            or_dash(&client.user),
            or_dash(&client.address),
            or_dash(&client.client_id),
            or_dash(&client.library),
            age(client.connected_at),
            readable_size(client.in_bytes_per_second),
            readable_size(client.out_bytes_per_second),
        ]
    };
    let mut lines = vec![table(&COLUMNS, clients.iter().map(cells))];
    for ConnectedClient { id, last_refusal, .. } in clients {
        lines.extend(
            last_refusal.iter().map(|it| printable(&format!("{id} was refused {} ago: {}", age(it.at), it.text))),
        );
    }
    if count > clients.len() as u64 {
        lines.push(format!("{} of {count} connections: narrow the list with --find", clients.len()));
    }
    lines.join("\n")
}

impl<'a> ClientView<'a> {
    fn of(client: &'a ConnectedClient) -> Self {
        let time = |time| String::from_utf8_lossy(TimeText::from(time).as_bytes()).into_owned();
        Self {
            id: &client.id,
            server: &client.server,
            protocol: &client.protocol,
            address: client.address.as_deref(),
            user: client.user.as_deref(),
            client_id: client.client_id.as_deref(),
            library: client.library.as_deref(),
            connected_at: time(client.connected_at),
            in_bytes_per_second: client.in_bytes_per_second,
            out_bytes_per_second: client.out_bytes_per_second,
            last_refusal: client.last_refusal.as_ref().map(|it| RefusalView { at: time(it.at), text: &it.text }),
        }
    }
}
