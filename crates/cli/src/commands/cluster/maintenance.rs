//! `cluster maintenance`: takes the leaderships off a server, and gives them back.

use std::time::Duration;

use clap::Subcommand;
use liftbridge_client::{Client, DescribedServer};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::commands::servers;
use crate::failure::{Failure, warn};
use crate::output::{Output, note, table};

const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// `--wait` gives up if no leadership has moved for this long.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Subcommand)]
pub(crate) enum MaintenanceCommand {
    /// Begin. The server leads only partitions that no other can lead, also after a restart.
    On {
        /// Id of the server.
        server: String,
        /// Return only when the leaderships have moved.
        #[arg(long)]
        wait: bool,
    },
    /// End. The server gets its leaderships back.
    Off {
        /// Id of the server.
        server: String,
    },
    /// Show which servers are in maintenance, and what they still lead.
    Status {
        /// Only this server.
        server: Option<String>,
    },
}

#[derive(Debug, Serialize)]
struct Row {
    server: String,
    maintenance: bool,
    leads: u32,
    /// How many of these leaderships are about to move.
    hands_over: u32,
}

pub(super) async fn run(command: &MaintenanceCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let (id, wanted, waits) = match command {
        MaintenanceCommand::On { server, wait } => (Some(server), Some(true), *wait),
        MaintenanceCommand::Off { server } => (Some(server), Some(false), false),
        MaintenanceCommand::Status { server } => (server.as_ref(), None, false),
    };
    let mut rows = look(client, id).await?;
    if let Some((id, on)) = id.zip(wanted) {
        client.set_maintenance(id, on).await?;
        rows = if waits { wait(client, id).await? } else { look(client, Some(id)).await? };
    }
    let cells = |row: &Row| {
        let state = if row.maintenance { "on" } else { "off" };
        vec![row.server.clone(), state.to_owned(), row.leads.to_string(), row.hands_over.to_string()]
    };
    output.result(&rows, || table(&["SERVER", "MAINTENANCE", "LEADS", "TO HAND OVER"], rows.iter().map(cells)))?;
    for row in rows.iter().filter(|row| row.maintenance && row.leads > row.hands_over) {
        let (server, count) = (&row.server, row.leads - row.hands_over);
        warn(&format!("`{server}` goes on leading {count} partitions, because no other server can lead them"));
    }
    Ok(())
}

async fn look(client: &Client, id: Option<&String>) -> Result<Vec<Row>, Failure> {
    let all = client.describe_servers().await?.servers;
    if let Some(id) = id.filter(|id| all.iter().all(|server| server.id != **id)) {
        return Err(servers::no_such(id, all.iter().map(|server| &server.id)));
    }
    let row =
        |DescribedServer { id, maintenance, leads, hands_over, .. }| Row { server: id, maintenance, leads, hands_over };
    Ok(all.into_iter().filter(|server| id.is_none_or(|id| server.id == *id)).map(row).collect())
}

async fn wait(client: &Client, id: &String) -> Result<Vec<Row>, Failure> {
    let mut fewest = u32::MAX;
    let mut deadline = Instant::now() + TIMEOUT;
    loop {
        let rows = look(client, Some(id)).await?;
        let left = rows.iter().map(|row| row.hands_over).sum();
        // The server that answers may not have heard of the change yet.
        if left == 0 && rows.iter().all(|row| row.maintenance) {
            return Ok(rows);
        }
        if left < fewest {
            note!("waiting for `{id}` to hand over {left} leaderships");
            (fewest, deadline) = (left, Instant::now() + TIMEOUT);
        } else if Instant::now() > deadline {
            return Err(Failure::NotHandedOver { server: id.clone(), partitions: left });
        }
        sleep(LOOK_INTERVAL).await;
    }
}
