//! How a partition begins on this server: its log is opened, unless it is paused. Then only how far the log goes is
//! shown, as before the server stopped. If the log was closed cleanly, it is not opened for that. No file stays open.

use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex};

use crate::context::PartitionContext;
use crate::host::PartitionHost;
use crate::partition::Partition;
use crate::partition_spec::PartitionSpec;
use crate::state::metadata::PartitionMetadata;
use crate::state::opening::{LogOpening, NotOpened};
use crate::state::partition_core::{Core, Schedule, State};
use crate::state::published_state::PublishedState;
use crate::state::status::RunState;
use crate::traffic::PartitionTraffic;
use crate::turn::{Activity, Mailbox, Turn};

impl PartitionHost {
    /// Opens a partition and recovers its log if necessary. Blocks on file I/O. Never fails: if the log cannot be
    /// opened, the partition is offline and says why.
    pub fn open(self: &Arc<Self>, spec: PartitionSpec) -> Arc<Partition> {
        let policy = self.policy(&spec.settings).into();
        let context = Arc::new(PartitionContext {
            server: Arc::clone(&self.server),
            route: spec.route,
            directory: spec.directory,
            stream_id: spec.stream_id,
            broker_id: spec.broker_id,
            published_state: PublishedState::new(RunState::Paused, spec.readonly),
            joins: Mutex::default(),
            indexing: OnceLock::new(),
            traffic: PartitionTraffic::new(&self.server.metrics.traffic),
            commit_lag: OnceLock::new(),
        });
        context.index_under(&spec.settings);
        context.note_purged(spec.assignment.purged_to);
        let metadata = PartitionMetadata {
            assignment: spec.assignment,
            incarnation: spec.incarnation,
            settings: spec.settings,
            readonly: spec.readonly,
            is_paused: spec.paused,
        };
        context.published_state.show_replicated(metadata.is_replicated());
        context.published_state.show_archived(spec.archived);
        context.published_state.show_tombstones_end(metadata.assignment.tombstones_end);
        let core = Core {
            state: State::Paused,
            metadata,
            found_end: None,
            has_missed_tombstones: false,
            schedule: Schedule::default(),
        };
        let partition = Arc::new(Partition {
            host: Arc::clone(self),
            context,
            policy,
            mailbox: Mutex::new(Mailbox::new(spec.paused)),
            time_notes: Mutex::default(),
            more_came: Condvar::new(),
            core: Mutex::new(core),
            activity: Activity::new(Arc::clone(&self.active)),
        });
        // No other thread knows the partition yet, so this is its first turn.
        let mut core = partition.core.lock();
        if spec.paused {
            show_paused(&partition.context, &core.metadata);
        } else {
            let mut turn = Turn::new(&partition, &mut core);
            turn.open_if_closed();
            // Recovery may have synced records that no note calls synced yet.
            if let Some(mut log) = turn.maintenance() {
                log.plan_note();
            }
        }
        drop(core);
        partition
    }
}

/// Shows how far the log of a paused partition goes. A log that was never begun has no files to look at.
fn show_paused(context: &Arc<PartitionContext>, metadata: &PartitionMetadata) {
    if !context.server.known_logs.has(context.log_key()) {
        return context.published_state.confirm_ends();
    }
    match (LogOpening { context, metadata }).ends() {
        Ok((ends, decided)) => {
            context.published_state.show_damage(&ends.damaged);
            context.published_state.show_ends(&ends, decided);
            context.published_state.show_trimmed(metadata.assignment.trimmed_to);
        }
        Err(NotOpened::Passing(reason) | NotOpened::Locked(reason) | NotOpened::Failed(reason)) => {
            tracing::warn!(stream = %context.route.stream, partition = %context.route.partition, %reason,
                "the log end of a paused partition is shown once it is resumed");
        }
    }
}
