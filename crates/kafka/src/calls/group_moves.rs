//! Tells an operator's move of a group from a commit, for the audit log.
//!
//! Kafka's tools move a group by a commit without a member. A consumer that assigns its partitions itself sends the
//! same request, but its group has usually never had members, and it commits again and again.

use std::time::Duration;

use liftbridge_groups::kafka::Groups;
use liftbridge_kafka_codec::ErrorCode;
use tokio::time::Instant;

use crate::session::Client;

/// So many commits of one connection for one group count as moves, unless there is a pause between them.
const MOVES_IN_A_ROW_MAX: u32 = 10;
const PAUSE: Duration = Duration::from_mins(5);

/// The latest commits without a member on one connection.
#[derive(Debug, Default)]
pub(crate) struct LatestMoves {
    group: String,
    count: u32,
    at: Option<Instant>,
}

impl LatestMoves {
    /// Returns whether this one still counts as a move.
    fn add(&mut self, group: &str, now: Instant) -> bool {
        if self.group != group || self.at.is_none_or(|at| now - at >= PAUSE) {
            *self = Self { group: group.to_owned(), ..Self::default() };
        }
        self.at = Some(now);
        self.count = self.count.saturating_add(1);
        self.count <= MOVES_IN_A_ROW_MAX
    }
}

/// Whether a commit without a member is recorded as a move.
pub(super) async fn is_move(client: &Client, group: &str) -> Result<bool, ErrorCode> {
    // This is the default name of Java's admin client.
    if client.caller.client_id().is_some_and(|id| id.starts_with("adminclient-")) {
        return Ok(true);
    }
    if !client.latest_moves.lock().add(group, Instant::now()) {
        return Ok(false);
    }
    let has_had_members = |groups: &Groups| groups.get(group).is_some_and(|it| !it.protocol_type.is_empty());
    client.context.peek_at_groups(group, has_had_members).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_commits_again_and_again_is_no_operator() {
        let mut latest = LatestMoves::default();
        let now = Instant::now();
        assert_eq!((0..100).filter(|_| latest.add("billing", now)).count(), 10);
        assert!(latest.add("billing", now + PAUSE));
    }
}
