//! A publisher that gives each message an id, and repeats it with that id until it is acknowledged.

use std::time::Duration;

use liftbridge_client::{Ack, Client, PublishError};

use super::once::TIMEOUT;
use super::{Load, RETRY_EVERY, SetUp, every};
use crate::cluster_test::message_id::MessageId;

/// The time from one message to the next. It is short, so that a message is often under way when a fault comes.
const PAUSE: Duration = Duration::from_millis(10);

/// Publishes to all partitions, by key, until the load is over.
pub(super) async fn run(load: Load, publisher: u16, set_up: SetUp) {
    let Some(client) = load.client(publisher, set_up).await else { return };
    let mut pause = every(PAUSE);
    let mut id = MessageId { publisher, sequence: 0, attempt: 0 };
    while !load.is_over() {
        pause.tick().await;
        let sent = load.ledger.now();
        let answer = until_acked(&load, &client, id).await;
        load.ledger.answered(load.partition_of(id), id, sent, answer.map(Into::into));
        id.sequence += 1;
    }
    load.close(publisher, client).await;
}

/// Repeats a message until it is acknowledged, or the publisher's timeout is over.
async fn until_acked(load: &Load, client: &Client, id: MessageId) -> Result<Ack, PublishError> {
    let message = load.message(id).id(id.to_string()).by_key();
    let until = load.ledger.now() + TIMEOUT;
    let mut trying = every(RETRY_EVERY);
    // A refusal is only about one try. An earlier one may have stored the message.
    let mut doubt = None;
    loop {
        trying.tick().await;
        match client.publish_acked(&load.stream, message.clone()).await {
            Ok(ack) => return Ok(ack),
            Err(error) if load.ledger.now() >= until => return Err(doubt.unwrap_or(error)),
            Err(error) if error.outcome_unknown() => doubt = Some(error),
            Err(_) => {}
        }
    }
}
