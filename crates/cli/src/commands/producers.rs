//! `producers`: lists the names of producers, gives them to another user, and frees them.

use clap::Subcommand;
use liftbridge_client::{Client, ProducerNameInfo, ProducerNames};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, table};
use crate::values;

#[derive(Debug, Subcommand)]
pub(crate) enum ProducersCommand {
    /// List the names of producers, with their owners.
    List,
    /// Give names to another user, who goes on behind their last sequences. The former user is refused from then on.
    Give {
        #[command(flatten)]
        names: Names,
        /// The user who gets them.
        #[arg(long, value_name = "USER")]
        to: String,
    },
    /// Remove names. Stop their processes first: a name that is opened again begins anew, and fences no process.
    Free {
        #[command(flatten)]
        names: Names,
        /// Confirm that their last sequences are lost.
        #[arg(long, required = true)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Names {
    /// Name of the producer.
    name: Option<String>,
    /// All names of this owner, as in user:ada or address:10.0.0.7.
    #[arg(long, value_name = "OWNER")]
    all_of: Option<String>,
}

impl Names {
    fn chosen(&self) -> ProducerNames<'_> {
        let one = ProducerNames::One(self.name.as_deref().unwrap_or_default());
        self.all_of.as_deref().map_or(one, ProducerNames::AllOf)
    }
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    owner: Option<String>,
    /// As text, because many readers of JSON round numbers of this size.
    id: String,
    epoch: u32,
    opened_at: String,
}

#[derive(Debug, Serialize)]
struct Released {
    count: u32,
}

pub(super) async fn run(command: &ProducersCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let (count, verb) = match command {
        ProducersCommand::List => return list(client, output).await,
        ProducersCommand::Give { names, to } => (client.give_producer_names(names.chosen(), to).await?, "gave"),
        ProducersCommand::Free { names, .. } => (client.free_producer_names(names.chosen()).await?, "freed"),
    };
    output.result(&Released { count }, || format!("{verb} {count} {}", if count == 1 { "name" } else { "names" }))
}

async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let row = |ProducerNameInfo { name, owner, id, epoch, opened_at, .. }| Row {
        name,
        owner,
        id: id.to_string(),
        epoch,
        opened_at: values::time_text(opened_at),
    };
    let rows = Vec::from_iter(client.producer_names().await?.into_iter().map(row));
    let cells = |row: &Row| {
        let owner = row.owner.clone().unwrap_or_else(|| "-".to_owned());
        vec![row.name.clone(), owner, row.id.clone(), row.epoch.to_string(), row.opened_at.clone()]
    };
    output.result(&rows, || table(&["NAME", "OWNER", "ID", "EPOCH", "OPENED"], rows.iter().map(cells)))
}
