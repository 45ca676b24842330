//! Notes all acknowledgements that publishers get, and counts their failures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_client::{Ack, Lost, PublishError, Stored};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::kafka::Setback;
use super::message_id::MessageId;
use super::workload::{KAFKA_PUBLISHER, Once, reason};

/// A message that was acknowledged under `ALL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Acked {
    pub(super) id: MessageId,
    pub(super) offset: u64,
    /// The time when the client got the message, from the start of the run.
    pub(super) sent: Duration,
    /// The time when its ack arrived.
    pub(super) acked: Duration,
}

/// Where an ack says that its message is.
#[derive(Clone, Copy, Debug)]
pub(super) struct AckedOffset {
    pub(super) offset: u64,
    /// Whether the partition had the message already.
    pub(super) is_duplicate: bool,
}

impl From<Ack> for AckedOffset {
    fn from(ack: Ack) -> Self {
        Self { offset: ack.offset.get(), is_duplicate: ack.duplicate }
    }
}

impl From<Stored> for AckedOffset {
    fn from(stored: Stored) -> Self {
        Self { offset: stored.offset.get(), is_duplicate: stored.duplicate }
    }
}

/// The final answers to a publisher whose messages are stored exactly once.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes {
    /// The number of acknowledged messages.
    pub(super) acked: u64,
    /// How many of them were answered as duplicates. Each was stored, and then sent again.
    pub(super) duplicates: u64,
    /// The number of messages whose outcome stayed unknown.
    pub(super) unknown: u64,
    /// The sequences of the messages that were certainly not stored, as the client says.
    pub(super) refused: BTreeSet<u32>,
    /// The losses that the client has found.
    pub(super) losses: Vec<Lost>,
}

/// The acknowledgements of all publishers.
#[derive(Debug)]
pub(super) struct Ledger {
    started: Instant,
    told: Mutex<Told>,
}

/// All answers to publishers.
#[derive(Clone, Debug, Default)]
pub(super) struct Told {
    /// By partition, in the order of arrival.
    pub(super) acked: Vec<Vec<Acked>>,
    /// How often publishing failed, by reason.
    pub(super) failed: BTreeMap<String, u64>,
    /// The outcomes of the publishers whose messages are stored exactly once.
    pub(super) once: BTreeMap<Once, Outcomes>,
    /// The answers to Kafka's clients that no fault excuses.
    pub(super) kafka_misled: Vec<String>,
}

impl Ledger {
    /// An empty ledger. Its time starts now.
    pub(super) fn new(partitions: usize) -> Self {
        let told = Told { acked: vec![Vec::new(); partitions], ..Told::default() };
        Self { started: Instant::now(), told: Mutex::new(told) }
    }

    /// The time since the start of the run.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Notes that a message was acknowledged just now.
    pub(super) fn acked(&self, partition: usize, id: MessageId, offset: u64, sent: Duration) {
        let acked = self.now();
        self.told.lock().acked[partition].push(Acked { id, offset, sent, acked });
    }

    /// Notes that a message was not acknowledged, with the reason.
    pub(super) fn failed(&self, reason: &str) {
        *self.told.lock().failed.entry(reason.to_owned()).or_default() += 1;
    }

    /// Notes the final answer to a message that its publisher does not send again.
    pub(super) fn answered(
        &self,
        partition: usize,
        id: MessageId,
        sent: Duration,
        answer: Result<AckedOffset, PublishError>,
    ) {
        let once = Once::of(id.publisher);
        match (&answer, once) {
            (Ok(place), _) => self.acked(partition, id, place.offset, sent),
            (Err(error), Some(once)) => self.failed(&format!("{}, {}", once.name(), reason(error))),
            (Err(error), None) => self.failed(&reason(error)),
        }
        let Some(once) = once else { return };
        let mut told = self.told.lock();
        let outcomes = told.once.entry(once).or_default();
        match answer {
            Ok(place) => {
                outcomes.acked += 1;
                outcomes.duplicates += u64::from(place.is_duplicate);
            }
            Err(error) if error.outcome_unknown() => outcomes.unknown += 1,
            Err(_) => {
                outcomes.refused.insert(id.sequence);
            }
        }
    }

    /// Notes the losses that a publisher's client has found. Only an idempotent client finds any.
    pub(super) fn lost(&self, publisher: u16, losses: Vec<Lost>) {
        if let Some(once) = Once::of(publisher) {
            self.told.lock().once.entry(once).or_default().losses.extend(losses);
        }
    }

    /// Notes that a request of one of Kafka's clients has failed. `place` says what it was about.
    pub(super) fn kafka_failed(&self, client: &str, setback: &Setback, place: impl FnOnce() -> String) {
        self.failed(&format!("Kafka's {client}: {setback}"));
        if setback.is_wrong() {
            self.kafka_misled(format!("a {client} at {} got {setback} after {:.1?}", place(), self.now()));
        }
    }

    /// Notes that a batch which was acknowledged at the offset `first` was sent `again`, and got that offset.
    pub(super) fn kafka_repeated(&self, partition: usize, ids: &[MessageId], first: u64, again: u64) {
        if first == again {
            self.told.lock().once.entry(Once::Kafka).or_default().duplicates += ids.len() as u64;
        } else {
            self.kafka_misled(format!("{} was acked at {first}, then at {again} of partition {partition}", ids[0]));
        }
    }

    /// Notes a wrong answer to one of Kafka's clients.
    pub(super) fn kafka_misled(&self, example: String) {
        self.told.lock().kafka_misled.push(example);
    }

    /// All answers so far.
    pub(super) fn told(&self) -> Told {
        self.told.lock().clone()
    }
}

impl Told {
    /// The number of acknowledged messages of Kafka's producers.
    pub(super) fn acked_to_kafka(&self) -> usize {
        let publishers = [KAFKA_PUBLISHER, Once::Kafka.number()];
        self.acked.iter().flatten().filter(|acked| publishers.contains(&acked.id.publisher)).count()
    }

    /// The longest time between `start` and `end` in which no message of this partition was acknowledged.
    pub(super) fn silence(&self, partition: usize, start: Duration, end: Duration) -> Duration {
        longest_gap(self.acked[partition].iter().map(|acked| acked.acked), start, end)
    }

    /// The longest time in which no message of any partition was acknowledged.
    pub(super) fn silence_of_all(&self, start: Duration, end: Duration) -> Duration {
        let mut times: Vec<Duration> = self.acked.iter().flatten().map(|acked| acked.acked).collect();
        times.sort_unstable();
        longest_gap(times.into_iter(), start, end)
    }

    /// The time of the first ack of this partition for a message that was sent after `moment`.
    pub(super) fn first_acked_after(&self, partition: usize, moment: Duration) -> Option<Duration> {
        self.acked[partition].iter().filter(|acked| acked.sent >= moment).map(|acked| acked.acked).min()
    }
}

/// The longest gap between ascending times. `start` and `end` count as times, too.
fn longest_gap(times: impl Iterator<Item = Duration>, start: Duration, end: Duration) -> Duration {
    let mut last = start;
    let mut longest = Duration::ZERO;
    for time in times.filter(|time| (start..end).contains(time)).chain([end]) {
        longest = longest.max(time.saturating_sub(last));
        last = time;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(times: &[(u64, u64)]) -> Told {
        let acked = times.iter().map(|&(sent, acked)| Acked {
            id: MessageId { publisher: 0, sequence: 0, attempt: 0 },
            offset: 0,
            sent: Duration::from_millis(sent),
            acked: Duration::from_millis(acked),
        });
        Told { acked: vec![acked.collect()], ..Told::default() }
    }

    #[test]
    fn silence_counts_to_the_end_of_the_run() {
        let end = Duration::from_millis(100);
        assert_eq!(told(&[(0, 10), (10, 40)]).silence(0, Duration::ZERO, end), Duration::from_millis(60));
        assert_eq!(told(&[]).silence_of_all(Duration::ZERO, end), end);
    }

    #[test]
    fn an_ack_of_a_message_sent_before_the_fault_does_not_end_an_outage() {
        let told = told(&[(10, 60), (55, 90)]);
        assert_eq!(told.first_acked_after(0, Duration::from_millis(50)), Some(Duration::from_millis(90)));
        assert_eq!(told.first_acked_after(0, Duration::from_millis(56)), None);
    }
}
