//! `tables`: creates, lists, describes, alters, moves and deletes Iceberg tables.

mod views;

use clap::{ArgGroup, Args, Subcommand};
use liftbridge_client::{Client, NewTable, PartitionId, TableFiles, TableSettings};
use liftbridge_types::LogPosition;
use serde_json::json;

use self::views::{DescriptionView, ListView, TableView};
use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, printable};
use crate::values;

#[derive(Debug, Subcommand)]
pub(crate) enum TablesCommand {
    /// Make a table of a stream. The servers add each committed message to it once.
    ///
    /// The cluster needs an object store or a folder: see the setting `storage.tiered.remote`.
    Create {
        /// The stream.
        stream: String,
        /// The name of the table. By default it is that of the stream, with `_` for dots and other signs.
        #[arg(long = "as", value_name = "TABLE")]
        name: Option<String>,
        /// Where the table begins: earliest, new, an offset, or a time such as -1h.
        #[arg(long, value_name = "POSITION", value_parser = values::position, default_value = "earliest", allow_hyphen_values = true)]
        from: LogPosition,
        #[command(flatten)]
        settings: SettingArguments,
    },
    /// List the tables, with their rows and their lag.
    List,
    /// Show a table's rows, files, columns and lag, and how to connect to it.
    Describe {
        /// The table.
        table: String,
    },
    /// Change the settings or the owner of a table.
    #[command(group = ArgGroup::new("change").required(true).multiple(true)
        .args(["every", "keep", "snapshots", "columns", "unencrypted", "take_ownership"]))]
    Alter {
        /// The table.
        table: String,
        #[command(flatten)]
        settings: SettingArguments,
        /// Become the owner. The servers then read the stream with your rights and quotas.
        #[arg(long)]
        take_ownership: bool,
    },
    /// Let a table skip messages, such as damaged ones. They count as missed. A table never goes back.
    Seek {
        /// The table.
        table: String,
        /// Where it goes on: end, an offset, or a time such as -1h.
        #[arg(long, value_name = "POSITION", value_parser = values::position, allow_hyphen_values = true)]
        to: LogPosition,
        /// Only this partition.
        #[arg(long, value_name = "N", value_parser = values::partition)]
        partition: Option<PartitionId>,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
    /// Delete a table with its files. Its stream stays.
    Delete {
        /// The table.
        table: String,
        /// Leave the files in the store, for another catalog.
        #[arg(long)]
        keep_files: bool,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SettingArguments {
    /// How often the new messages are added, from 5s to 1h. A new table has 1m.
    #[arg(long, value_name = "TIME")]
    every: Option<String>,
    /// Drop the days that are older, such as 365d. A new table has `forever`.
    #[arg(long, value_name = "TIME")]
    keep: Option<String>,
    /// How far back readers can go. A new table has 1h. At most 1,000 snapshots stay.
    #[arg(long, value_name = "TIME")]
    snapshots: Option<String>,
    /// Fix the type of a column before it exists, such as id:long or price:decimal(12,2). Can be repeated.
    #[arg(long = "column", value_name = "NAME:TYPE", value_parser = column)]
    columns: Vec<(String, String)>,
    /// Allow a table of an encrypted stream. The files of a table are not encrypted.
    #[arg(long)]
    unencrypted: bool,
}

fn column(text: &str) -> Result<(String, String), &'static str> {
    let (name, type_name) = text.rsplit_once(':').ok_or("a column is NAME:TYPE, such as id:long")?;
    Ok((name.to_owned(), type_name.to_owned()))
}

impl SettingArguments {
    fn into_settings(self) -> TableSettings {
        let mut settings = TableSettings::default();
        settings.every = self.every;
        settings.keep = self.keep;
        settings.snapshots = self.snapshots;
        settings.columns = self.columns.into_iter().collect();
        settings.unencrypted = self.unencrypted.then_some(true);
        settings
    }
}

pub(super) async fn run(command: TablesCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        TablesCommand::Create { stream, name, from, settings } => {
            let mut new = NewTable::of(stream);
            new.name = name;
            new.from = from;
            new.settings = settings.into_settings();
            let view = TableView::of(client.create_table(new).await?);
            let name = &view.name;
            output.result(&view, || {
                format!("created the table `streams.{name}`. `tables describe {name}` says how to query it")
            })
        }
        TablesCommand::List => {
            let view = ListView { tables: client.list_tables().await?.into_iter().map(TableView::of).collect() };
            output.result(&view, || view.text())
        }
        TablesCommand::Describe { table } => {
            let view = DescriptionView::of(client.describe_table(&table).await?);
            let mode = client.access().who_am_i().await?.mode;
            output.result(&view, || view.text(mode))
        }
        TablesCommand::Alter { table, settings, take_ownership } => {
            let mut altered = client.alter_table(&table, settings.into_settings()).await?;
            if take_ownership {
                altered = client.take_table(&table).await?;
            }
            let view = TableView::of(altered);
            output.result(&view, || format!("altered the table `{}`", view.name))
        }
        TablesCommand::Seek { table, to, partition, confirmation } => {
            confirmation
                .confirm(&printable(&format!("let the table `{table}` skip its messages before {to}, for good")))?;
            let skipped = client.seek_table(&table, partition, to).await?;
            let text = || format!("the table `{table}` skips {skipped} offsets, which count as missed");
            output.result(&json!({ "table": table, "skipped": skipped }), text)
        }
        TablesCommand::Delete { table, keep_files, confirmation } => {
            let (files, fate) = if keep_files {
                (TableFiles::Keep, "and keep its files")
            } else {
                (TableFiles::Remove, "with all its rows")
            };
            confirmation.confirm(&printable(&format!("delete the table `{table}` {fate}")))?;
            client.delete_table(&table, files).await?;
            output.result(&json!({ "deleted": table }), || format!("deleted the table `{table}`"))
        }
    }
}
