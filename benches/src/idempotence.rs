//! Measures what it costs to store messages only once. The reference is the same publisher without stamps and ids.
//!
//! The promised difference is smaller than the drift of most machines. So a round measures each side twice, in the
//! order ours, reference, reference, ours. A steady drift then affects both alike.

mod memory;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use liftbridge_client::{
    AckPolicy, Client, ClientBuilder, NewStream, Outgoing, PartitionId, ProducerWindow, PublishError, Record,
};
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second};
use crate::process::ServerProcess;
use crate::publish::{PUBLISHERS, Publisher, STREAM, publish_from_all};
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const VALUE: Bytes = Bytes::from_static(&[7; 256]);
/// Idempotent publishing may cost 3 %.
const PROMISED: Option<Bound> = Some(Bound::AtLeast(0.97));
/// How many acks of a `StreamProducer` are kept before the oldest one is awaited. Its memory is full before that.
pub(crate) const BATCH_ACKS_MAX: usize = 500_000;
/// How many messages are sent between two looks at the clock.
const BURST: u64 = 256;

/// How messages are published.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// By a `Producer`, which sends batches.
    Pipelined,
    /// By a `Producer` that sends each message by itself. Messages with ids always travel like this.
    Unbatched,
    /// By a `StreamProducer`.
    InBatches,
    /// By many clients that each wait for their ack. A batch of the log has one producer, so stamps cost most here.
    Waiting,
}

/// How the partition recognises a message that it has already.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    Nothing,
    Stamp,
    Id,
}

const CASES: [(&str, Way, Mark, Option<Bound>); 5] = [
    ("idempotent: Producer, 256 B", Way::Pipelined, Mark::Stamp, PROMISED),
    ("idempotent: StreamProducer, 256 B", Way::InBatches, Mark::Stamp, PROMISED),
    ("idempotent: Producer without batches, 256 B", Way::Unbatched, Mark::Stamp, None),
    ("idempotent: 64 wait for ALL, 1 KiB", Way::Waiting, Mark::Stamp, None),
    ("message ids: Producer without batches, 256 B", Way::Unbatched, Mark::Id, None),
];

/// Measures each way to publish, with and without stamps or ids.
///
/// # Errors
/// If the server fails, or a message is refused.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let (directory, runtime) = (directory::scratch()?, Runtime::new()?);
    let server = ServerProcess::liftbridged(directory.path())?;
    let mut rows = Vec::new();
    for (name, way, mark, bound) in CASES {
        let rate = |mark| {
            let builder = Client::builder([server.address().to_string()]);
            // On a worker, as in a program. The thread that blocks would have to wake one for each message.
            runtime.block_on(runtime.spawn(rate_in_new_stream(builder, way, mark, scale.publish_time / 2)))?
        };
        let [ours, reference] = medians(scale.rounds, || {
            let (first, references, last) = (rate(mark)?, [rate(Mark::Nothing)?, rate(Mark::Nothing)?], rate(mark)?);
            Ok([f64::midpoint(first, last), f64::midpoint(references[0], references[1])])
        })?;
        let row = Row::new(name, ours, Unit::MessagesPerSecond).beside(reference);
        rows.push(match bound {
            Some(bound) => row.bound(bound),
            None => row,
        });
    }
    rows.extend(memory::measure(scale, &runtime)?);
    Ok(rows)
}

/// Creates a stream, publishes to it for this time, and deletes it. Returns the messages per second.
async fn rate_in_new_stream(builder: ClientBuilder, way: Way, mark: Mark, time: Duration) -> Result<f64, Failure> {
    let builder = if mark == Mark::Stamp { builder } else { builder.without_idempotence() };
    let builder = if way == Way::Unbatched { builder.without_batches() } else { builder };
    let client = builder.clone().connect().await?;
    client.create_stream(NewStream::new(STREAM)).await?;
    let rate = match way {
        Way::Pipelined | Way::Unbatched => {
            let producer = client.producer();
            let publish = |number: u64| {
                let message = Outgoing::new(VALUE).ack(AckPolicy::All);
                producer.publish(STREAM, if mark == Mark::Id { message.id(number.to_string()) } else { message })
            };
            rate_of(publish, ProducerWindow::default().messages as usize, time).await?
        }
        Way::InBatches => {
            let (producer, value) = (client.producer_for(STREAM).ack(AckPolicy::All).build().await?, VALUE);
            rate_of(|_| producer.send(Record::new(&value)), BATCH_ACKS_MAX, time).await?
        }
        Way::Waiting => {
            let clients = try_join_all((0..PUBLISHERS).map(|_| builder.clone().connect())).await?;
            // The first message of a client is not timed here either.
            try_join_all(clients.iter().map(Publisher::publish)).await?;
            publish_from_all(&clients, time).await?.rate
        }
    };
    // A client publishes without stamps if the server cannot give it an id. Both sides would be the same then.
    let known = client.describe_producers(STREAM, PartitionId::default()).await?;
    if (known.producer_count > 0, known.message_id_count > 0) != (mark == Mark::Stamp, mark == Mark::Id) {
        return Err("the messages did not have the stamps or ids that were to be measured".into());
    }
    client.delete_stream(STREAM).await?;
    client.close().await;
    Ok(rate)
}

/// Hands messages to `publish` for this time, and awaits all their acks. Returns the messages per second. The first
/// message is not timed, because it opens the call and gets the producer id.
pub(crate) async fn rate_of<Taken, Acked, Ack>(
    publish: impl Fn(u64) -> Taken,
    acks_max: usize,
    time: Duration,
) -> Result<f64, Failure>
where
    Taken: Future<Output = Result<Acked, PublishError>>,
    Acked: Future<Output = Result<Ack, PublishError>>,
{
    publish(0).await?.await?;
    let (begun, mut count, mut acks) = (Instant::now(), 0, VecDeque::new());
    while count % BURST != 0 || begun.elapsed() < time {
        count += 1;
        acks.push_back(publish(count).await?);
        if acks.len() > acks_max
            && let Some(oldest) = acks.pop_front()
        {
            oldest.await?;
        }
    }
    for ack in acks {
        ack.await?;
    }
    Ok(per_second(count, begun.elapsed()))
}
