//! Cursors: positions that the cluster remembers for its readers. This module finds the partition that keeps a
//! cursor.

use liftbridge_proto::api as wire;
use liftbridge_types::{Offset, PartitionId, Stamp};

use crate::client::Client;
use crate::cluster::ApiClient;
use crate::convert;
use crate::error::{CursorError, final_if_over};
use crate::publish::partition_of_key;
use crate::retry::RetryFor;

/// The stream that cursors are kept in.
pub(crate) const CURSORS: &str = "__cursors";

/// The position of a cursor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CursorPosition {
    /// -1 = the cursor has no position.
    pub(crate) offset: i64,
    /// The id of the stream that the offset belongs to, because a deleted stream may be created again under its name;
    /// 0 = not known, or there is no position.
    pub(crate) stream_id: u64,
    /// Whether an operator sets it. A consumer group without members may then also move back.
    pub(crate) reset: bool,
    /// With it, the position counts only if that transaction commits.
    pub(crate) transaction: Option<InTransaction>,
}

/// The transaction of a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InTransaction {
    pub(crate) stamp: Stamp,
    /// The first message whose result it has. The server refuses if another member has committed that one.
    pub(crate) first_offset: Option<Offset>,
}

impl CursorPosition {
    /// An offset in the stream that has the name now.
    pub(crate) fn of(offset: i64) -> Self {
        Self { offset, ..Self::default() }
    }
}

impl Client {
    /// Stores an offset of a partition in the cluster under the name `cursor`. By convention, clients store the
    /// offset of the last message that they have processed. A cursor is as durable as a message published with
    /// [`crate::AckPolicy::All`].
    ///
    /// # Errors
    /// When the cluster keeps no cursors, refuses, or does not answer. Without an answer the cursor may have been set
    /// all the same.
    pub async fn set_cursor(
        &self,
        cursor: &str,
        stream: &str,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<(), CursorError> {
        self.place_cursor(
            cursor,
            (stream, partition),
            CursorPosition::of(convert::signed(offset)),
            None,
            RetryFor::Full,
        )
        .await
    }

    /// Deletes a cursor.
    ///
    /// # Errors
    /// As [`Client::set_cursor`].
    pub async fn delete_cursor(&self, cursor: &str, stream: &str, partition: PartitionId) -> Result<(), CursorError> {
        self.place_cursor(cursor, (stream, partition), CursorPosition::of(-1), None, RetryFor::Full).await
    }

    /// Sets a cursor as an operator, or deletes it with `None`. Unlike [`Client::set_cursor`], this has its own record
    /// in the audit log, and counts for the quota `changes`.
    ///
    /// # Errors
    /// As [`Client::set_cursor`].
    pub async fn move_cursor(
        &self,
        cursor: &str,
        stream: &str,
        partition: PartitionId,
        offset: Option<Offset>,
    ) -> Result<(), CursorError> {
        let position = CursorPosition { reset: true, ..CursorPosition::of(offset.map_or(-1, convert::signed)) };
        self.place_cursor(cursor, (stream, partition), position, None, RetryFor::Full).await
    }

    /// The offset that was stored last; `None` when there is none, or when it belongs to a deleted stream of the same
    /// name.
    ///
    /// # Errors
    /// When the cluster keeps no cursors, refuses, or does not answer.
    pub async fn fetch_cursor(
        &self,
        cursor: &str,
        stream: &str,
        partition: PartitionId,
    ) -> Result<Option<Offset>, CursorError> {
        let found = self.find_cursor(cursor, (stream, partition), None, RetryFor::Full).await?;
        Ok(u64::try_from(found.offset).ok().map(Offset::new))
    }

    /// The position of a cursor. `consumer` is the member of a consumer group that continues there, if it is one.
    pub(crate) async fn find_cursor(
        &self,
        cursor: &str,
        (stream, partition): (&str, PartitionId),
        consumer: Option<wire::Consumer>,
        retry_for: RetryFor,
    ) -> Result<CursorPosition, CursorError> {
        let (cursor_id, stream) = (cursor.to_owned(), stream.to_owned());
        let kept_in = self.partition_of_cursor(&cursor_id, &stream, partition).await?;
        let request = wire::FetchCursorRequest { stream, partition: partition.to_wire(), cursor_id, consumer };
        let call = self.router().call_leader(
            (CURSORS, kept_in),
            retry_for,
            request,
            |mut client: ApiClient, request| async move { client.fetch_cursor(request).await },
        );
        let wire::FetchCursorResponse { offset, stream_id } = call.await?;
        Ok(CursorPosition { stream_id, ..CursorPosition::of(offset) })
    }

    /// Stores the position of a cursor. Does nothing if the position belongs to a deleted stream of the same name.
    /// For a member of a consumer group, `consumer` is its identity: the server refuses it if it is not a member any
    /// more.
    pub(crate) async fn place_cursor(
        &self,
        cursor: &str,
        (stream, partition): (&str, PartitionId),
        CursorPosition { offset, stream_id, reset, transaction }: CursorPosition,
        consumer: Option<wire::Consumer>,
        retry_for: RetryFor,
    ) -> Result<(), CursorError> {
        let (cursor_id, stream) = (cursor.to_owned(), stream.to_owned());
        let kept_in = self.partition_of_cursor(&cursor_id, &stream, partition).await?;
        let partition = partition.to_wire();
        let producer = transaction.map(|it| wire::ProducerStamp { transactional: true, ..convert::stamp(it.stamp) });
        let first_offset = transaction.and_then(|it| it.first_offset).map(Offset::get);
        let request = wire::SetCursorRequest {
            stream,
            partition,
            cursor_id,
            offset,
            stream_id,
            reset,
            consumer,
            producer,
            first_offset,
        };
        let call = self.router().call_leader(
            (CURSORS, kept_in),
            retry_for,
            request,
            |mut client: ApiClient, request| async move { client.set_cursor(request).await.map_err(final_if_over) },
        );
        call.await?;
        Ok(())
    }

    async fn partition_of_cursor(
        &self,
        cursor: &str,
        stream: &str,
        partition: PartitionId,
    ) -> Result<PartitionId, CursorError> {
        let cursors = self.router().stream(CURSORS).await?.ok_or(CursorError::NotKept)?;
        let count = u32::try_from(cursors.partitions.len()).unwrap_or(u32::MAX);
        Ok(partition_of_key(format!("{cursor},{stream},{partition}").as_bytes(), count))
    }
}
