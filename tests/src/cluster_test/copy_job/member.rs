//! One transactional name of the copy job, and the processes that have it one after the other. A process is a task.

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_client::{
    Client, Consumer, ConsumerOptions, Outgoing, Transaction, TransactionError, TransactionalProducer,
};
use liftbridge_dice::Dice;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::{INPUT, Input, JobWork, OUTPUT};
use crate::cluster_test::message_id::MessageId;
use crate::cluster_test::workload::{Load, RETRY_EVERY, every, reason};

const GROUP: &str = "copy-job";
/// How long a transaction takes inputs.
const TRANSACTION_TIME: Duration = Duration::from_millis(250);
/// Some faults last longer than this, so the cluster aborts transactions, too.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(6);
/// The shortest life of a process, and how much longer it may be.
const LIFE_MIN_MS: u64 = 3_000;
const LIFE_SPREAD_MS: u64 = 15_000;
/// The percentages of transactions that a process aborts, and that it leaves open as it dies.
const ABORT_PERCENT: u64 = 10;
const DEATH_PERCENT: u64 = 2;

/// Why a process has ended.
type End = Box<dyn Error + Send + Sync>;

#[derive(Clone)]
pub(super) struct Member {
    pub(super) name: &'static str,
    pub(super) client: Client,
    pub(super) load: Load,
    pub(super) work: Arc<Mutex<JobWork>>,
}

impl Member {
    /// Replaces the process from time to time, and whenever it ends. After the load has ended, the process stays.
    pub(super) async fn come_and_go(self, mut dice: Dice) {
        let (mut trying, mut former) = (every(RETRY_EVERY), Vec::new());
        loop {
            trying.tick().await;
            let mut process = JoinSet::from_iter([self.clone().process(Dice::new(dice.number()))]);
            let life = Duration::from_millis(LIFE_MIN_MS + dice.below(LIFE_SPREAD_MS));
            while timeout(life, process.join_next()).await.is_err() && self.load.is_over() {}
            // Half of the processes are dropped wherever they are. The others compete with their successor.
            former.clear();
            former.extend(dice.percent(50).then_some(process));
        }
    }

    async fn process(self, mut dice: Dice) {
        self.work.lock().counts.processes += 1;
        let Err(end) = self.copy(&mut dice).await;
        self.load.ledger.failed(&format!("job ends: {end}"));
    }

    async fn copy(&self, dice: &mut Dice) -> Result<Infallible, End> {
        let mut producer = self.client.transactional(self.name).timeout(TRANSACTION_TIMEOUT).open().await?;
        // With a new id in the group, partitions move between the two names.
        let options = ConsumerOptions::new([INPUT]).commit_on_request();
        let options = if dice.percent(70) { options.id(self.name) } else { options };
        let mut source = self.client.join_group(GROUP, options).await?;
        loop {
            self.transact(&mut producer, &mut source, dice).await?;
        }
    }

    async fn transact(
        &self,
        producer: &mut TransactionalProducer,
        source: &mut Consumer,
        dice: &mut Dice,
    ) -> Result<(), End> {
        let mut transaction = producer.begin();
        let outputs = self.fill(&mut transaction, source).await?;
        if !self.load.is_over() && dice.percent(DEATH_PERCENT) {
            self.note_abort(outputs);
            #[expect(clippy::mem_forget, reason = "a drop would send an abort, which a killed process does not")]
            std::mem::forget(transaction);
            return Err("it dies in a transaction".into());
        }
        if dice.percent(ABORT_PERCENT) {
            self.note_abort(outputs);
            return Ok(transaction.abort_with(source).await?);
        }
        match transaction.commit_with(source).await {
            Ok(_) => self.note_commit(outputs),
            Err(error) if error.is_aborted() => {
                self.note_abort(outputs);
                if !error.retryable() {
                    return Err(error.into());
                }
                self.load.ledger.failed(&format!("job: {}", abort_reason(&error)));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Copies the next input, and those that follow it soon.
    async fn fill(&self, transaction: &mut Transaction<'_>, source: &mut Consumer) -> Result<Vec<MessageId>, End> {
        let mut input = source.next().await?;
        let (number, end, mut outputs) = (self.next_number(), Instant::now() + TRANSACTION_TIME, Vec::new());
        loop {
            let id = Input::at(input.partition, input.offset).output(number);
            outputs.push(id);
            // The commit returns the error of a publish again.
            if transaction.publish(OUTPUT, Outgoing::new(id.value()).key(id.key()).by_key()).await.is_err() {
                return Ok(outputs);
            }
            let Ok(next) = timeout_at(end, source.next()).await else { return Ok(outputs) };
            input = next?;
        }
    }

    fn next_number(&self) -> u16 {
        let mut work = self.work.lock();
        work.last_transaction = work.last_transaction.wrapping_add(1);
        work.last_transaction
    }

    fn note_commit(&self, outputs: Vec<MessageId>) {
        let (mut work, now) = (self.work.lock(), self.load.ledger.now());
        work.committed.extend(outputs);
        work.counts.commits += 1;
        work.counts.silence = work.counts.silence.max(now.saturating_sub(work.last_commit));
        work.last_commit = now;
    }

    fn note_abort(&self, outputs: Vec<MessageId>) {
        let mut work = self.work.lock();
        work.aborted.extend(outputs);
        work.counts.aborts += 1;
    }
}

/// The kind of an abort, without the details that differ from case to case.
fn abort_reason(error: &TransactionError) -> String {
    match error {
        TransactionError::Publish(error) => reason(error),
        TransactionError::Position(_) => "a position was not stored".to_owned(),
        TransactionError::Revoked(_) => "a partition went to another member".to_owned(),
        other => other.to_string(),
    }
}
