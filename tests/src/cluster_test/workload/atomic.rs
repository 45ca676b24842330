//! A publisher of atomic batches. It waits for each answer, and leaves all repetitions to its client.

use std::time::Duration;

use liftbridge_client::PartitionId;

use super::{ATOMIC_MESSAGES, Load, SetUp, every};
use crate::cluster_test::message_id::MessageId;

/// The time from one batch to the next.
const PAUSE: Duration = Duration::from_millis(25);

/// Publishes to the partitions in turn until the load is over.
pub(super) async fn run(load: Load, publisher: u16, set_up: SetUp) {
    let Some(client) = load.client(publisher, set_up).await else { return };
    let mut pause = every(PAUSE);
    for batch in (0..).take_while(|_| !load.is_over()) {
        pause.tick().await;
        let place = PartitionId::new(batch % load.partitions).expect("partition numbers are small");
        let partition = usize::try_from(place.get()).expect("partition numbers are small");
        let sequences = batch * ATOMIC_MESSAGES..(batch + 1) * ATOMIC_MESSAGES;
        let ids = sequences.map(|sequence| MessageId { publisher, sequence, attempt: 0 });
        let messages: Vec<_> = ids.clone().map(|id| load.message(id).partition(place)).collect();
        let sent = load.ledger.now();
        let acks = client.publish_atomic(&load.stream, messages).await;
        for (index, id) in ids.enumerate() {
            let answer = acks.as_ref().map(|acks| acks[index].clone().into()).map_err(Clone::clone);
            load.ledger.answered(partition, id, sent, answer);
        }
    }
    load.close(publisher, client).await;
}
