//! Requests about Iceberg tables. A table is a copy of its stream, so the rules for the stream's name decide.

use std::sync::Arc;

use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_broker::{
    AlterTable, Broker, CreateTable, DeleteTable, ListedTable, Ownership, ReadTable, SeekTable, Table, TableChanges,
    TableError, TableFiles,
};
use thiserror::Error;

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights, shortened};
use crate::refusal::Refusal;

/// Why a request about a table has failed.
#[derive(Clone, Debug, Error)]
pub enum TableRefusal {
    /// The gate has not let it pass.
    #[error(transparent)]
    Gate(#[from] Refusal),
    /// The broker has not carried it out.
    #[error(transparent)]
    Table(#[from] TableError),
}

impl NeedsRights for ReadTable {
    fn need(&self) -> Need<'_> {
        Need::on(Action::Subscribe, self.0.stream.as_str())
    }

    fn call(&self) -> &'static str {
        "ReadTable"
    }
}

/// Makes changes need `AlterStream` and `Subscribe`.
macro_rules! governed {
    ($($request:ident: |$it:ident| $stream:expr;)*) => {$(
        impl NeedsRights for $request {
            fn need(&self) -> Need<'_> {
                let $it = self;
                Need::on(Action::AlterStream, $stream.as_str())
            }

            fn call(&self) -> &'static str {
                stringify!($request)
            }

            fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
                [self.need(), Need { action: Action::Subscribe, ..self.need() }].into_iter()
            }
        }
    )*};
}

governed! {
    CreateTable: |it| it.stream;
    AlterTable: |it| it.table.stream;
    SeekTable: |it| it.table.stream;
    DeleteTable: |it| it.table.stream;
}

impl Change for CreateTable {
    fn details(&self) -> String {
        let own = [("table", self.name.as_deref()), ("from", self.from.as_deref())];
        details_of(&own, &self.settings)
    }
}

impl Change for AlterTable {
    fn details(&self) -> String {
        let owner = self.owner.as_ref().filter(|_| self.owner != self.table.owner).map(|owner| owner.name());
        details_of(&[("table", Some(&self.table.name)), ("owner", owner)], &self.settings)
    }
}

impl Change for SeekTable {
    fn details(&self) -> String {
        let partition = self.partition.map(|number| format!(" partition={number}")).unwrap_or_default();
        format!("table={} to={}{partition}", self.table.name, shortened(&self.to))
    }
}

impl Change for DeleteTable {
    fn details(&self) -> String {
        format!("table={} keep_files={}", self.table.name, self.files == TableFiles::Keep)
    }
}

fn details_of(own: &[(&str, Option<&str>)], settings: &TableChanges) -> String {
    let TableChanges { every, keep, snapshots, columns, unencrypted } = settings;
    let unencrypted = unencrypted.map(|is_allowed| is_allowed.to_string());
    let columns = (!columns.is_empty()).then(|| columns.len().to_string());
    let of_settings = [
        ("every", every),
        ("keep", keep),
        ("snapshots", snapshots),
        ("columns", &columns),
        ("unencrypted", &unencrypted),
    ];
    let all = own.iter().copied().chain(of_settings.map(|(name, text)| (name, text.as_deref())));
    Vec::from_iter(all.filter_map(|(name, text)| Some(format!("{name}={}", shortened(text?))))).join(" ")
}

impl Caller {
    /// Whether the client may read a table. Nothing is recorded.
    pub fn may_read_table(&self, table: &Table) -> bool {
        self.may(Need::on(Action::Subscribe, table.stream.as_str()))
    }

    /// The tables that the client may read.
    ///
    /// # Errors
    /// When it has no login, and the rules give such a client nothing.
    #[boxed]
    pub async fn list_tables(&self, broker: &Broker) -> Result<Vec<ListedTable>, Refusal> {
        let request = self.ask(Need::on_cluster(Action::FetchMetadata))?;
        Ok(broker.tables().list(&request, self).await)
    }

    /// Lets the client read the table with this name.
    ///
    /// # Errors
    /// When there is none, or the client may not read its stream.
    #[boxed]
    pub async fn read_table(&self, broker: &Broker, name: &str) -> Result<Authorized<ReadTable>, TableRefusal> {
        Ok(self.admit(ReadTable(self.found(name, broker.tables().find(name).await)?))?)
    }

    /// Creates a table whose owner is the client.
    ///
    /// # Errors
    /// When the client lacks a right, or the broker refuses.
    #[boxed]
    pub async fn create_table(&self, broker: &Broker, request: CreateTable) -> Result<ListedTable, TableRefusal> {
        let table = self.change(CreateTable { owner: self.as_owner(), ..request }, |it| broker.tables().create(it));
        Ok(broker.tables().summarize(table.await??).await)
    }

    /// Changes the settings or the owner of a table.
    ///
    /// # Errors
    /// See [`Self::create_table`].
    #[boxed]
    pub async fn alter_table(
        &self,
        broker: &Broker,
        name: &str,
        settings: TableChanges,
        ownership: Ownership,
    ) -> Result<ListedTable, TableRefusal> {
        let table = self.found(name, broker.tables().find(name).await)?;
        let owner = if ownership == Ownership::Take { self.as_owner() } else { table.owner.clone() };
        let table = self.change(AlterTable { table, settings, owner }, |it| broker.tables().alter(it)).await??;
        Ok(broker.tables().summarize(table).await)
    }

    /// Lets a table skip messages. Returns the number of their offsets.
    ///
    /// # Errors
    /// See [`Self::create_table`].
    #[boxed]
    pub async fn seek_table(
        &self,
        broker: &Broker,
        name: &str,
        partition: Option<u32>,
        to: String,
    ) -> Result<u64, TableRefusal> {
        let table = self.found(name, broker.tables().find(name).await)?;
        Ok(self.change(SeekTable { table, partition, to }, |it| broker.tables().seek(it)).await??)
    }

    /// Deletes a table.
    ///
    /// # Errors
    /// See [`Self::create_table`].
    #[boxed]
    pub async fn delete_table(&self, broker: &Broker, name: &str, files: TableFiles) -> Result<(), TableRefusal> {
        let table = self.found(name, broker.tables().find_to_delete(name).await)?;
        Ok(self.change(DeleteTable { table, files }, |it| broker.tables().delete(it)).await??)
    }

    /// A client that lacks its password must not hear "no such table".
    fn found(&self, name: &str, table: Result<Arc<Table>, TableError>) -> Result<Arc<Table>, TableRefusal> {
        if table.is_err() && self.identity().is_anonymous() {
            self.confirm(&Need::on(Action::Subscribe, name))?;
        }
        Ok(table?)
    }
}
