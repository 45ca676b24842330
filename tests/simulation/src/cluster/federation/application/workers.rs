//! The clients of the application: publishers, the copy job, and the workers of the queue.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{CursorName, FetchCursor, PutQueue, PutQueueMode, SettleResult, StreamsChange};
use liftbridge_queues::Verdict;
use liftbridge_transactions::{Dialect, LastMessage, Outcome, Producer};
use liftbridge_types::{Offset, Sequence, Stamp};
use tokio::sync::oneshot;

use super::{COPIER, INPUT, JOBS, LETTERS, OUTPUT, QUEUE, SITES};
use crate::cluster::federation::Federation;
use crate::cluster::federation::history::StoredMessage;
use crate::cluster::parcel::{Parcel, number_of};
use crate::cluster::process::Client;
use crate::cluster::transactor::{Act, Acted};
use crate::cluster::words::{PartitionKey, Target, server};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(3);
/// The most inputs in one transaction, and the most jobs in one take.
const BATCH_MAX: u8 = 20;
/// Each job with a multiple of this number always fails.
const FAILING_JOBS: u64 = 7;
const TAKE_WAIT: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// It pauses in the middle of its work, sometimes beyond its time-out, and aborts some transactions.
    Erratic,
    Steady,
}

/// The only partition of a stream.
struct Led {
    target: Target,
    leader: u64,
}

impl Federation {
    fn led(&self, site: usize, name: &str) -> Option<Led> {
        let stream = self.sites[site].stream_named(name)?;
        let (partition, agreed) = stream.numbered_partitions().next()?;
        let target = Target { name: stream.name.clone(), key: PartitionKey { stream: stream.id, partition } };
        Some(Led { target, leader: server(agreed.leader.as_ref()?) })
    }

    fn pause(&mut self, pace: Pace) -> oneshot::Receiver<()> {
        let (hold, pause) = oneshot::channel();
        if pace == Pace::Erratic {
            let length = Duration::from_millis(self.dice.below(4000) >> self.dice.below(6));
            self.pauses.push((self.now + length, hold));
        }
        pause
    }

    pub(super) fn publish_to(&mut self, site: usize, stream: &'static str) -> Option<String> {
        let Led { target, leader } = self.led(site, stream)?;
        self.application.message_count += 1;
        let number = self.application.message_count;
        let told = Arc::clone(&self.application.told);
        self.sites[site].serve(leader, |client| async move {
            if client.write(Dialect::Native, &target, &parcel_of([number])).await.is_ok() {
                told.lock().published.entry(stream).or_default().insert(number);
            }
        });
        Some(format!("publish {number} to `{stream}` in site {site}"))
    }

    /// Starts the copy job for one transaction. It begins as soon as its output is writable, whatever its input is.
    pub(super) fn copy_inputs(&mut self, site: usize, pace: Pace) -> Option<String> {
        if !self.sites[site].is_writer_of(OUTPUT) {
            return None;
        }
        // A new run fences the one before, which should mostly get to its end.
        if pace == Pace::Erratic && Arc::strong_count(&self.application.copy_runs) > 1 && self.dice.percent(85) {
            return None;
        }
        let output = self.led(site, OUTPUT)?;
        let outcome = if pace == Pace::Erratic && self.dice.percent(15) { Outcome::Abort } else { Outcome::Commit };
        let job = CopyJob {
            dialect: [Dialect::Native, Dialect::Kafka2][self.dice.index(2)],
            input: self.led(site, INPUT)?.target,
            inputs: self.log_of(site, INPUT).messages.values().copied().collect(),
            output: output.target,
            before_position: self.pause(pace),
            before_end: self.pause(pace),
            outcome,
        };
        let told = Arc::clone(&self.application.told);
        let run = Arc::clone(&self.application.copy_runs);
        self.sites[site].serve(output.leader, |client| async move {
            if job.run(&client).await == Some(Outcome::Commit) {
                told.lock().commit_count += 1;
            }
            drop(run);
        });
        Some(format!("the copy job runs in site {site}, {outcome:?}"))
    }

    /// Leaves a transaction open until its time-out. The output's mirror waits behind it, while the job commits.
    pub(super) fn hold_output_back(&mut self, site: usize) -> Option<String> {
        let Led { target, leader } = self.led(site, OUTPUT)?;
        self.sites[site].serve(leader, |client| async move {
            if let Some(producer) = open(&client, "idler", Dialect::Native).await {
                let _ = client.write(Dialect::Native, &target, &stamped(parcel_of([0]), producer)).await;
            }
        });
        Some(format!("a transaction stays open in site {site}"))
    }

    /// Workers stay away from a mirror, unless a failover has stopped its queue.
    pub(super) fn work_on_jobs(&mut self, site: usize, pace: Pace) -> Option<String> {
        if !self.sites[site].is_writer_of(JOBS) && self.sites[site].stored_of(JOBS).stopped_queues.is_empty() {
            return None;
        }
        let pause = self.pause(pace);
        let done = self.application.done_jobs.clone();
        let told = Arc::clone(&self.application.told);
        self.serve(site, |client| async move {
            let Ok(taken) = client.caller.take(&client.broker, QUEUE, BATCH_MAX.into(), TAKE_WAIT).await else {
                return;
            };
            let jobs = taken.messages.iter().map(|job| number_of(&job.record.value).expect("a job has a number"));
            let jobs = Vec::from_iter(jobs);
            told.lock().repeated_jobs.extend(jobs.iter().filter(|job| done.contains(job)));
            let _ = pause.await;

            let Ok(used) = client.caller.use_queue(&client.broker, QUEUE).await else { return };
            let mut verdicts = Vec::new();
            for (message, job) in taken.messages.iter().zip(&jobs) {
                if job.is_multiple_of(FAILING_JOBS) {
                    verdicts.push((message.ticket, Verdict::Retry { error: "it fails".to_owned(), delay: None }));
                } else {
                    told.lock().finished_jobs.insert(*job);
                    verdicts.push((message.ticket, Verdict::Ack));
                }
            }
            let results = client.broker.queues().settle(&used, verdicts).await.unwrap_or_default();
            for (result, job) in results.into_iter().zip(jobs) {
                if result == SettleResult::Ok && !job.is_multiple_of(FAILING_JOBS) {
                    told.lock().confirmed_jobs.entry(site).or_default().push(job);
                }
            }
        });
        Some(format!("a worker takes jobs in site {site}"))
    }

    pub(super) fn poll_copied_positions(&self) {
        for site in SITES {
            for server in self.sites[site].servers.keys() {
                let told = Arc::clone(&self.application.told);
                self.sites[site].serve(*server, |client| async move {
                    let found = client.broker.links().local_positions(&[INPUT.to_owned()].into()).await;
                    let copies = found.groups.iter().filter(|group| !group.is_own);
                    for position in copies.filter_map(|copy| u64::try_from(*copy.offsets.get(&0)?).ok()) {
                        told.lock().copied_positions.insert(site, Offset::new(position));
                    }
                });
            }
        }
    }
}

/// The metadata shows whether it has worked.
pub(super) async fn create_queue(client: Client) {
    let settings =
        [("lock", "2s"), ("tries", "3"), ("retry", "100ms"), ("dead-letter", LETTERS), ("dead-letter-body", "true")];
    let request = PutQueue {
        name: QUEUE.to_owned(),
        mode: PutQueueMode::New,
        settings: settings.into_iter().map(|(name, text)| (name.to_owned(), Some(text.to_owned()))).collect(),
        streams: StreamsChange::Add(vec![JOBS.to_owned()]),
    };
    if let Err(error) = client.caller.put_queue(&client.broker, &request, false).await {
        tracing::debug!("the queue is not created: {error}");
    }
}

/// One transaction, which stores the results of the next inputs together with the position behind them.
struct CopyJob {
    dialect: Dialect,
    input: Target,
    /// All that the input had when the job was started.
    inputs: Vec<StoredMessage>,
    output: Target,
    before_position: oneshot::Receiver<()>,
    before_end: oneshot::Receiver<()>,
    outcome: Outcome,
}

impl CopyJob {
    /// Returns the outcome if it was confirmed.
    async fn run(mut self, client: &Client) -> Option<Outcome> {
        let dialect = self.dialect;
        // Opening ends the transaction of the run before, so the position is final.
        let producer = open(client, COPIER, dialect).await?;
        let name = CursorName { cursor: COPIER.to_owned(), stream: INPUT.to_owned(), partition: 0 };
        let fetch = client.admit(FetchCursor { name, reader: None, connection_id: None });
        let position = client.broker.cursors().fetch_cursor(fetch).await.ok()?.position;
        self.inputs.retain(|input| input.offset.get().cast_signed() > position);
        self.inputs.truncate(BATCH_MAX.into());
        let last_input = self.inputs.last()?.offset;

        let results = stamped(parcel_of(self.inputs.iter().map(|input| input.number)), producer);
        let sequence = Sequence::default().plus(results.count()).previous();
        let last = LastMessage { stream: OUTPUT.to_owned(), partition: self.output.key.partition, sequence };
        let act = |act| client.act_as(COPIER.to_owned(), dialect, Some(producer), act);
        let Acted::Stored = act(Act::Write(self.output, results)).await else { return None };
        let _ = self.before_position.await;
        let Acted::Stored = act(Act::SetPosition(self.input, last_input.get())).await else { return None };
        let _ = self.before_end.await;
        let votes = if dialect == Dialect::Native { vec![last] } else { Vec::new() };
        let Acted::Ended(_) = act(Act::End(self.outcome, votes)).await else { return None };
        Some(self.outcome)
    }
}

async fn open(client: &Client, name: &str, dialect: Dialect) -> Option<Producer> {
    let opened = client.act_as(name.to_owned(), dialect, None, Act::Open { timeout: TRANSACTION_TIMEOUT }).await;
    if let Acted::Opened(producer) = opened { Some(producer) } else { None }
}

fn parcel_of(numbers: impl IntoIterator<Item = u64>) -> Parcel {
    Parcel::new(numbers.into_iter().map(|number| (number.to_be_bytes().to_vec(), None)).collect())
}

/// As the first messages of a transaction.
fn stamped(parcel: Parcel, producer: Producer) -> Parcel {
    Parcel { stamp: Some(Stamp::new(producer.id, producer.epoch, Sequence::default())), ..parcel }
}
