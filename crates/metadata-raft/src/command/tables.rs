//! The commands about Iceberg tables.

use crate::state::{TableContents, TableId, TableObject};

/// The feature level from which a cluster may have tables.
pub const TABLES_LEVEL: u32 = 28;

/// The most tables of a cluster.
pub const TABLES_MAX: u32 = 1000;

/// What the writer of a table proposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteTable {
    /// The table.
    pub id: TableId,
    /// The epoch of the writer.
    pub epoch: u64,
    /// What it does.
    pub action: WriterAction,
}

/// What the writer of a table does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriterAction {
    /// It begins. Its epoch must be higher than all before.
    Claim,
    /// It has uploaded a new `metadata.json`.
    Commit {
        /// The version of the table that it has gone by.
        version: u64,
        /// The `metadata.json` that it replaces.
        predecessor: Option<TableObject>,
        /// The new one.
        contents: TableContents,
    },
    /// It tells why it waits, or that it no longer does.
    Report(Option<String>),
}
