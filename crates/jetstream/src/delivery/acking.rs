//! Takes the acks of one connection. Those that arrive together go to the leader in one call.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_broker::{SETTLE_TICKETS_MAX, UseQueue};
use liftbridge_gate::Caller;
use liftbridge_nats::{NatsMessage, Waiting};
use liftbridge_queues::{ERROR_BYTES_MAX, RangeResult, Reason, Settlement, Verdict};
use liftbridge_types::{Offset, QueueSettings};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::advisories;
use crate::consumers::{Consumer, Storage};
use crate::protocol::acks::{Ack, AckSubject};
use crate::protocol::consumer_config::AckPolicy;
use crate::protocol::status::Status;
use crate::refusals::refused;
use crate::service::Service;

/// For how long an ack waits for a leader. After that its message comes again.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The connection is not read while it has this many calls to leaders.
const CALLS_MAX: usize = 1024;

pub(crate) struct Acks {
    service: Arc<Service>,
    batches: Vec<Batch>,
    count: usize,
    calls: Arc<Semaphore>,
}

/// The acks for one consumer.
struct Batch {
    consumer: Arc<Consumer>,
    request: Authorized<UseQueue>,
    verdicts: Vec<Settlement>,
    sequels: Vec<Sequel>,
}

/// What is to happen when the verdict for a message is stored.
struct Sequel {
    /// The position of the verdict in its batch.
    verdict: usize,
    offset: Offset,
    /// Where the client waits for the confirmation.
    inbox: Option<Box<str>>,
    advisory: Option<advisories::Advisory>,
}

impl Acks {
    pub(crate) fn new(service: Arc<Service>) -> Self {
        Self { service, batches: Vec::new(), count: 0, calls: Arc::new(Semaphore::new(CALLS_MAX)) }
    }

    /// Takes an ack, or returns the status that refuses it. With an `inbox`, it is confirmed there when it is stored.
    pub(crate) fn take(
        &mut self,
        caller: &Caller,
        subject: &AckSubject<'_>,
        ack: Ack<'_>,
        inbox: Option<&str>,
    ) -> Result<(), Status> {
        let position = match self.batches.iter().rposition(|batch| batch.consumer.name() == subject.consumer) {
            Some(position) => position,
            None => self.add_batch(caller, subject)?,
        };
        let batch = &mut self.batches[position];
        let mut advisory = None;
        let verdict = match ack {
            Ack::Done | Ack::DoneAndPull(_) => Verdict::Ack,
            Ack::InProgress => Verdict::Extend,
            Ack::Retry(delay) => Verdict::Retry {
                error: "the client has sent `-NAK`".to_owned(),
                delay: Some(delay.min(QueueSettings::DELAY_MAX)),
            },
            Ack::Terminate(reason) => {
                let reason = String::from_utf8_lossy(&reason[..reason.len().min(ERROR_BYTES_MAX)]);
                advisory = Some(advisories::of_terminated(&self.service, subject, &reason));
                Verdict::Reject { error: reason.into_owned(), reason: Reason::Rejected }
            }
        };
        let offset = subject.offset;
        let covers_earlier = batch.consumer.config.ack_policy == AckPolicy::All;
        match verdict {
            Verdict::Ack if covers_earlier => batch.ack_before(offset.next(), subject),
            _ => {
                if covers_earlier && matches!(verdict, Verdict::Reject { .. }) {
                    batch.ack_before(offset, subject);
                }
                add_verdict(&mut batch.verdicts, &batch.consumer, offset..offset.next(), verdict);
            }
        }
        if inbox.is_some() || advisory.is_some() {
            let verdict = batch.verdicts.len() - 1;
            batch.sequels.push(Sequel { verdict, offset, inbox: inbox.map(Box::from), advisory });
        }
        self.count += 1;
        Ok(())
    }

    fn add_batch(&mut self, caller: &Caller, subject: &AckSubject<'_>) -> Result<usize, Status> {
        let consumer = self.service.consumers.get(&subject.consumer.queue_name()).ok_or_else(Status::no_responders)?;
        let Storage::Queue(queue) = &consumer.storage else { return Err(Status::no_responders()) };
        let request = caller.admit(UseQueue(Arc::clone(queue))).map_err(|refusal| Status::of(&refused(refusal)))?;
        self.batches.push(Batch { consumer, request, verdicts: Vec::new(), sequels: Vec::new() });
        Ok(self.batches.len() - 1)
    }

    /// Whether it has to be handed over before it takes another ack. One ack can be two verdicts.
    pub(crate) fn is_full(&self) -> bool {
        2 * self.count >= SETTLE_TICKETS_MAX
    }

    /// Sends the acks to their leaders. A leader on this server has applied them when this returns, so the
    /// client's next call sees them.
    pub(crate) fn hand_over(&mut self) -> Option<Waiting> {
        self.count = 0;
        let mut batches = std::mem::take(&mut self.batches).into_iter();
        while batches.len() > 0
            && let Ok(permit) = Arc::clone(&self.calls).try_acquire_owned()
            && let Some(batch) = batches.next()
        {
            self.service.begin(batch.carry_out(Arc::clone(&self.service), permit));
        }
        if batches.len() == 0 {
            return None;
        }
        let service = Arc::clone(&self.service);
        let calls = Arc::clone(&self.calls);
        Some(Box::pin(async move {
            for batch in batches {
                let Ok(permit) = Arc::clone(&calls).acquire_owned().await else { return };
                service.begin(batch.carry_out(Arc::clone(&service), permit));
            }
        }))
    }
}

impl Batch {
    /// Acks all messages before `end` that a client has got.
    fn ack_before(&mut self, end: Offset, named: &AckSubject<'_>) {
        // The leader says only of the last message whether its ack has counted, and a confirmation needs that.
        let is_awaited = self.sequels.last().is_some_and(|sequel| sequel.verdict + 1 == self.verdicts.len());
        let earlier = self.verdicts.last_mut().filter(|last| last.serial != 0 && !is_awaited && end > last.offsets.end);
        match earlier {
            Some(earlier) => earlier.offsets.end = end,
            None => self.verdicts.push(Settlement {
                stream_partition: self.consumer.partition(),
                offsets: Offset::ZERO..end,
                serial: named.consumer_seq.max(1),
                verdict: Verdict::Ack,
            }),
        }
    }

    async fn carry_out(self, service: Arc<Service>, _permit: tokio::sync::OwnedSemaphorePermit) {
        let results = settle(&service, &self.request, &self.verdicts).await;
        let mut announced = Vec::new();
        for Sequel { verdict, offset, inbox, advisory } in self.sequels {
            let counts =
                |result: &RangeResult| !result.is_in_doubt && !result.expired.iter().any(|it| it.contains(&offset));
            // Without a confirmation, the client knows that the message may come again.
            if results.get(verdict).is_some_and(counts) {
                if let Some(subject) = &inbox {
                    service.send(&NatsMessage { subject, reply: None, headers: None, payload: b"" });
                }
                announced.extend(advisory);
            }
        }
        advisories::publish(&service, announced).await;
    }
}

/// Adds a verdict. It joins the last one if that is the same, and its messages reach up to these.
pub(super) fn add_verdict(all: &mut Vec<Settlement>, consumer: &Consumer, offsets: Range<Offset>, verdict: Verdict) {
    match all.last_mut() {
        _ if offsets.is_empty() => {}
        Some(last)
            if last.verdict == verdict && offsets.start <= last.offsets.end && last.offsets.end <= offsets.end =>
        {
            last.offsets = last.offsets.start.min(offsets.start)..offsets.end;
        }
        _ => all.push(Settlement { stream_partition: consumer.partition(), offsets, serial: 0, verdict }),
    }
}

/// Has verdicts stored, also across a change of the leader. Returns the result of each.
pub(super) async fn settle(
    service: &Service,
    request: &Authorized<UseQueue>,
    verdicts: &[Settlement],
) -> Vec<RangeResult> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    let queues = service.broker.queues();
    let UseQueue(queue) = request.request();
    let mut results = queues.settle_for_consumer(request, verdicts.to_vec()).await;
    loop {
        // The other verdicts are about one attempt. Repeated later, they would hit the next one.
        let is_final = |verdict: &Verdict| matches!(verdict, Verdict::Ack | Verdict::Reject { .. });
        let open = results.iter_mut().zip(verdicts).filter(|(result, it)| result.is_in_doubt && is_final(&it.verdict));
        let (places, open): (Vec<_>, Vec<_>) = open.map(|(result, verdict)| (result, verdict.clone())).unzip();
        let exists = || queues.consumer(queue.name.as_str()).is_some_and(|present| present.id == queue.id);
        if open.is_empty() || Instant::now() >= deadline || !exists() {
            return results;
        }
        sleep(RETRY_PAUSE).await;
        for (place, result) in places.into_iter().zip(queues.settle_for_consumer(request, open).await) {
            *place = result;
        }
    }
}
