//! A publisher that sends messages to all partitions, by key, without waiting for the acks. It leaves all
//! repetitions to its client.

use std::time::Duration;

use liftbridge_client::ProducerWindow;
use liftbridge_dice::Dice;
use tokio::task::JoinSet;

use super::{Load, SetUp, every};
use crate::cluster_test::message_id::MessageId;

/// The time from one burst to the next.
const PAUSE: Duration = Duration::from_millis(50);
/// The most messages in a burst.
const BURST_MAX: u64 = 10;
/// How many messages may wait for their acks.
const WINDOW: ProducerWindow = ProducerWindow { messages: 256, bytes: 1 << 20 };

/// Publishes bursts until the load is over, and ends when all messages are answered.
pub(super) async fn run(load: Load, publisher: u16, set_up: SetUp) {
    let Some(client) = load.client(publisher, set_up).await else { return };
    let producer = client.producer_with(WINDOW);
    let mut dice = Dice::new(load.seed ^ u64::from(publisher));
    let mut pause = every(PAUSE);
    let mut answers = JoinSet::new();
    let mut sequence = 0;
    while !load.is_over() {
        pause.tick().await;
        for _ in 0..=dice.below(BURST_MAX) {
            let id = MessageId { publisher, sequence, attempt: 0 };
            sequence += 1;
            let sent = load.ledger.now();
            let (ledger, partition) = (load.ledger.clone(), load.partition_of(id));
            let answer = match producer.publish(&load.stream, load.message(id).by_key()).await {
                Ok(answer) => answer,
                Err(error) => {
                    ledger.answered(partition, id, sent, Err(error));
                    break;
                }
            };
            answers.spawn(async move {
                match answer.await.transpose() {
                    Some(answer) => ledger.answered(partition, id, sent, answer.map(Into::into)),
                    None => ledger.failed("client: an answer without an ack"),
                }
            });
        }
        while answers.try_join_next().is_some() {}
    }
    answers.join_all().await;
    load.close(publisher, client).await;
}
