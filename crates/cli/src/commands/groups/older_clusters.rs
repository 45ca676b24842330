//! What `groups seek` and `groups lag` do with a cluster below feature level 16, which has no calls for them. The rules
//! belong to the server (`read/seek.rs` in the broker), and one table of cases holds this copy against them.

use std::ops::Range;

use futures_util::StreamExt;
use liftbridge_client::{Client, ExplainedLog, Offset, PartitionName, Start, Stop, Subscribe, SubscribeError};
use liftbridge_types::offsets_in_gaps;

use crate::failure::Failure;

/// What the lookup of a time does with a paused partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfPaused {
    Resume,
    Refuse,
}

/// A partition's log, as a group sees it.
#[derive(Clone, Debug)]
pub(super) struct LogOfGroup {
    /// Its high watermark leaves out the markers and the aborted messages at the end.
    pub(super) offsets: ExplainedLog,
    /// The markers and aborted messages right before the oldest open transaction.
    markers: Range<Offset>,
}

impl LogOfGroup {
    /// Asking does not resume a paused partition.
    pub(super) async fn fetch(client: &Client, name: &PartitionName) -> Result<Self, Failure> {
        let explained = client.explain_partition(&name.stream, name.partition).await?;
        if let Some(failure) = explained.leader_failure {
            return Err(failure.into());
        }
        let log = explained.log.ok_or_else(|| Failure::NoLeader { partition: name.clone() })?;
        let Some(ends) = client.message_ends(&name.stream, name.partition).await? else {
            return Ok(Self { offsets: log, markers: Range::default() });
        };
        let high_watermark = ends.message_end.max(log.log_start).min(log.high_watermark);
        Ok(Self { offsets: ExplainedLog { high_watermark, ..log }, markers: ends.visible_end..ends.decided_end })
    }

    /// The number of messages that a group has not processed yet. `None` if its position is beyond the end. `gaps` are
    /// the offsets that takeovers have skipped.
    pub(super) fn lag(&self, position: Option<Offset>, gaps: &[Range<Offset>]) -> Option<u64> {
        let count =
            |offsets: &Range<Offset>| offsets.end.since(offsets.start).saturating_sub(offsets_in_gaps(gaps, offsets));
        let waiting = position.unwrap_or_default().max(self.offsets.log_start)..self.offsets.high_watermark;
        let markers = self.markers.start.max(waiting.start)..self.markers.end.min(waiting.end);
        (waiting.start <= self.offsets.log_end).then(|| count(&waiting).saturating_sub(count(&markers)))
    }
}

/// The next message of a group that is at `from` and moves to `to`.
pub(super) async fn offset_of(
    client: &Client,
    name: &PartitionName,
    from: Option<Offset>,
    to: Start,
    if_paused: IfPaused,
) -> Result<Offset, Failure> {
    let log = LogOfGroup::fetch(client, name).await?.offsets;
    // The group may be past the newest message already, behind markers and aborted messages.
    let end = from.filter(|from| *from <= log.log_end).unwrap_or_default().max(log.high_watermark);
    // The position may lie in or behind an open transaction.
    let subscribe = Subscribe::new(name.stream.clone()).partition(name.partition).start(to).read_uncommitted();
    let offset = match to {
        Start::Earliest => log.log_start,
        Start::NewOnly => end,
        Start::Offset(offset) if offset > log.log_end => {
            return Err(Failure::BeyondEnd { partition: name.clone(), offset, end: log.log_end });
        }
        Start::Offset(offset) => offset,
        Start::Latest => {
            let Some(last) = log.high_watermark.previous() else { return Ok(Offset::ZERO) };
            // The last offsets may have no message. Only the leader of a running partition can tell.
            match first_offset(client, subscribe.stop(Stop::Offset(last))).await {
                Err(SubscribeError::Paused(_)) => last,
                found => found?.map_or(last, |offset| offset.min(last)),
            }
        }
        Start::Time(_) => {
            let subscribe = if if_paused == IfPaused::Resume { subscribe.resume() } else { subscribe };
            match first_offset(client, subscribe.stop(Stop::Latest)).await {
                Err(SubscribeError::Paused(partition)) => return Err(Failure::PausedTimes { partition }),
                found => found?.unwrap_or(end),
            }
        }
    };
    Ok(offset.max(log.log_start))
}

async fn first_offset(client: &Client, subscribe: Subscribe) -> Result<Option<Offset>, SubscribeError> {
    match client.subscribe(subscribe).await {
        Ok(mut messages) => Ok(messages.next().await.transpose()?.map(|message| message.offset)),
        Err(SubscribeError::NothingToRead { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_are_not_kept_any_more_do_not_count_as_lag() {
        let offsets =
            ExplainedLog { log_start: Offset::new(10), high_watermark: Offset::new(15), log_end: Offset::new(17) };
        let log = LogOfGroup { offsets, markers: Range::default() };
        let lags = [None, Some(3), Some(12), Some(15), Some(17), Some(18)].map(|at| log.lag(at.map(Offset::new), &[]));
        assert_eq!(lags, [Some(5), Some(5), Some(3), Some(0), Some(0), None]);
    }
}
