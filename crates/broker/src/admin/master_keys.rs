//! The master keys of this server: which exist, how many files need each of them, and how they change. A report
//! contains the ids of keys, never a key.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::{LogKeys, master_keys_in_use};
use liftbridge_metadata_raft::metadata_keys_in_use;
use liftbridge_partition::{ChangeKeys, PartitionKeys, classes, spawn_blocking};
use liftbridge_types::BrokerId;
use thiserror::Error;

use crate::broker::AdminCalls;
use crate::cluster::answered;

/// The most failures that a report lists one by one.
const FAILURES_MAX: usize = 20;

/// The master keys of one server and what they are used for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeysReport {
    /// The server that answers.
    pub answered_by: BrokerId,
    /// The ids of its master keys. The last one encrypts new data.
    pub master_keys: Vec<String>,
    /// How many files need each master key. This includes keys that the server does not have.
    pub in_use: BTreeMap<String, usize>,
    /// How many files were changed to need the current master key instead of an older one.
    pub rewrapped: usize,
    /// The first failures to check a file's keys; empty = everything was checked.
    pub failures: Vec<String>,
}

/// The master keys could not be read again. The old ones stay in use.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeKeysError {
    /// This server was started without a source from which it could read keys again.
    #[error("this server cannot read its master keys again")]
    NoSource,
    /// The source could not provide the keys.
    #[error("master keys not read, the old ones stay in use: {reason}")]
    Unreadable {
        /// The reason that the source gives.
        reason: String,
    },
    /// The partitions are not open yet, so their keys are not known.
    #[error("the partitions of this server are not open yet: try again when it is ready")]
    NotOpen,
}

classes!(ChangeKeysError {
    Self::NoSource | Self::Unreadable { .. } => WrongState.because("no-master-key"),
    Self::NotOpen => WrongState.because("starting"),
});

impl AdminCalls<'_> {
    /// Changes this server's master keys as requested, then reports on them. Other servers have master keys of their
    /// own.
    ///
    /// # Errors
    /// See [`ChangeKeysError`].
    #[boxed]
    pub async fn master_keys(self, request: Authorized<ChangeKeys>) -> Result<KeysReport, ChangeKeysError> {
        if !self.node.member.has_opened() {
            return Err(ChangeKeysError::NotOpen);
        }
        let change = request.into_request();
        if change == ChangeKeys::ReadAgain {
            self.read_keys_again().await?;
        }
        let mut report = KeysReport {
            answered_by: self.node.member.id.clone(),
            master_keys: self.node.replicas.host.keys().ids(),
            in_use: BTreeMap::new(),
            rewrapped: 0,
            failures: Vec::new(),
        };
        if change == ChangeKeys::Rewrap {
            match answered(|reply| self.node.member.metadata.rewrap_keys(reply)).await {
                Ok(count) => report.rewrapped += count,
                Err(error) => report.fail(format!("metadata: {error}")),
            }
        }
        let volume = Arc::clone(&self.node.replicas.volume);
        let of_metadata = tokio::task::spawn_blocking(move || metadata_keys_in_use(&*volume)).await;
        match of_metadata {
            Ok(Ok(in_use)) => report.add(in_use),
            Ok(Err(error)) => report.fail(format!("metadata: {error}")),
            Err(error) => report.fail(format!("metadata: {error}")),
        }
        for stream in self.node.replicas.streams.all() {
            for replica in stream.replicas() {
                match replica.keys(change).await {
                    Some(Ok(keys)) => {
                        report.rewrapped += keys.rewrapped;
                        report.add(keys.in_use);
                    }
                    Some(Err(error)) => {
                        let route = replica.route();
                        report.fail(format!("stream `{}`, partition {}: {error}", route.stream, route.partition));
                    }
                    // The partition was deleted in the meantime, and its keys with it.
                    None => {}
                }
            }
        }
        self.add_kept_copies(change, &mut report).await;
        // The next round of uploads wraps the data keys of these manifests with the current key.
        let state = self.node.member.metadata.state();
        let archived = state.streams().iter().flat_map(|stream| &stream.partitions).filter_map(|it| it.archived());
        archived.for_each(|pointer| report.add(pointer.master_keys.iter().map(|id| (id.clone(), 1)).collect()));
        Ok(report)
    }

    /// The files of former replicas may be the last copy of messages, so their keys count too.
    async fn add_kept_copies(self, change: ChangeKeys, report: &mut KeysReport) {
        let replicas = &self.node.replicas;
        let copies = Vec::from_iter(replicas.kept_copies.known.lock().values().map(|copy| copy.files.clone()));
        for copy in copies {
            let storage = replicas.volume.directory(&copy.directory());
            let keys = LogKeys { ring: replicas.host.keys().clone(), place: copy.former_directory().into() };
            let look = move || {
                let rewrapped = if change == ChangeKeys::Rewrap { keys.rewrap(&*storage)? } else { 0 };
                master_keys_in_use(&*storage).map(|in_use| PartitionKeys { in_use, rewrapped })
            };
            match spawn_blocking(look).await {
                Ok(Ok(keys)) => {
                    report.rewrapped += keys.rewrapped;
                    report.add(keys.in_use);
                }
                Ok(Err(error)) => report.fail(format!("`{}`: {error}", copy.directory())),
                Err(error) => report.fail(format!("`{}`: {error}", copy.directory())),
            }
        }
    }

    async fn read_keys_again(self) -> Result<(), ChangeKeysError> {
        let source = self.node.key_source.clone().ok_or(ChangeKeysError::NoSource)?;
        let read = tokio::task::spawn_blocking(move || source.read()).await;
        let keys = read.map_err(|error| ChangeKeysError::Unreadable { reason: error.to_string() })?;
        let keys = keys.map_err(|reason| ChangeKeysError::Unreadable { reason })?;
        let ring = self.node.replicas.host.keys();
        ring.replace(keys).map_err(|taken| ChangeKeysError::Unreadable { reason: taken.to_string() })?;
        tracing::info!(keys = ?ring.ids(), "master keys read again");
        Ok(())
    }
}

impl KeysReport {
    fn add(&mut self, in_use: BTreeMap<String, usize>) {
        for (id, count) in in_use {
            *self.in_use.entry(id).or_default() += count;
        }
    }

    fn fail(&mut self, failure: String) {
        if self.failures.len() < FAILURES_MAX {
            self.failures.push(failure);
        }
    }
}
