//! The arguments that the `log` commands share.

use std::ffi::OsString;
use std::path::PathBuf;

use liftbridge_client::PartitionId;
use liftbridge_log_tools::{KEY_VARIABLE, KeySources, LogSearch};

use crate::values;

/// Which logs to look into.
#[derive(Debug, clap::Args)]
pub(super) struct DirectoryArgument {
    /// A server's data directory, or the directory of a stream or a partition in it, such as DATA/streams/7-orders/0.
    directory: PathBuf,
    /// Only partitions of this stream.
    #[arg(long, value_name = "STREAM")]
    stream: Option<String>,
}

/// Which partitions of them.
#[derive(Debug, clap::Args)]
pub(super) struct PartitionArgument {
    /// Only partitions with this number.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER")]
    pub(super) partition: Option<PartitionId>,
}

#[derive(Debug, clap::Args)]
pub(super) struct KeyArguments {
    /// File with the master keys for encrypted logs, like that of the server's `encryption.key.file`. The key in
    /// `LIFTBRIDGE_ENCRYPTION_KEY` is used, too.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Where in the data directory an encrypted partition was, such as streams/7-orders/0, if it was moved since.
    #[arg(long, value_name = "PATH")]
    stored_as: Option<String>,
}

impl DirectoryArgument {
    pub(super) fn search(&self, partition: Option<PartitionId>) -> LogSearch {
        LogSearch { directory: self.directory.clone(), stream: self.stream.clone(), partition }
    }
}

impl KeyArguments {
    pub(super) fn sources(&self) -> KeySources {
        KeySources { variable: key_in_environment(), file: self.key_file.clone(), stored_as: self.stored_as.clone() }
    }
}

pub(in crate::commands) fn key_in_environment() -> Option<Vec<u8>> {
    std::env::var_os(KEY_VARIABLE).filter(|key| !key.is_empty()).map(OsString::into_encoded_bytes)
}
