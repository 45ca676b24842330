//! The writer of one table: when it works, and what it tells operators.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use liftbridge_broker::TableLag;
use liftbridge_metadata_raft::{Table, TableId, TableLife, TableObject, WriteTable, WriterAction};
use liftbridge_tables::iceberg::Converter;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::round::{self, Outcome};
use crate::rules::lagging::{LagWatch, TransactionWatch};
use crate::rules::sweeping::Unneeded;
use crate::shared::Shared;
use crate::sweep::{Settled, remove_all, sweep};
use crate::tenure::Tenure;
use crate::trouble::Trouble;
use crate::upkeep::{self, Step};

/// The first pause after a failure. Each further one is twice as long.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(1);
/// A table that waits for its quota looks again after this time, because an operator may have raised it.
const QUOTA_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Operators hear of a trouble once so many tries in a row have failed. A change of leaders is over by then.
const FAILURES_TO_REPORT: u32 = 3;
/// A writer first looks at its table's small files and objects after this part of the time between two sweeps.
const FIRST_SWEEP_DIVISOR: u32 = 12;
const TROUBLE_BYTES_MAX: usize = 1000;

/// When a kind of work is due, and how it has gone lately.
#[derive(Debug)]
struct Schedule {
    due: Instant,
    failure_count: u32,
    trouble: Option<Trouble>,
}

/// What the rounds and the sweeps of one table tell each other.
#[derive(Debug, Default)]
struct Exchange {
    settled: Option<Settled>,
    sweep_trouble: Option<Trouble>,
    /// The last object of other writers in the folder. A cluster that was set back to a copy of its disks has
    /// forgotten some. Until it commits after them, they pass for the newest ones, and are not swept.
    last_foreign: Option<TableObject>,
}

struct Writer<'a> {
    shared: &'a Arc<Shared>,
    id: TableId,
    exchange: &'a Mutex<Exchange>,
    tenure: Option<Tenure>,
    /// The definition that the schedules go by.
    planned_for: Option<Arc<Table>>,
    rounds: Schedule,
    upkeep: Schedule,
    lag: TableLag,
    lag_watch: LagWatch,
    transaction_watch: TransactionWatch,
    /// For a deleted table: whether its objects were removed once.
    is_emptied: bool,
}

/// Writes a table until the future is dropped. `changed` tells of a new version of its definition.
pub(crate) async fn write(shared: Arc<Shared>, id: TableId, changed: Arc<Notify>) {
    let exchange = Mutex::default();
    let now = Instant::now();
    let mut writer = Writer {
        shared: &shared,
        id,
        exchange: &exchange,
        tenure: None,
        planned_for: None,
        rounds: Schedule::at(now),
        upkeep: Schedule::at(now + shared.config.sweep_interval / FIRST_SWEEP_DIVISOR),
        lag: TableLag { messages: None, complete_until: None },
        lag_watch: LagWatch::default(),
        transaction_watch: TransactionWatch::default(),
        is_emptied: false,
    };
    let writing = async {
        loop {
            writer.work().await;
            // Its own timeout ends the wait as well as a change does.
            let _ = timeout_at(writer.rounds.due.min(writer.upkeep.due), changed.notified()).await;
        }
    };
    tokio::join!(writing, keep_sweeping(&shared, &exchange));
}

async fn keep_sweeping(shared: &Shared, exchange: &Mutex<Exchange>) {
    let interval = shared.config.sweep_interval;
    let mut unneeded = Unneeded::new(interval);
    let mut schedule = Schedule::at(Instant::now() + interval / FIRST_SWEEP_DIVISOR);
    loop {
        sleep(schedule.due.saturating_duration_since(Instant::now())).await;
        let settled = exchange.lock().settled.clone();
        let swept = match settled {
            Some(settled) => without_panic(sweep(shared, settled, &mut unneeded)).await,
            None => Ok(None),
        };
        let swept = swept.map(|object| exchange.lock().last_foreign = object);
        schedule.note(swept.err(), interval, interval);
        exchange.lock().sweep_trouble = schedule.lasting_trouble();
    }
}

impl Schedule {
    fn at(due: Instant) -> Self {
        Self { due, failure_count: 0, trouble: None }
    }

    /// Plans the next time: after `pause` if all went well, and else after a pause that grows to `retry_max`.
    fn note(&mut self, trouble: Option<Trouble>, pause: Duration, retry_max: Duration) {
        self.failure_count = if trouble.is_some() { self.failure_count.saturating_add(1) } else { 0 };
        let retry = |doublings| RETRY_PAUSE.saturating_mul(2_u32.saturating_pow(doublings)).min(retry_max);
        self.due = Instant::now() + self.failure_count.checked_sub(1).map_or(pause, retry);
        self.trouble = trouble;
    }

    fn lasting_trouble(&self) -> Option<Trouble> {
        self.trouble.clone().filter(|_| self.failure_count >= FAILURES_TO_REPORT)
    }
}

impl Writer<'_> {
    /// Does what is due.
    async fn work(&mut self) {
        let Some(table) = self.shared.broker.tables().with_id(self.id) else {
            return sleep(RETRY_PAUSE).await;
        };
        let began = Instant::now();
        if self.planned_for.replace(Arc::clone(&table)).is_some_and(|former| is_changed_by_operator(&former, &table)) {
            self.rounds.due = began;
            self.upkeep.due = began;
        }
        let sweep_interval = self.shared.config.sweep_interval;
        if table.life != TableLife::Alive {
            let removed = without_panic(self.remove()).await;
            self.rounds.note(removed.err(), sweep_interval.min(RETRY_PAUSE_MAX), RETRY_PAUSE_MAX);
            self.upkeep = Schedule::at(self.rounds.due);
            return self.report().await;
        }

        if began >= self.rounds.due {
            let outcome = without_panic(self.round())
                .await
                .unwrap_or_else(|trouble| Outcome { trouble: Some(trouble), ..Outcome::default() });
            self.plan_next_round(outcome, began, table.settings.every);
        }
        if Instant::now() >= self.upkeep.due {
            let step = without_panic(self.keep_up()).await;
            // A step in one day does not end the trouble of another. The next step follows at once.
            if step != Ok(Step::Busy) {
                self.upkeep.note(step.err(), sweep_interval, sweep_interval);
            }
        }
        self.report().await;
    }

    /// The table as it is now, and the right to write it.
    async fn begin(&mut self) -> Result<(&mut Tenure, Arc<Table>), Trouble> {
        let tables = self.shared.broker.tables();
        let present = || tables.with_id(self.id).ok_or_else(|| Trouble("the table is deleted".to_owned()));
        let table = present()?;
        let used_epoch = self.exchange.lock().last_foreign.map_or(0, |object| object.epoch);
        let tenure = match self.tenure.take().filter(|tenure| tenure.knows(&table) && tenure.epoch() > used_epoch) {
            Some(tenure) => tenure,
            None => Tenure::claim(self.shared, table, used_epoch).await?,
        };
        let table = present()?;
        if !tenure.knows(&table) {
            return Err(Trouble("another server has begun to write it".to_owned()));
        }
        let settled = Settled { table: Arc::clone(&table), next_object: tenure.next_object() };
        self.exchange.lock().settled = (table.life == TableLife::Alive).then_some(settled);
        Ok((self.tenure.insert(tenure), table))
    }

    async fn round(&mut self) -> Result<Outcome, Trouble> {
        let shared = self.shared;
        let tables = shared.broker.tables();
        self.carry_out_moves().await?;
        let (_, table) = self.begin().await?;
        let source = tables.source_of(&table).await;
        self.lag.messages = tables.lag_of(&table, &source);
        let backlogs = round::backlogs(&table, &source);
        let mut outcome = Outcome::default();
        if !backlogs.is_empty() {
            let _turn = shared.commit_turn(table.creator.as_ref()).await;
            let (tenure, table) = self.begin().await?;
            outcome = round::run(tenure, table, backlogs).await?;
            let (_, table) = self.begin().await?;
            self.lag.messages = tables.lag_of(&table, &tables.source_of(&table).await);
        }
        let silent = source.0.iter().find(|(_, log)| log.is_none());
        let silence = silent.map(|(partition, _)| Trouble(format!("partition {partition} has no leader that answers")));
        let logs = source.0.iter().filter_map(|(partition, log)| Some((*partition, log.as_ref()?)));
        let open = logs.filter(|(_, log)| log.decided_end < log.message_end).map(|(id, log)| (id, log.decided_end));
        let hang = self.transaction_watch.note(shared.uptime(), open, table.settings.every).map(|partition| {
            Trouble(format!("an open transaction holds back partition {partition}: see `transactions list`"))
        });
        Ok(Outcome { trouble: outcome.trouble.or(silence).or(hang), ..outcome })
    }

    /// Commits a new table, a skip, a restore or a set-back by itself. An adopted table goes on from a `metadata.json`
    /// that may not have been committed, and must not find rows of this cluster in one.
    async fn carry_out_moves(&mut self) -> Result<(), Trouble> {
        let shared = self.shared;
        let last_foreign = self.exchange.lock().last_foreign;
        let (tenure, table) = self.begin().await?;
        let is_newest = table.metadata().is_some() && table.metadata() >= last_foreign;
        if is_newest && table.skips.is_empty() && tenure.inherited(&table).is_none() {
            return Ok(());
        }
        let _turn = shared.commit_turn(table.creator.as_ref()).await;
        let mut draft = tenure.draft(Arc::clone(&table)).await?;
        draft.state.columns = Converter::new(draft.state.columns, &table.settings.columns, 0).into_columns();
        tenure.commit(draft).await
    }

    fn plan_next_round(&mut self, outcome: Outcome, began: Instant, every: Duration) {
        let Outcome { is_cut_short, delay, trouble, has_files_to_join } = outcome;
        if is_cut_short {
            self.lag_watch.note(self.shared.uptime(), self.lag.messages.unwrap_or(u64::MAX), every);
        } else if trouble.is_none() {
            self.lag_watch = LagWatch::default();
            self.lag.complete_until = Some(began);
        }
        self.shared.broker.tables().note_lag(self.id, Some(self.lag));
        self.rounds.note(trouble, every.saturating_sub(began.elapsed()), every.min(RETRY_PAUSE_MAX));
        // A partition that waits must not slow down the others.
        let earliest = Instant::now() + delay.min(QUOTA_PAUSE_MAX);
        self.rounds.due = if is_cut_short { earliest } else { self.rounds.due.max(earliest) };
        if has_files_to_join && self.upkeep.trouble.is_none() {
            self.upkeep.due = Instant::now();
        }
    }

    async fn keep_up(&mut self) -> Result<Step, Trouble> {
        let shared = self.shared;
        self.carry_out_moves().await?;
        let (tenure, table) = self.begin().await?;
        let _turn = shared.commit_turn(table.creator.as_ref()).await;
        let step = upkeep::step(tenure, table).await?;
        self.begin().await?;
        Ok(step)
    }

    /// Removes the objects of a deleted table twice, because an upload may still have been on its way the first time.
    async fn remove(&mut self) -> Result<(), Trouble> {
        let (_, table) = self.begin().await?;
        remove_all(self.shared, Arc::clone(&table)).await?;
        if std::mem::replace(&mut self.is_emptied, true) {
            self.shared.broker.tables().forget(&table).await?;
        }
        Ok(())
    }

    /// Puts the table's trouble into the cluster's metadata, if it has changed.
    async fn report(&mut self) {
        let tables = self.shared.broker.tables();
        let Some(table) = tables.with_id(self.id) else { return };
        let of_sweeps = self.exchange.lock().sweep_trouble.clone().filter(|_| table.life == TableLife::Alive);
        let lasting = self.rounds.lasting_trouble().or_else(|| self.upkeep.lasting_trouble()).or(of_sweeps);
        let behind = self.lag_watch.is_falling_behind().then(|| {
            "messages arrive faster than they become rows: check the owner's quota `fetch`, the upload rate and the \
             server's processors"
                .to_owned()
        });
        let trouble =
            lasting.map(|Trouble(text)| text[..text.floor_char_boundary(TROUBLE_BYTES_MAX)].to_owned()).or(behind);
        // The trouble of the former writer stands until this one has succeeded, or has one of its own.
        if trouble == table.progress.trouble || trouble.is_none() && self.rounds.trouble.is_some() {
            return;
        }
        match &trouble {
            Some(trouble) => tracing::warn!(table = table.name, trouble, "a table is in trouble"),
            None => tracing::info!(table = table.name, "the trouble of a table is over"),
        }
        let report = WriteTable { id: self.id, epoch: table.progress.epoch, action: WriterAction::Report(trouble) };
        if let Err(reason) = tables.write(report).await {
            tracing::debug!(table = table.name, reason, "the trouble of a table was not reported");
        }
    }
}

/// The writer's own commit of a skip makes a new version, too.
fn is_changed_by_operator(former: &Table, present: &Table) -> bool {
    let has_new_skips = former.version != present.version && !present.skips.is_empty();
    has_new_skips || former.settings != present.settings || former.owner != present.owner
}

/// A bug must show in the cluster's health, and must not be met again every second.
async fn without_panic<T>(work: impl Future<Output = Result<T, Trouble>>) -> Result<T, Trouble> {
    let outcome = AssertUnwindSafe(work).catch_unwind().await;
    outcome.unwrap_or_else(|_| Err(Trouble("its writer has met a bug: please report the server's log".to_owned())))
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.shared.broker.tables().note_lag(self.id, None);
    }
}
