//! Begins subscriptions, and finds offsets by position. Readers need no turn of the partition.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_commitlog::LogView;
use liftbridge_pool::Claim;
use liftbridge_types::Offset;

use crate::errors::SubscribeError;
use crate::partition::Partition;
use crate::read::both_tiers::FoundTimes;
use crate::read::position::{LogBounds, LogByClock, ReadRange, TimeIndex, needs_lookup, resolve};
use crate::read::subscription::Subscription;
use crate::read::visibility::readable_end;
use crate::requests::{Isolation, StartPosition, StopPosition};
use crate::state::{RunState, StateSnapshot};

impl Partition {
    /// Begins a subscription. It does not resume a paused partition, but fails. Cancel safe: nothing exists until
    /// it returns.
    pub async fn subscribe_for(
        self: &Arc<Self>,
        owner: Option<&Owner>,
        start: StartPosition,
        stop: StopPosition,
        reverse: bool,
        isolation: Isolation,
    ) -> Result<Subscription, SubscribeError> {
        self.readable()?;
        let limit = self.context.server.limits.subscriptions_max;
        let permit =
            self.context.server.admit_subscription(owner).ok_or(SubscribeError::TooManySubscriptions { limit })?;
        self.begin_subscription(start, stop, reverse, isolation, Some(permit)).await
    }

    /// A subscription without an owner.
    #[cfg(test)]
    pub(crate) async fn subscribe(
        self: &Arc<Self>,
        start: StartPosition,
        stop: StopPosition,
        reverse: bool,
    ) -> Result<Subscription, SubscribeError> {
        self.subscribe_for(None, start, stop, reverse, Isolation::default()).await
    }

    /// The first committed offset at or after `start`, or the high watermark if there is none.
    pub async fn find(self: &Arc<Self>, start: StartPosition) -> Result<Offset, SubscribeError> {
        let (seen, view) = self.readable()?;
        let start = self.with_newest(start, &seen, &view, Isolation::default()).await;
        match self.lookup(start, StopPosition::OnCancel, false, self.bounds(&seen, &view), view).await? {
            ReadRange::Forward { next, .. } => Ok(next),
            ReadRange::Reverse { lowest, .. } => Ok(lowest),
        }
    }

    /// Begins a subscription of this server itself, which the limit on subscriptions does not stop.
    pub async fn subscribe_unbounded(
        self: &Arc<Self>,
        start: StartPosition,
        stop: StopPosition,
    ) -> Result<Subscription, SubscribeError> {
        self.begin_subscription(start, stop, false, Isolation::default(), None).await
    }

    async fn begin_subscription(
        self: &Arc<Self>,
        start: StartPosition,
        stop: StopPosition,
        reverse: bool,
        isolation: Isolation,
        permit: Option<Claim>,
    ) -> Result<Subscription, SubscribeError> {
        let (seen, view) = self.readable()?;
        let seen = isolation.sees(seen);
        let bounds = self.bounds(&seen, &view);
        if !reverse && start.is_beyond(seen.log_end) && !self.knows_log_end(&seen) {
            return Err(SubscribeError::NotLeader);
        }
        let start = if reverse { start } else { self.with_newest(start, &seen, &view, isolation).await };
        let range = if needs_lookup(start, stop) {
            let found = self.lookup(start, stop, reverse, bounds, view.clone()).await;
            // The log may have been closed meanwhile, and another one opened. Then the offsets found are of no use.
            let (now, _) = self.readable()?;
            if now.generation != seen.generation {
                return Err(SubscribeError::Paused);
            }
            found?
        } else {
            resolve(start, stop, reverse, bounds, &LogByClock { view: &view, now: self.context.server.now() })?
        };
        Ok(Subscription::new(Arc::clone(self), view, seen.generation, range, permit).with_isolation(isolation))
    }

    /// Turns `Latest` into the offset of the newest message. While the last records are not committed, a reader begins
    /// with them.
    async fn with_newest(
        self: &Arc<Self>,
        start: StartPosition,
        seen: &StateSnapshot,
        view: &LogView,
        isolation: Isolation,
    ) -> StartPosition {
        let end = seen.newest_end();
        if !matches!(start, StartPosition::Latest) || readable_end(seen) < end {
            return start;
        }
        let all = ReadRange::Reverse { end, lowest: self.log_start(view) };
        let newest = Subscription::new(Arc::clone(self), view.clone(), seen.generation, all, None)
            .with_isolation(isolation)
            .newest_offset()
            .await;
        newest.and_then(|offset| i64::try_from(offset.get()).ok()).map_or(start, StartPosition::Offset)
    }

    /// Whether there are certainly no records beyond the end of its log. A replica that is cut off may believe for
    /// a while that it has everything. A subscriber that has read further from another replica would get messages
    /// twice if it began at the end of this log.
    fn knows_log_end(&self, seen: &StateSnapshot) -> bool {
        !self.is_replicated() || seen.leads && !self.is_lapsed()
    }

    /// The state of its log and a view for reading it, or why it cannot be read.
    pub(super) fn readable(&self) -> Result<(StateSnapshot, LogView), SubscribeError> {
        let (seen, view) = self.context.published_state.view();
        match (&seen.state, view) {
            (RunState::Paused, _) => Err(SubscribeError::Paused),
            (RunState::Released, _) => Err(SubscribeError::NotLeader),
            (RunState::Deleted, _) => Err(SubscribeError::NotFound),
            (RunState::Stopped, _) => Err(SubscribeError::ShuttingDown),
            (RunState::Open | RunState::Offline { .. }, Some(view)) => Ok((seen, view)),
            (RunState::Offline { reason }, None) => Err(SubscribeError::Reader { reason: reason.clone() }),
            (RunState::Open, None) => Err(SubscribeError::Reader { reason: "log is not open".to_owned() }),
        }
    }

    /// Resolves positions that name a time, which reads the log.
    async fn lookup(
        self: &Arc<Self>,
        start: StartPosition,
        stop: StopPosition,
        reverse: bool,
        bounds: LogBounds,
        view: LogView,
    ) -> Result<ReadRange, SubscribeError> {
        let (now, local) = (self.context.server.now(), view.clone());
        let start_time = if let StartPosition::Timestamp(time) = start { Some(time) } else { None };
        let stop_time = if let StopPosition::Timestamp(time) = stop { Some(time) } else { None };
        let lookup = self.blocking(move || {
            let log = LogByClock { view: &local, now };
            let first = start_time.map(|time| (time, log.first_at_or_after(time, bounds.log_end)));
            (first, stop_time.map(|time| (time, log.last_at_or_before(time, bounds.log_end))))
        });
        let (first, last) =
            lookup.await.map_err(|error| SubscribeError::TimestampLookup { reason: error.to_string() })?;
        let first = match first {
            Some((time, local)) => Some(self.first_in_both(&view, time, local).await?),
            None => None,
        };
        let last = match last {
            Some((time, local)) => Some(self.last_in_both(&view, time, local).await?),
            None => None,
        };
        resolve(start, stop, reverse, bounds, &FoundTimes { first: first.into(), last: last.into() })
    }

    fn bounds(&self, seen: &StateSnapshot, view: &LogView) -> LogBounds {
        let StateSnapshot { log_end, readonly, .. } = *seen;
        LogBounds {
            log_start: self.log_start(view),
            log_end,
            high_watermark: seen.high_watermark,
            readable_end: readable_end(seen),
            newest_end: seen.newest_end(),
            readonly,
        }
    }
}
