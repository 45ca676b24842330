//! Hands the rows of one request to the broker, in their order within each partition, and collects their outcomes.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Waker};

use liftbridge_broker::{Publish, PublishReply, Publisher, QueuedOutcome, ReplyQueue, StreamOutline, Waiting};
use liftbridge_gate::{Pass, Protocol};
use liftbridge_ingest_formats::{BadRow, Parser, Reach};
use liftbridge_types::{AckPolicy, Message};

use super::expansion::{self, expanded_bytes};
use super::plan::Plan;
use super::quota_charge::QuotaCharge;
use super::report::Report;
use super::row_ledger::{RowLedger, RowOutcome};
use crate::context::{Api, Caller};
use crate::outage;
use crate::refusal::{Refusal, Stored};

/// Rows are gathered up to these limits and sorted by partition, so that each partition gets many at once.
const GATHERED_ROWS_MAX: usize = 2048;
const GATHERED_BYTES_MAX: usize = 512 * 1024;
/// How many rows may wait for their outcome.
const WINDOW_ROWS: usize = 32 * 1024;
/// The expected offset of a message that may get any offset.
const ANY_OFFSET: i64 = -1;

/// The rows of one request on their way.
pub(super) struct Storing<'a> {
    api: &'a Api,
    caller: &'a Caller,
    stream: &'a StreamOutline,
    name: Arc<str>,
    plan: &'a Plan,
    pass: Pass,
    charge: QuotaCharge,
    /// What the body has expanded to so far, and the bytes of the messages that were handed over.
    expanded_bytes: u64,
    handed_bytes: u64,
    publisher: Publisher,
    replies: ReplyQueue,
    outcomes: VecDeque<QueuedOutcome>,
    /// The partition, the number and the message of each row that is not handed over yet.
    gathered: Vec<(u32, usize, Message)>,
    gathered_bytes: usize,
    row_count: usize,
    /// How many rows are handed over and have no outcome yet.
    under_way: usize,
    ledger: RowLedger,
    report: Report,
    /// Why a row was not acknowledged. No further row is handed over.
    failure: Option<Refusal>,
}

impl<'a> Storing<'a> {
    pub(super) fn new(
        api: &'a Api,
        caller: &'a Caller,
        stream: &'a StreamOutline,
        plan: &'a Plan,
        charge: QuotaCharge,
    ) -> Self {
        let report = Report {
            stream: stream.name.as_str().to_owned(),
            partitions: (plan.ack_policy != AckPolicy::None).then(BTreeMap::new),
            offsets: plan.lists_offsets.then(Vec::new),
            ..Report::default()
        };
        Self {
            api,
            caller,
            stream,
            name: stream.name.as_str().into(),
            plan,
            pass: caller.gate.pass(),
            charge,
            expanded_bytes: 0,
            handed_bytes: 0,
            publisher: Publisher::new(caller.broker.answering_within(api.outages.leader_timeout(plan.timeout))),
            replies: ReplyQueue::new(),
            outcomes: VecDeque::new(),
            gathered: Vec::new(),
            gathered_bytes: 0,
            row_count: 0,
            under_way: 0,
            ledger: RowLedger::default(),
            report,
            failure: None,
        }
    }

    /// Notes how far the body has expanded. Bad rows and empty lines give no message, and wait for the quota here.
    ///
    /// # Errors
    /// When the body expands too far.
    pub(super) async fn follow(&mut self, parser: &Parser, sent_bytes: u64) -> Result<(), Refusal> {
        if self.charge.unpaid(self.expanded_bytes) >= 2 * GATHERED_BYTES_MAX as u64 {
            self.wait_for_quota().await;
        }
        self.expanded_bytes = expanded_bytes(parser);
        expansion::check(parser, sent_bytes, self.caller.gate.owner())
    }

    /// Takes the next row. Waits while the server has no room for more messages.
    ///
    /// # Errors
    /// When the request ends here.
    pub(super) async fn add(&mut self, row: Result<(u32, Message), BadRow>) -> Result<(), Refusal> {
        let (partition, mut message) = match row.inspect_err(|bad| self.report.refused.add(bad)) {
            Ok(row) => row,
            Err(bad) if self.plan.skips_bad_rows && bad.reach == Reach::Row => return Ok(()),
            Err(bad) => return Err(bad.into()),
        };
        let row_number = self.row_count as u64 + self.report.refused.count + 1;
        self.plan.idempotency.identify(&mut message, row_number);
        self.ledger.add(row_number);
        self.gathered_bytes += message.payload_bytes();
        self.gathered.push((partition, self.row_count, message));
        self.row_count += 1;
        if self.window() == 0 || self.gathered.len() >= GATHERED_ROWS_MAX || self.gathered_bytes >= GATHERED_BYTES_MAX {
            self.pass_on().await;
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Hands the gathered rows over, and takes outcomes until there is room for more rows.
    pub(super) async fn pass_on(&mut self) {
        self.hand_over().await;
        self.wait_for_outcomes(self.window()).await;
    }

    /// Hands the last rows over and waits for all outcomes. Also gives the reason if a good row was not acknowledged.
    pub(super) async fn finish(mut self) -> (Report, Option<Refusal>) {
        self.hand_over().await;
        self.charge.pay_refused(self.expanded_bytes);
        let waits = self.plan.ack_policy != AckPolicy::None;
        self.wait_for_outcomes(if waits { 0 } else { usize::MAX }).await;
        if self.failure.is_some() {
            // The answer says exactly what was stored.
            self.wait_for_outcomes(0).await;
        }
        self.report.published += self.under_way as u64;
        self.report.failed = self.row_count as u64 - self.report.published;
        Protocol::Http.publishes().count_ok(self.report.published);
        self.report.rows = self.ledger.finish();
        (self.report, self.failure)
    }

    /// How many rows may be without an outcome when the next one is taken.
    const fn window(&self) -> usize {
        // With expected offsets, each row waits for the one before. If another client took the offset of one row, the
        // next row would still get its own, and the stream would lack a row in the middle.
        if self.plan.expected_offset.is_some() { 0 } else { WINDOW_ROWS }
    }

    /// Hands the gathered rows to the broker.
    async fn hand_over(&mut self) {
        if self.gathered.is_empty() {
            return;
        }
        self.handed_bytes += self.gathered_bytes as u64;
        self.wait_for_quota().await;
        if let Err(refusal) = self.caller.check_exists(self.stream) {
            self.fail(refusal);
        }
        let mut gathered = std::mem::take(&mut self.gathered);
        if self.stream.partition_count > 1 {
            gathered.sort_by_key(|(partition, ..)| *partition);
        }
        for (partition, number, message) in gathered.drain(..) {
            if self.failure.is_some() {
                break;
            }
            let mut publish = publish_of(&self.name, partition, message, self.plan.ack_policy);
            let expected = self.plan.expected_offset.map(|first| first.saturating_add(number as u64));
            publish.expected_offset = expected.map_or(ANY_OFFSET, |offset| offset.try_into().unwrap_or(i64::MAX));
            match self.pass.admit(publish) {
                Ok(publish) => {
                    self.under_way += 1;
                    self.ledger.note(number, RowOutcome::UnderWay);
                    if let Some(waiting) =
                        self.publisher.publish(publish, PublishReply::queued(self.replies.clone(), number))
                    {
                        self.wait_for_admission(waiting).await;
                    }
                }
                Err(refusal) => self.fail(refusal.into()),
            }
        }
        (self.gathered, self.gathered_bytes) = (gathered, 0);
        if let Some(waiting) = self.publisher.hand_over() {
            self.wait_for_admission(waiting).await;
        }
    }

    async fn wait_for_quota(&mut self) {
        if let Some(delay) = self.charge.pay(self.expanded_bytes.max(self.handed_bytes)) {
            self.api.lifetime.stopping.run_until_cancelled(delay).await;
        }
    }

    async fn wait_for_admission(&mut self, waiting: Waiting) {
        if let Err(refusal) = patiently(self.api, self.plan, waiting).await {
            self.give_up(refusal);
        }
    }

    /// Takes the outcomes that are known, and waits until at most `left_max` rows have none.
    async fn wait_for_outcomes(&mut self, left_max: usize) {
        // Whether there are any does not matter.
        let _ = self.replies.poll_take(&mut Context::from_waker(Waker::noop()), &mut self.outcomes);
        while self.under_way > 0 {
            while let Some(QueuedOutcome { ticket, outcome }) = self.outcomes.pop_front() {
                self.under_way = self.under_way.saturating_sub(1);
                let fate = match &outcome {
                    Ok(_) => RowOutcome::Stored,
                    Err(error) if error.may_be_stored() => RowOutcome::Unknown,
                    Err(_) => RowOutcome::Refused,
                };
                self.ledger.note(ticket, fate);
                if let Err(error) = &outcome {
                    Protocol::Http.publishes().count_refused(error, 1);
                }
                match outcome {
                    Ok(acked) => self.report.add(ticket, &acked, self.plan.idempotency.refuses_duplicates),
                    Err(error) if self.failure.is_none() || error.may_be_stored() => self.fail((&error).into()),
                    Err(_) => {}
                }
            }
            if self.under_way == 0 || (self.under_way <= left_max && !self.ledger.is_full()) {
                return;
            }
            let coming = poll_fn(|context| self.replies.poll_take(context, &mut self.outcomes));
            if let Err(refusal) = patiently(self.api, self.plan, coming).await {
                self.give_up(refusal);
            }
        }
    }

    /// Keeps the first failure, unless only a later one leaves the outcome of a row unknown.
    fn fail(&mut self, refusal: Refusal) {
        let is_unknown = |refusal: &Refusal| refusal.details.stored == Some(Stored::Unknown);
        if self.failure.as_ref().is_none_or(|first| !is_unknown(first) && is_unknown(&refusal)) {
            self.failure = Some(refusal);
        }
    }

    fn give_up(&mut self, refusal: Refusal) {
        Protocol::Http.publishes().count_failed(self.under_way as u64);
        self.under_way = 0;
        self.fail(refusal);
    }
}

/// Waits for the broker, as long as the request, an outage and the server's stop allow.
async fn patiently(api: &Api, plan: &Plan, waiting: impl Future<Output = ()>) -> Result<(), Refusal> {
    let waiting = tokio::time::timeout(plan.timeout, api.outages.unless_cut_off(waiting));
    match api.lifetime.giving_up.run_until_cancelled(waiting).await {
        Some(Ok(Some(()))) => Ok(()),
        Some(Ok(None)) => Err(Refusal::unacknowledged(outage::REASON)),
        Some(Err(_)) => Err(Refusal::unacknowledged(&format!("no ack came within {} seconds", plan.timeout.as_secs()))),
        None => Err(Refusal::unacknowledged("the server has stopped")),
    }
}

/// The request to store a message at any offset.
pub(crate) fn publish_of(stream: &Arc<str>, partition: u32, message: Message, ack_policy: AckPolicy) -> Publish {
    Publish::new(Arc::clone(stream), partition.try_into().unwrap_or(i32::MAX), message, ack_policy)
}
