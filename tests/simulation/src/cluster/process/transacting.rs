//! The requests of transactional producers, and those of their operator.

use liftbridge_auth::Authorized;
use liftbridge_broker::{
    AppendBatches, CursorName, FetchCursor, InTransaction, Publish, PublishError, PublishReply, Publisher, SetCursor,
};
use liftbridge_transactions::{
    Change, ChangeName, Dialect, EndTransaction, Grants, JoinTransaction, OpenName, Participant, Producer,
    TransactionError,
};

use super::Client;
use super::publishing::{encoded, request_of};
use crate::cluster::parcel::Parcel;
use crate::cluster::transactor::{Act, Acted, name_of};
use crate::cluster::words::Target;

impl Client {
    /// Makes one request. Only a process that opens its name may lack a producer.
    pub(in crate::cluster) async fn act(&self, dialect: Dialect, present: Option<Producer>, act: Act) -> Acted {
        self.act_as(name_of(dialect), dialect, present, act).await
    }

    /// The same under another transactional name, which is also that of its cursor.
    pub(in crate::cluster) async fn act_as(
        &self,
        name: String,
        dialect: Dialect,
        present: Option<Producer>,
        act: Act,
    ) -> Acted {
        let calls = self.broker.transactions();
        let producer = present.unwrap_or_default();
        let answer = match act {
            Act::Open { timeout } => {
                let timeout = timeout.as_millis().try_into().expect("it is short");
                let open = OpenName { name, timeout, present, ..OpenName::default() };
                calls.open(Authorized::internal(open)).await.map(Acted::Opened)
            }
            Act::Add(targets) => {
                let participant = |it: &Target| Participant { stream: it.key.stream, partition: it.key.partition };
                let participants = targets.iter().map(participant).collect();
                let join = JoinTransaction { producer, client: None, grants: None, participants, only_checks: false };
                calls.join(Authorized::internal(join)).await.map(|serial| Acted::Added(serial, targets))
            }
            Act::Write(target, parcel) => match self.write(dialect, &target, &parcel).await {
                Err(PublishError::Transaction(refusal)) => Err(refusal),
                written => Ok(written.map_or(Acted::Failed, |()| Acted::Stored)),
            },
            Act::SetPosition(target, position) => {
                let set = SetCursor {
                    name: cursor_of(name, &target),
                    position: position.cast_signed(),
                    stream: Some(target.key.stream),
                    reset: false,
                    member: None,
                    connection_id: None,
                    owner: None,
                    transaction: Some(InTransaction { producer, first_offset: None }),
                    copy: None,
                };
                Ok(self.broker.cursors().set_cursor(self.admit(set)).await.map_or(Acted::Failed, |()| Acted::Stored))
            }
            Act::End(outcome, last_messages) => {
                let end = EndTransaction {
                    name,
                    client: None,
                    grants: Grants::default(),
                    producer,
                    outcome,
                    dialect,
                    last_messages,
                };
                calls.end(Authorized::internal(end)).await.map(Acted::Ended)
            }
        };
        answer.inspect_err(|refusal| tracing::debug!("{present:?}: {refusal}")).unwrap_or_else(
            |refusal| match refusal {
                TransactionError::Ending | TransactionError::NotJoined | TransactionError::Unavailable => Acted::Failed,
                _ => Acted::Refused,
            },
        )
    }

    /// Stores a parcel in the transaction of its stamp, or in none if it has no stamp.
    pub(in crate::cluster) async fn write(
        &self,
        dialect: Dialect,
        target: &Target,
        parcel: &Parcel,
    ) -> Result<(), PublishError> {
        let is_transactional = parcel.stamp.is_some();
        let outcome = if let Some(batch) = encoded(parcel, is_transactional) {
            let (stream, partition) = (target.name.to_string(), target.key.partition.to_wire());
            let request = self.admit(AppendBatches { stream, partition, ack_policy: parcel.ack_policy });
            let publisher = self.broker.publishing().append_batches(request).await?;
            let publisher = if dialect == Dialect::Kafka1 { publisher.only_in_added_partitions() } else { publisher };
            let checked = publisher.check(batch.into(), None).await.expect("the batch is valid");
            publisher.publish(checked, parcel.stamp).await?.outcome.await
        } else {
            let (mut publisher, (reply, outcome)) = (Publisher::new(self.broker.clone()), PublishReply::one());
            let request = self.admit(Publish { is_transactional, ..request_of(target, parcel) });
            if let Some(waiting) = publisher.publish(request, reply) {
                waiting.await;
            }
            if let Some(waiting) = publisher.hand_over() {
                waiting.await;
            }
            outcome.await
        };
        outcome.unwrap_or(Err(PublishError::Closed)).map(drop)
    }

    /// The position that the transactions of a dialect keep; 0 = there is none.
    pub(in crate::cluster) async fn find_position(&self, dialect: Dialect, target: &Target) -> Option<u64> {
        let fetch = FetchCursor { name: cursor_of(name_of(dialect), target), reader: None, connection_id: None };
        let found = self.broker.cursors().fetch_cursor(self.admit(fetch)).await.ok()?;
        Some(found.position.try_into().unwrap_or(0))
    }

    /// Opens a name that is never used again, as Flink does. Its owner is not that of the other names.
    pub(in crate::cluster) async fn open_new_name(self, number: u64) {
        let open = OpenName { name: format!("checkpoint-{number}"), timeout: 1000, ..OpenName::default() };
        let open = self.caller.admit_open_name(open).expect("a local client passes every rule");
        let _ = self.broker.transactions().open(open).await;
    }

    /// An operator's request. The coordinator's records show its effect.
    pub(in crate::cluster) async fn change_name(self, dialect: Dialect, change: Change) {
        let change = ChangeName { name: name_of(dialect), of_client: None, grants: Grants::default(), change };
        let _ = self.broker.transactions().change(Authorized::internal(change)).await;
    }
}

fn cursor_of(cursor: String, Target { name, key }: &Target) -> CursorName {
    CursorName { cursor, stream: name.to_string(), partition: key.partition.to_wire() }
}
