//! A publisher that waits for each ack, and leaves all repetitions to its client.

use std::time::Duration;

use super::{Load, SetUp, every};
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
        let answer = client.publish_acked(&load.stream, load.message(id).by_key()).await;
        load.ledger.answered(load.partition_of(id), id, sent, answer.map(Into::into));
        id.sequence += 1;
    }
    load.close(publisher, client).await;
}
