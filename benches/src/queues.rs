//! Measures a member of a queue beside a plain subscription, and what idle queues cost a publisher.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use liftbridge_client::{AckPolicy, Client, NewStream, QueueChanges, Record, Start, Subscribe};
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const VALUE: &[u8] = &[7; 100];
const AT_ONCE: usize = 16_384;
const IDLE_QUEUES: usize = 1000;
/// The messages of one measurement, for each second of `Scale::publish_time`.
const MESSAGES_PER_SECOND: u128 = 1_000_000;

/// Measures the rates of one member, and of a publisher with and without idle queues.
///
/// # Errors
/// If the server fails.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let (directory, runtime) = (directory::scratch()?, Runtime::new()?);
    let server = ServerProcess::liftbridged(directory.path())?;
    let client = runtime.block_on(Client::builder([server.address().to_string()]).connect())?;
    let count = u64::try_from(scale.publish_time.as_millis() * MESSAGES_PER_SECOND / 1000)?;
    // On a worker, as in a program. The thread that blocks would have to wake one for each message.
    let on_worker = |job: futures_util::future::BoxFuture<'static, _>| runtime.block_on(runtime.spawn(job))?;
    let publish = |stream| on_worker(Box::pin(publish(client.clone(), stream, count)));

    for stream in ["read", "plain", "queued"] {
        runtime.block_on(client.create_stream(NewStream::new(stream)))?;
    }
    publish("read")?;
    let [member, retrying, subscription] = medians(scale.rounds, || {
        let work = |retry_every| on_worker(Box::pin(work(client.clone(), count, retry_every)));
        Ok([work(u64::MAX)?, work(100)?, on_worker(Box::pin(subscribe(client.clone(), count)))?])
    })?;

    for number in 0..IDLE_QUEUES {
        runtime.block_on(client.create_queue(&format!("idle-{number}"), changes("queued")))?;
    }
    // A steady drift affects both sides alike in this order.
    let [queued, plain] = medians(scale.rounds, || {
        let rates = [publish("queued")?, publish("plain")?, publish("plain")?, publish("queued")?];
        Ok([f64::midpoint(rates[0], rates[3]), f64::midpoint(rates[1], rates[2])])
    })?;

    let row = |name, ours, reference, least| {
        Row::new(name, ours, Unit::MessagesPerSecond).beside(reference).bound(Bound::AtLeast(least))
    };
    Ok(vec![
        row("queue: take and ack 100 B, beside a subscription", member, subscription, 0.5),
        row("queue: 1 % wait for a retry, beside none", retrying, member, 0.8),
        row("queue: publish beside 1,000 idle queues", queued, plain, 0.97),
    ])
}

fn changes(stream: &str) -> QueueChanges {
    QueueChanges::new().streams([stream]).retry([Duration::from_hours(1)]).set("dead-letter", "drop")
}

async fn publish(client: Client, stream: &'static str, count: u64) -> Result<f64, Failure> {
    let (producer, began) = (client.producer_for(stream).ack(AckPolicy::All).build().await?, Instant::now());
    for _ in 1..count {
        drop(producer.send(Record::new(VALUE)).await?);
    }
    producer.send(Record::new(VALUE)).await?.await?;
    Ok(per_second(count, began.elapsed()))
}

async fn subscribe(client: Client, count: u64) -> Result<f64, Failure> {
    let began = Instant::now();
    let mut messages = client.subscribe(Subscribe::new("read").start(Start::Earliest)).await?;
    for _ in 0..count {
        messages.next().await.ok_or("the subscription has ended")??;
    }
    Ok(per_second(count, began.elapsed()))
}

/// The time ends when the server has stored all outcomes.
async fn work(client: Client, count: u64, retry_every: u64) -> Result<f64, Failure> {
    client.create_queue("work", changes("read")).await?;
    let began = Instant::now();
    let mut member = client.queue("work").at_once(AT_ONCE).open().await?;
    for number in 1..=count {
        let job = member.next().await?;
        drop(if number % retry_every == 0 { job.retry("later") } else { job.ack() });
    }
    member.close().await;
    let rate = per_second(count, began.elapsed());
    let done = client.describe_queue("work").await?.partitions.remove(0);
    if (done.acked + done.waiting, done.waiting) != (count, count / retry_every) {
        return Err(format!("the queue has not stored all outcomes: {done:?}").into());
    }
    client.delete_queue("work").await?;
    Ok(rate)
}
