//! Measures a worker of a queue: beside a plain subscription, with order by key, and while delayed messages wait.
//! It also measures what idle queues cost a publisher.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use liftbridge_client::{
    AckPolicy, Client, Header, NewStream, QueueChanges, QueuePartitionInfo, Record, Start, Subscribe,
};
use liftbridge_types::DELAY_HEADER;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

pub(crate) const QUEUE: &str = "work";
const VALUE: &[u8] = &[7; 100];
const AT_ONCE: usize = 16_384;
const IDLE_QUEUES: usize = 1000;
const KEYS: u64 = 10_000;
/// The messages of one measurement, for each second of `Scale::publish_time`.
const MESSAGES_PER_SECOND: u128 = 1_000_000;
/// How long a new queue may take to find the delayed messages.
const FINDING_TIMEOUT: Duration = Duration::from_secs(120);

/// What the messages of a stream have besides their value.
#[derive(Clone, Copy)]
enum Messages {
    Plain,
    KeysInTurn,
    KeysAtRandom,
    /// Each has its own delay, between an hour and a day. So neighbours cannot share an entry in the queue's state.
    Delayed,
}

/// Which jobs a worker retries. It acks the others.
#[derive(Clone, Copy)]
pub(crate) enum Retries {
    None,
    OneIn(u64),
}

/// Measures the rates of one worker, and of a publisher with and without idle queues.
///
/// # Errors
/// If the server fails.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let server = ServerProcess::liftbridged(directory.path())?;
    let client = runtime.block_on(Client::builder([server.address().to_string()]).connect())?;
    let count = u64::try_from(scale.publish_time.as_millis() * MESSAGES_PER_SECOND / 1000)?;
    let bench = Bench { client, runtime, count, rounds: scale.rounds };

    bench.create_stream("read")?;
    bench.publish("read", Messages::Plain)?;
    let mut rows = bench.plain_worker()?;
    rows.push(bench.ordered("queue: order by 10,000 keys in turn, beside no order", Messages::KeysInTurn)?);
    rows.push(bench.ordered("queue: order by 10,000 keys at random, beside no order", Messages::KeysAtRandom)?);
    rows.extend(bench.beside_delayed(scale.delayed_messages)?);
    rows.push(bench.beside_idle_queues()?);
    Ok(rows)
}

struct Bench {
    client: Client,
    runtime: Runtime,
    /// The messages of one measurement.
    count: u64,
    rounds: usize,
}

impl Bench {
    fn plain_worker(&self) -> Result<Vec<Row>, Failure> {
        let [worker, retrying, subscription] = medians(self.rounds, || {
            Ok([
                self.work_on_new_queue(changes("read"), Retries::None)?,
                self.work_on_new_queue(changes("read"), Retries::OneIn(100))?,
                self.run(subscribe(self.client.clone(), self.count))?,
            ])
        })?;
        Ok(vec![
            row("queue: take and ack 100 B, beside a subscription", worker, subscription, 0.5),
            row("queue: 1 % wait for a retry, beside none", retrying, worker, 0.8),
        ])
    }

    fn ordered(&self, name: &str, messages: Messages) -> Result<Row, Failure> {
        self.create_stream("keyed")?;
        self.publish("keyed", messages)?;
        let [ordered, unordered] = medians(self.rounds, || {
            Ok([
                self.work_on_new_queue(changes("keyed").set("order", "key"), Retries::None)?,
                self.work_on_new_queue(changes("keyed"), Retries::None)?,
            ])
        })?;
        self.runtime.block_on(self.client.delete_stream("keyed"))?;
        Ok(row(name, ordered, unordered, 0.7))
    }

    /// The delayed messages lie before the others in the same partition.
    fn beside_delayed(&self, delayed: u64) -> Result<Vec<Row>, Failure> {
        self.create_stream("delayed")?;
        self.run(publish(self.client.clone(), "delayed", delayed, Messages::Delayed))?;
        self.publish("delayed", Messages::Plain)?;
        let [finding, beside_delayed, plain] = medians(self.rounds, || {
            self.runtime.block_on(self.client.create_queue(QUEUE, changes("delayed")))?;
            Ok([
                self.run(find_delayed(self.client.clone(), delayed))?,
                self.run(work(self.client.clone(), self.count, Retries::None))?,
                self.work_on_new_queue(changes("read"), Retries::None)?,
            ])
        })?;
        Ok(vec![
            row(&format!("queue: {delayed} delayed messages wait, beside none"), beside_delayed, plain, 0.9),
            Row::new("queue: find delayed messages, beside take and ack", finding, Unit::MessagesPerSecond)
                .beside(plain),
        ])
    }

    fn beside_idle_queues(&self) -> Result<Row, Failure> {
        self.create_stream("plain")?;
        self.create_stream("queued")?;
        for number in 0..IDLE_QUEUES {
            self.runtime.block_on(self.client.create_queue(&format!("idle-{number}"), changes("queued")))?;
        }
        let publish = |stream| self.publish(stream, Messages::Plain);
        // A steady drift affects both sides alike in this order.
        let [queued, plain] = medians(self.rounds, || {
            let rates = [publish("queued")?, publish("plain")?, publish("plain")?, publish("queued")?];
            Ok([f64::midpoint(rates[0], rates[3]), f64::midpoint(rates[1], rates[2])])
        })?;
        Ok(row("queue: publish beside 1,000 idle queues", queued, plain, 0.97))
    }

    fn create_stream(&self, name: &str) -> Result<(), Failure> {
        self.runtime.block_on(self.client.create_stream(NewStream::new(name)))?;
        Ok(())
    }

    fn publish(&self, stream: &'static str, messages: Messages) -> Result<f64, Failure> {
        self.run(publish(self.client.clone(), stream, self.count, messages))
    }

    fn work_on_new_queue(&self, changes: QueueChanges, retries: Retries) -> Result<f64, Failure> {
        self.runtime.block_on(self.client.create_queue(QUEUE, changes))?;
        self.run(work(self.client.clone(), self.count, retries))
    }

    /// Runs it on a thread of the runtime, as a program does. The thread that blocks would have to wake one for each
    /// message.
    fn run(&self, measuring: impl Future<Output = Result<f64, Failure>> + Send + 'static) -> Result<f64, Failure> {
        self.runtime.block_on(self.runtime.spawn(measuring))?
    }
}

fn row(name: &str, ours: f64, reference: f64, least: f64) -> Row {
    Row::new(name, ours, Unit::MessagesPerSecond).beside(reference).bound(Bound::AtLeast(least))
}

pub(crate) fn changes(stream: &str) -> QueueChanges {
    QueueChanges::new().streams([stream]).retry([Duration::from_hours(1)]).set("dead-letter", "drop")
}

async fn publish(client: Client, stream: &'static str, count: u64, messages: Messages) -> Result<f64, Failure> {
    let producer = client.producer_for(stream).ack(AckPolicy::All).build().await?;
    let mut random = StdRng::seed_from_u64(1);
    let began = Instant::now();
    for number in 1..=count {
        let record = Record::new(VALUE);
        let ack = match messages {
            Messages::Plain => producer.send(record).await?,
            Messages::KeysInTurn => producer.send(record.key(&key(number % KEYS))).await?,
            Messages::KeysAtRandom => producer.send(record.key(&key(random.random_range(0..KEYS)))).await?,
            Messages::Delayed => {
                let seconds: u32 = random.random_range(3600..86_400);
                let delay = Header { name: DELAY_HEADER.into(), value: seconds.to_string().into() };
                producer.send(record.headers(&[delay])).await?
            }
        };
        if number == count {
            ack.await?;
        }
    }
    Ok(per_second(count, began.elapsed()))
}

fn key(number: u64) -> String {
    format!("customer-{number}")
}

async fn subscribe(client: Client, count: u64) -> Result<f64, Failure> {
    let began = Instant::now();
    let mut messages = client.subscribe(Subscribe::new("read").start(Start::Earliest)).await?;
    for _ in 0..count {
        messages.next().await.ok_or("the subscription has ended")??;
    }
    Ok(per_second(count, began.elapsed()))
}

/// Describing a queue makes it pass the delayed messages at the head of its backlog.
async fn find_delayed(client: Client, count: u64) -> Result<f64, Failure> {
    let began = Instant::now();
    while describe(&client).await?.delayed < count {
        if began.elapsed() > FINDING_TIMEOUT {
            return Err("the queue has not found all delayed messages".into());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(per_second(count, began.elapsed()))
}

/// Measures a worker, checks its outcomes, and deletes the queue.
async fn work(client: Client, count: u64, retries: Retries) -> Result<f64, Failure> {
    let began = Instant::now();
    settle(client.clone(), count, retries).await?;
    let rate = per_second(count, began.elapsed());
    let retried = match retries {
        Retries::None => 0,
        Retries::OneIn(jobs) => count / jobs,
    };
    let done = describe(&client).await?;
    if done.acked != count - retried || done.waiting != retried {
        return Err(format!("the queue has not stored all outcomes: {done:?}").into());
    }
    client.delete_queue(QUEUE).await?;
    Ok(rate)
}

/// Takes and settles `count` messages. It ends when the server has stored all outcomes.
pub(crate) async fn settle(client: Client, count: u64, retries: Retries) -> Result<(), Failure> {
    let mut worker = client.queue(QUEUE).at_once(AT_ONCE).open().await?;
    for number in 1..=count {
        let job = worker.next().await?;
        drop(match retries {
            Retries::OneIn(jobs) if number % jobs == 0 => job.retry("later"),
            _ => job.ack(),
        });
    }
    worker.close().await;
    Ok(())
}

async fn describe(client: &Client) -> Result<QueuePartitionInfo, Failure> {
    Ok(client.describe_queue(QUEUE).await?.partitions.pop().ok_or("the queue has no partition")?)
}
