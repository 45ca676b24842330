//! `transactions`: lists transactional names, aborts their transactions, and deletes them.

use std::time::Duration;

use clap::Subcommand;
use liftbridge_client::{Client, Offset, PartitionId, TransactionInfo, TransactionState};
use liftbridge_types::duration_text;
use serde::Serialize;
use serde_json::json;

use crate::confirmation::{TerminalConfirmationArguments, optional_yes};
use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::values;

#[derive(Debug, Subcommand)]
pub(crate) enum TransactionsCommand {
    /// List transactional names, each with its newest transaction.
    List {
        /// Only transactions that are not complete and began at least so long ago, as in 1m.
        #[arg(long, value_parser = values::duration, value_name = "TIME")]
        older_than: Option<Duration>,
    },
    /// Show the newest transaction of a name, with its partitions.
    Describe(Named),
    /// Abort the open transaction of a name, so that readers go on. Its producer can begin the next one.
    Abort {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        confirmation: TerminalConfirmationArguments,
    },
    /// Forget a name without an open transaction. A process that still has it must open it again.
    #[command(arg = optional_yes())]
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// The transactional name. Kafka calls it `transactional.id`.
    name: String,
}

#[derive(Debug, Serialize)]
pub(super) struct TransactionView {
    name: String,
    owner: Option<String>,
    /// As text, because many readers of JSON round numbers of this size.
    id: String,
    epoch: u32,
    state: &'static str,
    /// Why it is aborted.
    cause: Option<String>,
    timeout: String,
    began_at: Option<String>,
    /// Only while it is not complete.
    age_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    partitions: Vec<PartitionView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_offset: Option<u64>,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    stream: String,
    partition: u32,
}

const COLUMNS: [&str; 7] = ["NAME", "OWNER", "STATE", "AGE", "TIMEOUT", "ID", "EPOCH"];

pub(super) async fn run(command: &TransactionsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        TransactionsCommand::List { older_than } => {
            let views =
                Vec::from_iter(client.list_transactions(*older_than).await?.into_iter().map(TransactionView::of));
            output.result(&views, || table(&COLUMNS, views.iter().map(TransactionView::cells)))
        }
        TransactionsCommand::Describe(Named { name }) => {
            let found = client.describe_transaction(name).await?;
            let view = TransactionView::of(found.ok_or_else(|| Failure::NoTransactionalName { name: name.clone() })?);
            output.result(&view, || view.text())
        }
        TransactionsCommand::Abort { named: Named { name }, confirmation } => {
            confirmation.confirm(&format!("abort the open transaction of `{name}`"))?;
            client.abort_transaction(name).await?;
            output.result(&json!({ "aborted": name }), || format!("aborted the transaction of `{name}`"))
        }
        TransactionsCommand::Delete(Named { name }) => {
            client.delete_transactional_name(name).await?;
            output.result(&json!({ "deleted": name }), || format!("deleted the transactional name `{name}`"))
        }
    }
}

impl TransactionView {
    pub(super) fn of(info: TransactionInfo) -> Self {
        use TransactionState::{Aborted, Aborting, Committed, Committing, Open};
        let (state, cause) = match info.state {
            Open => ("open", None),
            Committing => ("committing", None),
            Aborting(cause) => ("aborting", Some(cause)),
            Committed => ("committed", None),
            Aborted(cause) => ("aborted", Some(cause)),
            _ => ("empty", None),
        };
        let under_way_since = info.began_at.filter(|_| matches!(info.state, Open | Committing | Aborting(_)));
        let partitions =
            info.partitions.into_iter().map(|it| PartitionView { stream: it.stream, partition: it.partition.get() });
        Self {
            name: info.name,
            owner: info.owner,
            id: info.id.to_string(),
            epoch: info.epoch,
            state,
            cause: cause.map(|cause| cause.to_string()),
            timeout: duration_text(info.timeout),
            began_at: info.began_at.map(values::time_text),
            age_seconds: under_way_since.map(|time| values::now().since(time).as_secs()),
            partitions: partitions.collect(),
            first_offset: info.first_offset.map(Offset::get),
        }
    }

    /// What it means for the readers of the partition in which it is the oldest one.
    pub(super) fn holding_text(&self) -> String {
        let Self { name, id, timeout, .. } = self;
        let (offset, age) = (self.first_offset.unwrap_or_default(), self.age());
        if name.is_empty() {
            return format!("wait at offset {offset} for a transaction of producer {id}, {age} old");
        }
        let owner = self.owner.as_ref().map(|owner| format!(" of {owner}")).unwrap_or_default();
        printable(&format!("wait at offset {offset} for transaction `{name}`{owner}, {age} old, time-out {timeout}"))
    }

    fn age(&self) -> String {
        self.age_seconds.map_or_else(|| "-".to_owned(), |seconds| format!("{seconds}s"))
    }

    fn cells(&self) -> Vec<String> {
        let Self { name, owner, id, epoch, state, timeout, .. } = self;
        [name, owner.as_deref().unwrap_or("-"), state, &self.age(), timeout, id, &epoch.to_string()]
            .map(str::to_owned)
            .into()
    }

    fn text(&self) -> String {
        let mut lines = Vec::from_iter(COLUMNS.into_iter().zip(self.cells()));
        lines.extend(self.began_at.clone().map(|time| ("began", time)));
        lines.extend(self.cause.clone().map(|cause| ("cause", cause)));
        lines.extend(self.partitions.iter().map(|it| ("partition", format!("{} of {}", it.partition, it.stream))));
        let line = |(topic, text): (&str, String)| format!("{:<11}{}", topic.to_lowercase(), printable(&text));
        Vec::from_iter(lines.into_iter().map(line)).join("\n")
    }
}

/// The transaction that holds the readers of a partition back. `None` also if the leader does not say so in time.
pub(super) async fn oldest_open_in(client: &Client, stream: &str, partition: PartitionId) -> Option<TransactionInfo> {
    // The leader asks the coordinator for its name.
    const TIMEOUT: Duration = Duration::from_secs(3);
    tokio::time::timeout(TIMEOUT, client.transactions_open_in(stream, partition)).await.ok()?.ok()?.into_iter().next()
}
