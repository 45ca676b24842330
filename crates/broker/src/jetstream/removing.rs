//! Removes single messages of a JetStream stream that this server leads.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{AlterStream, Command, REMOVALS_LEVEL};
use liftbridge_subject_index::{Erasure, NotLoaded, OffsetSet, Selection, SubjectFilter, SubjectIndex};
use liftbridge_types::{JetStreamSettings, Offset, SettingOverrides, StreamId};
use tokio::time::Instant;

use super::{IndexEffort, JetStreamUnavailable};
use crate::broker::JetStreamCalls;
use crate::errors::LevelNotReached;

/// A long removal is committed in parts, when it has so many ranges or has searched for so long. So its memory has a
/// bound, and a client that has given up need not begin anew.
const PART_RANGES: usize = 65_536;
const PART_TIME: Duration = Duration::from_secs(1);

/// Which messages a filtered purge removes.
#[derive(Clone, Debug)]
pub struct Purge {
    /// Their subjects.
    pub filter: SubjectFilter,
    /// The messages from this offset on stay.
    pub end: Offset,
    /// So many of the newest ones stay.
    pub kept_count: u64,
}

impl JetStreamCalls<'_> {
    /// Checks that all servers of the cluster can remove single messages.
    ///
    /// # Errors
    /// When some server is too old for that.
    pub fn check_removals_level(self) -> Result<(), LevelNotReached> {
        self.broker.check_level(REMOVALS_LEVEL)
    }

    /// Removes the messages at these offsets. When it returns, no reader gets them any more.
    ///
    /// # Errors
    /// When this server does not lead the stream, or cannot commit now. They may be removed all the same.
    #[boxed]
    pub async fn remove(self, id: StreamId, offsets: &OffsetSet, erasure: Erasure) -> Result<(), JetStreamUnavailable> {
        let replica = self.leading_replica(id).await?;
        if !replica.has_removals() {
            let name = replica.route().stream.clone();
            let mut changes = SettingOverrides::default();
            changes.topic_configs.set(JetStreamSettings::REMOVALS, "true");
            let is_same = self.stream(name.as_str()).is_some_and(|stream| stream.id == id);
            let command = Command::AlterStream(AlterStream { name, changes, unset: Vec::new() });
            if !is_same || self.broker.reach(command).await.is_err() || !replica.has_removals() {
                return Err(JetStreamUnavailable::because("the cluster cannot commit a change now"));
            }
        }
        replica.remove(offsets, erasure).await.map_err(JetStreamUnavailable::because)
    }

    /// Carries out a filtered purge, and returns how many messages it has removed.
    ///
    /// # Errors
    /// See [`Self::remove`].
    #[boxed]
    pub async fn purge(self, id: StreamId, owner: Option<&Owner>, purge: Purge) -> Result<u64, JetStreamUnavailable> {
        let Purge { filter, end, kept_count } = purge;
        let kept = filter.clone();
        let bounds = move |index: &SubjectIndex| {
            let first_kept = if kept_count == 0 { index.end() } else { index.start_of_last(&kept, kept_count)? };
            Ok(index.start()..first_kept.min(end))
        };
        let offsets = self.ask_index(id, owner, IndexEffort::Large, bounds).await?;
        self.remove_selected(id, owner, vec![offsets], move |index, rest| index.select_matching(&filter, rest)).await
    }

    /// Removes what the steps of `select` find among these ascending offsets. Returns how many messages that were.
    pub(super) async fn remove_selected(
        self,
        id: StreamId,
        owner: Option<&Owner>,
        offsets: Vec<Range<Offset>>,
        select: impl Fn(&SubjectIndex, &Range<Offset>) -> Result<Selection, NotLoaded> + Clone + Send + Sync + 'static,
    ) -> Result<u64, JetStreamUnavailable> {
        let mut count = 0;
        let mut rest = VecDeque::from(offsets);
        while !rest.is_empty() {
            let began = Instant::now();
            let mut part = OffsetSet::default();
            while part.range_count() < PART_RANGES
                && began.elapsed() < PART_TIME
                && let Some(offsets) = rest.pop_front()
            {
                let select = select.clone();
                let end = offsets.end;
                let step = self.ask_index(id, owner, IndexEffort::Large, move |index| select(index, &offsets)).await?;
                part.extend(step.offsets);
                count += step.count;
                if step.next < end {
                    rest.push_front(step.next..end);
                }
            }
            if !part.is_empty() {
                self.remove(id, &part, Erasure::WhenWorthwhile).await?;
            }
        }
        Ok(count)
    }

    /// Removes the messages whose time to live is over. Returns whether there were any.
    #[boxed]
    pub(super) async fn remove_expired(self, id: StreamId) -> Result<bool, JetStreamUnavailable> {
        // A clock that may be far ahead must remove nothing.
        if !self.node.replicas.clock.is_confirmed() {
            return Ok(false);
        }
        let now = self.now();
        let expired = self.ask_index(id, None, IndexEffort::Small, move |index| Ok(index.expired(now))).await?;
        if expired.is_empty() {
            return Ok(false);
        }
        self.remove(id, &expired, Erasure::WhenWorthwhile).await.map(|()| true)
    }
}
