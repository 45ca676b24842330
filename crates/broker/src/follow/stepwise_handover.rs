//! Moves the leaderships of a stopping server in steps, so that new leaders and their clients do not all begin at once.

use std::collections::HashSet;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Command, MoveLeader, OPERATIONS_LEVEL, ProposeError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::handover::TIMEOUT;
use crate::broker::LeadershipCalls;

/// The most moves in one step.
const BATCH_MAX: usize = 1000;
/// How many partitions without another in-sync replica the log names.
const NAMED_MAX: usize = 20;

/// How fast leaderships move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferPace {
    /// How many move in one step, if there is enough time.
    pub batch: usize,
    /// The pause between two steps.
    pub delay: Duration,
    /// The time for all steps.
    pub time_max: Duration,
}

impl TransferPace {
    /// The size of the next step, such that `left` leaderships move in four fifths of `time_left`. The rest of the time
    /// is for steps that take longer than the last one.
    fn batch_for(&self, left: usize, time_left: Duration, step_time: Duration) -> usize {
        let steps = (time_left / 5 * 4).as_micros() / (self.delay + step_time).as_micros().max(1);
        left.div_ceil(usize::try_from(steps).unwrap_or(usize::MAX).max(1)).max(self.batch).clamp(1, BATCH_MAX)
    }
}

impl LeadershipCalls<'_> {
    /// Begins the stop: hands the leaderships over in steps. Call [`Self::transfer_leaderships`] afterwards, for
    /// the rest. A cluster below feature level 8 has no steps.
    #[boxed]
    pub async fn transfer_leaderships_in_steps(self, pace: TransferPace) {
        if self.node.member.raft_status.borrow().alone {
            return;
        }
        if self.broker.check_level(OPERATIONS_LEVEL).is_ok() {
            let end = Instant::now() + pace.time_max;
            match timeout_at(end, self.move_in_steps(pace, end)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "a step has failed: the remaining leaderships move at once"),
                Err(_) => tracing::warn!("half of `shutdown.timeout` is over: the remaining leaderships move at once"),
            }
        }
        let streams = self.node.replicas.streams.all();
        let led = streams.iter().flat_map(|it| &it.partitions).filter(|it| it.leading_replica().is_some());
        let only_here: Vec<_> = led.filter(|it| it.in_sync().len() == 1).map(|it| it.route()).collect();
        if !only_here.is_empty() {
            let names = only_here.iter().take(NAMED_MAX).map(|route| format!("{}/{}", route.stream, route.partition));
            tracing::warn!(
                count = only_here.len(),
                first = Vec::from_iter(names).join(" "),
                "partitions have no other in-sync replica: they are unavailable until this server is back"
            );
        }
    }

    /// Takes steps until no leadership is left that can move, or this server no longer hears from a controller.
    async fn move_in_steps(self, pace: TransferPace, end: Instant) -> Result<(), ProposeError> {
        let member = &self.node.member;
        // A slow moment does not end the steps: an overloaded cluster needs them most.
        let reach = async |command| timeout(TIMEOUT, member.agreement.reach(command)).await.ok().transpose();
        while !member.is_cut_off() && reach(Command::AnnounceStop(member.broker_life())).await?.is_none() {}
        let (mut step_time, mut logged_batch, mut stuck) = (Duration::ZERO, 0, HashSet::new());
        let id_of = |one: &MoveLeader| (one.partition.stream_id, one.partition.partition);
        while !member.is_cut_off() {
            let began = Instant::now();
            let mut moves = member.metadata.state().leaderships_to_move(&member.id, usize::MAX);
            moves.retain(|one| !stuck.contains(&id_of(one)));
            let (left, batch) = (moves.len(), pace.batch_for(moves.len(), end - began, step_time));
            if left == 0 {
                break;
            }
            if batch >= 2 * logged_batch {
                tracing::info!(left, batch, delay = ?pace.delay, "handing leaderships over");
                logged_batch = batch;
            }
            moves.truncate(batch);
            // Stuck partitions wait for the last move, or they would delay every step.
            stuck.extend(self.move_leaders(moves).await?.iter().map(id_of));
            step_time = began.elapsed();
            if left > batch {
                sleep(pace.delay).await;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_grows_only_if_the_time_would_not_suffice() {
        let pace = TransferPace { batch: 10, delay: Duration::from_millis(100), time_max: Duration::from_secs(15) };
        let batch = |left, step_millis| pace.batch_for(left, pace.time_max, Duration::from_millis(step_millis));
        assert_eq!([batch(1200, 0), batch(5000, 0), batch(5000, 100), batch(1_000_000, 0)], [10, 42, 84, BATCH_MAX]);
        assert_eq!(pace.batch_for(500, Duration::ZERO, Duration::ZERO), 500);
    }
}
