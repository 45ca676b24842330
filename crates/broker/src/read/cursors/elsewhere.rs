//! Requests for cursors that another server keeps. Some clients send the requests for all cursors to the same
//! server. That server passes each one on to the leader of the cursor's partition, and returns the leader's answer.
//! The leader never passes a request on.

use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_groups::cursors::{CursorError, CursorName, FetchCursor, FoundCursor, SetCursor};
use liftbridge_metadata_raft::{LogIndex, PARTITIONS_PER_STREAM_MAX};
use liftbridge_transactions::TransactionError;
use liftbridge_types::{BrokerId, PartitionId, StreamId, group_of_cursor};
use tokio::time::Instant;

use crate::broker::CursorCalls;
use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::peers::PeerError;
use crate::peers::calls::ForCoordinator;
use crate::streams::CURSORS;

/// How long to wait for the leader's answer, unless the client gives less time. The leader itself gives up earlier.
const TIMEOUT: Duration = Duration::from_secs(7);

/// Which server the client sent its request to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    /// The server that keeps the cursor.
    Coordinator,
    /// Another server, which has passed the request on.
    Another,
}

impl CursorCalls<'_> {
    /// Sets a cursor, whichever server keeps it. When this returns, the change is committed.
    ///
    /// # Errors
    /// See [`CursorError`].
    #[boxed]
    pub async fn set_cursor(self, request: Authorized<SetCursor>) -> Result<(), CursorError> {
        let set = SetCursor { owner: request.owner().cloned(), ..request.into_request() };
        // An older coordinator would take the position for a plain one.
        if set.transaction.is_some() && !self.broker.transactions().are_on() {
            return Err(CursorError::Publish(TransactionError::LevelNotReached.into()));
        }
        self.check_partition(&set).await?;
        let Some((coordinator, partition)) = self.other_coordinator(&set.name).await else {
            return self.set_cursor_here(set, Asked::Coordinator).await;
        };
        let known = self.stream_of(&set.name);
        let call = ForCoordinator { request: set, known, timeout: self.time_for_coordinator() };
        let answered = self.node.member.peers.ask(&coordinator, call).await;
        answered.unwrap_or_else(|error| Err(unanswered(partition, &error)))
    }

    /// The position of a cursor, whichever server keeps it.
    ///
    /// # Errors
    /// See [`CursorError`].
    #[boxed]
    pub async fn fetch_cursor(self, request: Authorized<FetchCursor>) -> Result<FoundCursor, CursorError> {
        let fetch = request.into_request();
        let Some((coordinator, partition)) = self.other_coordinator(&fetch.name).await else {
            return self.fetch_cursor_here(fetch, Asked::Coordinator).await;
        };
        let known = self.stream_of(&fetch.name);
        let call = ForCoordinator { request: fetch, known, timeout: self.time_for_coordinator() };
        let answered = self.node.member.peers.ask(&coordinator, call).await;
        answered.unwrap_or_else(|error| Err(unanswered(partition, &error)))
    }

    /// Sets a cursor for a client of another server. `known` is the stream that has the name there.
    pub(crate) async fn set_cursor_for_another(
        self,
        set: SetCursor,
        known: Option<StreamId>,
    ) -> Result<(), CursorError> {
        self.hear_of_known(known).await?;
        self.set_cursor_here(set, Asked::Another).await
    }

    /// Looks up a cursor for a client of another server. `known` is the stream that has the name there.
    pub(crate) async fn fetch_cursor_for_another(
        self,
        fetch: FetchCursor,
        known: Option<StreamId>,
    ) -> Result<FoundCursor, CursorError> {
        self.hear_of_known(known).await?;
        self.fetch_cursor_here(fetch, Asked::Another).await
    }

    /// Refuses a position in a partition that its stream does not have, or that no stream can have. Clients set cursors
    /// before they create the stream. Other rules refuse a group's position at a message that does not exist.
    async fn check_partition(self, SetCursor { name, position, .. }: &SetCursor) -> Result<(), CursorError> {
        if *position == -1 || *position >= 0 && group_of_cursor(&name.cursor).is_some() {
            return Ok(());
        }
        let can_exist = || {
            let count = self.node.replicas.streams.get(&name.stream).map(|stream| stream.partitions.len());
            usize::try_from(name.partition).is_ok_and(|it| it < count.unwrap_or(PARTITIONS_PER_STREAM_MAX as usize))
        };
        // A client may just have added the partition on another server.
        self.node.replicas.hear_until(can_exist).await;
        let missing = || CursorError::NoPartition { stream: name.stream.clone(), partition: name.partition };
        can_exist().then_some(()).ok_or_else(missing)
    }

    /// The leader of the partition that keeps a cursor, and the partition, as far as this server knows.
    pub(super) fn coordinator_of(self, name: &CursorName) -> Option<(BrokerId, PartitionId)> {
        let cursors = self.node.replicas.streams.get(CURSORS.name)?;
        let partition = cursors.partitions.get(name.kept_in(cursors.partitions.len()))?.route().partition;
        Some((self.broker.own_streams().coordinator_of(CURSORS, partition)?, partition))
    }

    /// The same, if that leader is another server. `None` = this server has to answer, even if only with an error.
    async fn other_coordinator(self, name: &CursorName) -> Option<(BrokerId, PartitionId)> {
        if !self.node.member.lifecycle.is_running() {
            return None;
        }
        self.node.replicas.hear_of_stream(CURSORS.name).await;
        self.coordinator_of(name).filter(|(coordinator, _)| *coordinator != self.node.member.id)
    }

    fn stream_of(self, name: &CursorName) -> Option<StreamId> {
        self.node.replicas.streams.get(&name.stream).map(|stream| stream.id)
    }

    fn time_for_coordinator(self) -> Duration {
        self.broker.end_of(TIMEOUT).saturating_duration_since(Instant::now())
    }

    /// Waits until this server knows a stream that another server knows. Before that, it would take a position in
    /// the stream for one in an earlier stream of the same name.
    async fn hear_of_known(self, known: Option<StreamId>) -> Result<(), CursorError> {
        // The id of a stream is the index of its creation.
        let named = LogIndex::new(known.map_or(0, StreamId::get));
        self.node.member.agreement.catch_up_to(named, CATCHING_UP_TIMEOUT).await;
        let agreed = self.node.member.agreement.carried_out();
        if agreed < named { Err(CursorError::Behind { named, agreed }) } else { Ok(()) }
    }
}

/// The error for the client when the leader of the cursor's partition has not answered.
fn unanswered(partition: PartitionId, error: &PeerError) -> CursorError {
    tracing::debug!(%partition, %error, "the server that keeps a cursor did not answer");
    match error {
        // The request was not sent, so it had no effect. Clients that can find the leader then ask it themselves.
        PeerError::NotSent { .. } => CursorError::NotLeader { partition },
        PeerError::Unknown { .. } => CursorError::NoAnswer { partition },
    }
}
