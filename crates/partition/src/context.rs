//! What all parts of one partition use: its names, what it shows to readers, its counters, and the server's resources.

use std::sync::{Arc, OnceLock};

use liftbridge_commitlog::LogView;
use liftbridge_commitlog::{CommitLog, LogError, LogKeys, Storage};
use liftbridge_replication::{Assignment, FollowerEffect, Message};
use liftbridge_subject_index::RemovedOffsets;
use liftbridge_types::{BrokerId, StreamId};
use liftbridge_types::{JetStreamSettings, Offset, StreamSettings};
use metrics::Histogram;
use parking_lot::Mutex;

use crate::files::{KeptCopy, LogKey, place_of};
use crate::links::PartitionMessage;
use crate::replica::{MetadataChange, MetadataRequest};
use crate::requests::PartitionRoute;
use crate::server_resources::ServerResources;
use crate::state::PublishedState;
use crate::state::indexing::{IndexedLog, Indexing};
use crate::traffic::PartitionTraffic;
use crate::transactions::Joins;

/// What all parts of one partition use. It knows neither the partition's state nor its turns.
#[derive(Debug)]
pub(crate) struct PartitionContext {
    pub(crate) server: Arc<ServerResources>,
    pub(crate) route: Arc<PartitionRoute>,
    /// Where its files are on the volume, or will be once it has a record.
    pub(crate) directory: String,
    /// The id of its stream. A stream that is created again under the same name has another id.
    pub(crate) stream_id: StreamId,
    /// This broker.
    pub(crate) broker_id: BrokerId,
    pub(crate) published_state: PublishedState,
    pub(crate) joins: Mutex<Joins>,
    /// Set if it belongs to a JetStream stream.
    pub(crate) indexing: OnceLock<Box<Indexing>>,
    pub(crate) traffic: PartitionTraffic,
    /// Time from append to commit. Measured since this broker first led the partition.
    pub(crate) commit_lag: OnceLock<Histogram>,
}

impl PartitionContext {
    /// Whether another broker may lead it by now, because this server has not heard from the controller for too
    /// long.
    pub(crate) fn is_lapsed(&self) -> bool {
        self.server.is_session_lapsed() && self.published_state.is_replicated()
    }

    /// Begins or goes on to index the subjects, if these are the settings of a JetStream stream.
    pub(crate) fn index_under(&self, settings: &StreamSettings) {
        let configs = &settings.topic_configs;
        if let Some(mut settings) = JetStreamSettings::of(configs) {
            // A mirror learns late that its source has raised a limit, and its readers would skip what it had hidden.
            // So it loses only what its source truncates or removes, and what retention does. The limit for each
            // subject stays: a reader that it makes skip a message gets a newer one.
            if configs.has_inflow() {
                settings.messages_max = None;
                settings.bytes_max = None;
                settings.age_max = None;
            }
            let indexing = self.indexing.get_or_init(|| Box::new(Indexing::new(settings.clone())));
            indexing.set_settings(settings, &self.published_state);
            indexing.set_copy(configs.has_inflow());
        }
    }

    /// The offsets of the single messages that a JetStream stream has removed, if there are any.
    pub(crate) fn removed(&self) -> Option<RemovedOffsets> {
        Some(self.indexing.get()?.shown_removals()?.offsets).filter(|offsets| !offsets.read().is_empty())
    }

    /// The metadata says that the messages before this offset are removed.
    pub(crate) fn note_purged(&self, start: Offset) {
        if let Some(indexing) = self.indexing.get() {
            indexing.note_purged(start);
        }
    }

    pub(crate) fn indexed_log<'a>(&'a self, view: &'a LogView, generation: u64, end: Offset) -> IndexedLog<'a> {
        IndexedLog { server: &self.server, state: &self.published_state, view, generation, end }
    }

    /// Sends a message to another replica.
    pub(crate) fn send(&self, to: &BrokerId, message: Message) {
        let (stream, partition) = (self.stream_id, self.route.partition);
        self.server.links.send(to, PartitionMessage { stream, partition, message });
    }

    /// Sends the follower's messages, after an event that can lead to nothing else.
    pub(crate) fn send_messages(&self, effects: Vec<FollowerEffect>) {
        for effect in effects {
            if let FollowerEffect::Send { to, message } = effect {
                self.send(&to, message);
            }
        }
    }

    /// Asks for a metadata change.
    pub(crate) fn request(&self, change: MetadataChange) {
        self.server.request(MetadataRequest {
            route: Arc::clone(&self.route),
            stream: self.stream_id,
            change,
            replaced_count: 0,
        });
    }

    /// Asks for another leader that can be reached and has every committed record, as far as the metadata log says.
    /// `leaves` says whether this broker also leaves the in-sync replicas.
    pub(crate) fn request_another_leader(&self, assignment: &Assignment, leaves: bool) {
        let Assignment { epoch, in_sync, eligible, .. } = assignment;
        let mut others = in_sync.iter().chain(eligible).filter(|id| **id != self.broker_id);
        if let Some(to) = others.find(|id| self.server.links.is_linked(id)) {
            self.request(MetadataChange::MoveLeader { epoch: *epoch, to: to.clone(), leaves });
        }
    }

    /// The directory with its files.
    pub(crate) fn storage(&self) -> Arc<dyn Storage> {
        self.server.settler.journal().directory(&self.directory)
    }

    /// Removes the partition's directory, and its messages from the journal.
    pub(crate) fn remove_files(&self) -> std::io::Result<()> {
        self.server.volume.remove_directory(&self.directory)?;
        self.server.settler.on_log_removed(&self.directory);
        Ok(())
    }

    /// Takes the partition's directory out of use, and hands it to the broker.
    pub(crate) fn release_files(&self) -> std::io::Result<()> {
        let parent = self.directory.rsplit_once('/').map_or("", |(parent, _)| parent);
        let copy =
            KeptCopy::release(&*self.server.volume, self.stream_id, parent, self.route.partition, self.server.now())?;
        self.server.released_copies.lock().push(copy);
        self.server.settler.on_log_removed(&self.directory);
        Ok(())
    }

    /// The key of its log among the logs known to this server.
    pub(crate) fn log_key(&self) -> LogKey {
        (self.stream_id, self.route.partition)
    }

    /// Notes that its log may have lost records that this replica has confirmed. The only replica of a partition
    /// goes on with what it has, so it needs no note.
    pub(crate) fn doubt_log(&self) {
        if self.published_state.is_replicated()
            && let Err(error) = self.server.known_logs.doubted().add(self.log_key())
        {
            tracing::error!(stream = %self.route.stream, partition = %self.route.partition, %error,
                "could not note that acknowledged messages may be missing here: trying again. If the disk stays \
                 unwritable, restart the machine and not only the server");
        }
    }

    /// The keys that encrypt its log. The name of the directory identifies stream and partition for good.
    pub(crate) fn log_keys(&self) -> LogKeys {
        LogKeys { ring: self.server.keys.clone(), place: self.directory.as_str().into() }
    }

    /// The error text with the full path of the partition's directory. The log knows only the names of its files.
    pub(crate) fn in_place(&self, error: &dyn std::fmt::Display) -> String {
        format!("{error}, in `{}`", self.place())
    }

    /// The full path of the partition's directory.
    pub(crate) fn place(&self) -> String {
        place_of(&*self.server.volume, &self.directory)
    }

    /// Notes it and warns if the newest message has a time ahead of this server's clock.
    pub(crate) fn compare_clock(&self, log: &mut CommitLog) {
        self.server.clock_warning.compare(log, &*self.server.clock, &self.route);
    }

    /// Warns if known damage could not be noted in the log.
    pub(crate) fn warn_unless_noted(&self, noted: Result<(), LogError>) {
        if let Err(error) = noted {
            tracing::warn!(stream = %self.route.stream, partition = %self.route.partition, %error,
                "could not record the damaged ranges: after a restart they have to be found again");
        }
    }
}
