//! The operator of the queue. It replays dead letters during the accidents, and seeks after them, because a seek needs
//! an answer from each leader and a queue without workers.

use std::time::Duration;

use liftbridge_types::Offset;

use super::World;
use crate::cluster::checkers::Position;
use crate::cluster::replica::Replica;

/// How far before the end of its partition a seek may lead.
const SEEK_DISTANCE_MAX: u64 = 30;
/// How often a seek is sent, and the pause before each request.
const SEEK_REQUESTS_MAX: u32 = 60;
const SEEK_PAUSE: Duration = Duration::from_millis(700);

impl World {
    pub(super) fn create_queue(&mut self) -> Result<(), String> {
        let order = self.queueing.order;
        self.serve_anywhere(|client| client.create_queue(order))
    }

    pub(super) fn describe_queue(&mut self) -> Result<(), String> {
        let now = self.now;
        self.serve_anywhere(|client| client.describe_queue(now))
    }

    /// Replays one letter, which may have been replayed before.
    pub(super) fn replay_letter(&mut self) -> Result<(), String> {
        let letters = &self.queueing.first_letters;
        if letters.is_empty() {
            return Ok(());
        }
        let (&number, &letter) = letters.iter().nth(self.dice.index(letters.len())).expect("there are so many");
        let now = self.now;
        self.rules.queued.on_replay_sent(number, now);
        self.serve_anywhere(|client| client.replay(now, letter, number))
    }

    /// Ends the workers, and moves the queue in one partition. Its leader may be killed right after the answer.
    /// Returns `false` if this world does not allow the test.
    pub(super) fn try_seek(&mut self) -> Result<bool, String> {
        if !self.has_queue() || self.has_rot_in_queue() {
            return Ok(false);
        }
        let Some((leader, partition)) = self.some_replica(Replica::leads_queue) else { return Ok(false) };
        let distance = self.dice.below(SEEK_DISTANCE_MAX) >> self.dice.below(3);
        let offset = Offset::new(self.rules.watermarks.highest(partition).get().saturating_sub(distance));
        let position = Position { partition, offset };
        self.trace.tell(format!("{:?} the queue is moved to {position}", self.now));
        self.transacting.busy_until = self.now;
        self.queueing.connections.clear();

        let mut request_count = 0;
        let mut next_request_at = self.now + SEEK_PAUSE;
        while !self.rules.queued.is_seek_confirmed() {
            if self.has_given_up_queue() {
                return Ok(false);
            }
            if request_count > SEEK_REQUESTS_MAX {
                return Err(format!("a queue without workers cannot be moved to {position}"));
            }
            self.short_beat()?;
            self.keep_running()?;
            if self.now >= next_request_at && !self.rules.queued.is_seek_confirmed() {
                request_count += 1;
                next_request_at = self.now + SEEK_PAUSE;
                self.rules.queued.on_seek_sent(position, self.now);
                self.serve_anywhere(|client| client.seek_queue(position))?;
            }
        }
        if self.dice.percent(50) {
            self.trace.tell(format!("{:?} server {leader} is killed", self.now));
            self.end(leader);
        }
        Ok(true)
    }
}
