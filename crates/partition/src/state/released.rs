//! A partition that only other brokers keep from now on. Its files are removed here. If this broker is to keep the
//! partition again, it begins with an empty log. The assignment changes only when all replicas that stay have every
//! committed record.

use liftbridge_commitlog::LogEnds;
use liftbridge_types::Damage;

use crate::errors::PublishError;
use crate::state::partition_core::State;
use crate::state::status::RunState;
use crate::turn::Turn;

impl Turn<'_> {
    /// Removes the partition's files if this broker is not among its replicas any more, and opens it if this broker
    /// is one again. Returns `true` if this broker does not keep the partition.
    pub(crate) fn follow_replica_set(&mut self) -> bool {
        let is_kept_here = self.core.metadata.assignment.replicas.iter().any(|life| life.id == self.context.broker_id);
        match (&self.core.state, is_kept_here) {
            (State::Deleted | State::Stopped, _) => {}
            (State::Released, true) => {
                self.core.state = State::Paused;
                self.context.published_state.show_closed(RunState::Paused, false);
                if !self.core.metadata.is_paused {
                    self.open_if_closed();
                }
            }
            (State::Released, false) | (_, true) => {}
            (_, false) => self.become_released(),
        }
        !is_kept_here
    }

    fn become_released(&mut self) {
        tracing::info!(stream = %self.context.route.stream, partition = %self.context.route.partition,
            "this partition moved to other servers: its files here are removed");
        if let State::Open(replica) = &mut self.core.state {
            replica.resign(&PublishError::LeadershipMoved);
            replica.open.log.mark_deleted();
        }
        self.core.found_end = None;
        self.context.server.known_logs.doubted().forget(self.context.log_key());
        // Files are closed before they are removed.
        self.core.state = State::Released;
        self.context.published_state.show_leading(None);
        self.context.published_state.show_closed(RunState::Released, false);
        self.context.published_state.show_damage(&Damage::default());
        self.context.published_state.show_ends(&LogEnds::default(), Default::default());
        if let Err(error) = self.context.remove_files() {
            tracing::warn!(stream = %self.context.route.stream, partition = %self.context.route.partition, %error,
                "could not remove the files of a partition that moved to other servers: the next start tries again");
        }
    }
}
