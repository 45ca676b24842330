//! Opens the metadata and the journal, and removes what deleted streams left: steps 2 and 3 of the start.

use std::sync::Arc;

use liftbridge_commitlog::{Journal, JournalContent, Volume};
use liftbridge_metadata_raft::{
    Applied, CLUSTER_LEVEL, DeletedStream, EncryptionAtRest, Metadata, MetadataOptions, Ports, RaftStatus, Recovery,
};
use liftbridge_partition::{Missing, clean_stop, has_threads, settle_side_by_side};
use tokio::sync::watch;

use crate::config::BrokerConfig;
use crate::directories;
use crate::errors::StartError;
use crate::start::begin::unusable;
use crate::start::identity::{Identity, check_identity};

/// The opened metadata.
pub(super) struct Opened {
    pub(super) metadata: Metadata,
    pub(super) recovery: Recovery,
    pub(super) journal: Arc<Journal>,
    /// Deleted streams whose files are still there.
    pub(super) unremoved: Vec<DeletedStream>,
    pub(super) missing: Missing,
}

/// Blocks on file I/O.
pub(super) fn open_metadata(
    config: &BrokerConfig,
    identity: &Identity,
    deliver: impl Fn(Applied) + Send + 'static,
    stand: watch::Sender<RaftStatus>,
) -> Result<Opened, StartError> {
    let volume = &*config.volume;
    let options = MetadataOptions {
        snapshot_threshold: config.snapshot_threshold,
        snapshot_retain: config.snapshot_retain,
        new_feature_level: config.cluster.feature_level_offered(CLUSTER_LEVEL),
        may_found: !identity.had_streams,
        session_timeout: config.cluster.session_timeout(),
        voters: config.cluster.voter_settings(),
        unclean_elections: config.cluster.unclean_elections,
        seed: rand::random(),
        at_rest: EncryptionAtRest { keys: config.keys.clone(), encrypts: config.stream_defaults.encryption },
        ..MetadataOptions::new(format!("{:032x}", rand::random::<u128>()))
    };
    let peers = Arc::clone(&config.cluster.peers);
    let ports = Ports {
        deliver: Box::new(deliver),
        send: Box::new(move |to, message| peers.send_metadata(to, message.into())),
        stand: Box::new(move |raft_status| drop(stand.send_replace(raft_status.clone()))),
    };
    let open = if has_threads() { Metadata::open } else { Metadata::open_without_thread };
    let (metadata, recovery) = open(volume, &options, ports).map_err(|error| match error.is_lasting() {
        true => StartError::Unreadable { reason: error.to_string() },
        false => StartError::Metadata { reason: error.to_string() },
    })?;
    check_identity(&metadata, identity, recovery.raft_id)?;
    identity.write_down(volume)?;
    let missing =
        clean_stop::begin(volume, config.stream_defaults.sync, config.boot_id.as_deref()).map_err(unusable)?;
    if let Some(warning) = missing.warning() {
        tracing::warn!("{warning}");
    }
    // The doubt has to be on the disk first, because opening the journal removes its files.
    let missing =
        if report_journal_damage(volume)? { clean_stop::doubt_all_streams(volume).map_err(unusable)? } else { missing };
    let journal = Journal::open_with_threads(Arc::clone(&config.volume), config.syncs.journal, settle_side_by_side)
        .map_err(|error| StartError::Storage { reason: error.to_string() })?;
    if let Err(error) = directories::remove_leftovers(volume) {
        tracing::warn!(%error, "could not remove files left by interrupted deletions; the next start tries again");
    }
    let unremoved = directories::remove_streams(volume, recovery.deleted.clone());
    if unremoved.is_empty() {
        metadata.carried_out(recovery.index);
    }
    Ok(Opened { metadata, recovery, journal, unremoved, missing })
}

/// Logs the damaged files of the journal. Returns whether there are any.
fn report_journal_damage(volume: &dyn Volume) -> Result<bool, StartError> {
    let files =
        JournalContent::damaged_files(volume).map_err(|error| StartError::Storage { reason: error.to_string() })?;
    for file in &files {
        tracing::error!(%file, "the journal is damaged: if the machine has crashed, acknowledged messages of any stream may \
            be missing here. Replicas on other servers may have them. Check the disk");
    }
    Ok(!files.is_empty())
}
