//! The identity of a server: its id, its data directory, and whether the data belongs to it. Data of another server
//! is refused.

use std::sync::Arc;

use liftbridge_commitlog::Volume;
use liftbridge_metadata_raft::{DirectoryId, Metadata, Presence, RaftId, metadata_presence};
use liftbridge_partition::KnownLogs;
use liftbridge_types::BrokerId;

use crate::config::BrokerConfig;
use crate::directories;
use crate::errors::StartError;
use crate::start::begin::unusable;
use crate::start::foreign_directory::check_data_directory;
use crate::start::{directory_id, server_id};

/// The identity of this server, and what its volume holds.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) id: BrokerId,
    pub(crate) directory: DirectoryId,
    pub(crate) presence: Presence,
    pub(crate) had_streams: bool,
    pub(crate) known_logs: Arc<KnownLogs>,
    /// Whether the volume has no file with the server's id yet.
    lacks_server_id: bool,
    /// Whether the volume has no file with the directory's id yet.
    lacks_directory_id: bool,
    /// Whether [`identify`] has stored the missing ids.
    has_written: bool,
}

/// Finds the identity of this server. Blocks on file I/O.
///
/// A refused start changes nothing. So missing ids are stored only when it is certain that the data belongs to this
/// server, see [`Identity::write_down`]. A volume without data gets its ids at once, because other servers are about
/// to learn them.
pub(crate) fn identify(config: &BrokerConfig) -> Result<Identity, StartError> {
    let volume = &*config.volume;
    check_data_directory(volume)?;
    let had_streams = directories::any_stream(volume).map_err(unusable)?;
    let presence = metadata_presence(volume).map_err(|error| StartError::Metadata { reason: error.to_string() })?;
    let (id, directory) = (server_id::load(volume)?, directory_id::load(volume)?);
    let known_logs = Arc::new(KnownLogs::open(volume).map_err(unusable)?);
    let (lacks_server_id, lacks_directory_id) = (id.is_none(), directory.is_none());
    let mut identity = Identity {
        id: id.unwrap_or_else(|| config.server_id.clone()),
        directory: directory.map_or_else(directory_id::random, Ok)?,
        presence,
        had_streams,
        known_logs,
        lacks_server_id,
        lacks_directory_id,
        has_written: false,
    };
    if identity.presence == Presence::Nothing && !had_streams {
        identity.write_down(volume)?;
        identity.has_written = true;
        // An earlier start may have failed before the ids that it wrote were durable.
        volume.directory("").sync_directory().map_err(unusable)?;
    }
    Ok(identity)
}

impl Identity {
    /// Stores the ids that the volume lacks. It stores none twice: a failure could lose one that the cluster knows.
    pub(crate) fn write_down(&self, volume: &dyn Volume) -> Result<(), StartError> {
        if self.has_written {
            return Ok(());
        }
        if self.lacks_server_id {
            server_id::create(volume, &self.id)?;
        }
        if self.lacks_directory_id {
            directory_id::create(volume, &self.directory)?;
        }
        Ok(())
    }

    /// Removes the ids that [`identify`] has stored. No cluster has let the server in under them, so the next start
    /// may choose others.
    pub(crate) fn take_back(&self, volume: &dyn Volume) {
        if !self.has_written {
            return;
        }
        let server_id = if self.lacks_server_id { server_id::remove(volume) } else { Ok(()) };
        let directory_id = if self.lacks_directory_id { directory_id::remove(volume) } else { Ok(()) };
        if let Err(error) = server_id.and(directory_id) {
            tracing::warn!(%error, "the ids of a server that was not let in stay in its data directory");
        }
    }
}

/// Checks that the data was written under this server's id. Otherwise the server would find none of its partitions.
pub(crate) fn check_identity(metadata: &Metadata, identity: &Identity, raft_id: RaftId) -> Result<(), StartError> {
    let (state, id) = (metadata.state(), &identity.id);
    if let Some((known, node)) = state.nodes().of_broker(id)
        && known != raft_id
        && node.directory == identity.directory
    {
        let reason = format!(
            "the metadata knows this directory as member {known}, and `raft/member` does not: run `liftbridge-admin cluster \
             remove {id}` and let the server join again with an empty data directory"
        );
        return Err(StartError::Storage { reason });
    }
    if let Some(node) = state.nodes().get(raft_id)
        && node.broker == *id
        && node.directory != identity.directory
    {
        let known = node.directory.as_str();
        let reason = format!(
            "the file `directory-id` was damaged or replaced: the metadata knows this directory as `{known}`; write that into \
             the file if this is all that the server `{id}` had"
        );
        return Err(StartError::Storage { reason });
    }
    let known: Vec<&str> = match state.nodes().get(raft_id) {
        Some(node) => vec![node.broker.as_str()],
        // The server has received no metadata yet, or was removed, or its metadata knows no other servers.
        None if raft_id != RaftId::FOUNDER => return Ok(()),
        None => state.brokers().iter().map(|(known, _)| known.as_str()).collect(),
    };
    if known.is_empty() || known.contains(&id.as_str()) {
        return Ok(());
    }
    let known = known.join("`, `");
    let reason =
        format!("this server is called `{id}`, but the data belongs to `{known}`: write that id into `server-id`");
    Err(StartError::Storage { reason })
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use liftbridge_commitlog::{FaultyVolume, MemoryVolume};

    use super::*;

    /// The names in the root of the volume after a start that was refused.
    fn left_by_refused_start(files: &[(&str, &str)]) -> Vec<String> {
        let volume = MemoryVolume::new();
        files.iter().for_each(|(directory, name)| drop(volume.directory(directory).create(name).unwrap()));
        let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
        identify(&config).unwrap().take_back(&volume);
        volume.directory("").list().unwrap().into_iter().map(|file| file.name).collect()
    }

    #[test]
    fn ids_that_a_cluster_may_know_outlast_any_failure_of_a_first_start_and_a_power_cut() {
        for operation in 0..40 {
            let volume = FaultyVolume::new(operation);
            let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
            volume.fail_operation(operation, ErrorKind::Other);
            let identity = identify(&config).or_else(|_| identify(&config)).unwrap();
            drop(identity.write_down(&volume));
            volume.crash();
            let after = identify(&config).or_else(|_| identify(&config)).unwrap();
            assert_eq!(after.directory, identity.directory, "operation {operation}");
        }
    }

    #[test]
    fn a_refused_start_removes_the_ids_that_it_has_written_and_no_damaged_one_that_it_found() {
        assert!(left_by_refused_start(&[]).is_empty());
        let stream = ("streams/7-orders/0", "00000000000000000000.log");
        assert_eq!(left_by_refused_start(&[stream, ("", "directory-id")]), ["directory-id"]);
    }
}
