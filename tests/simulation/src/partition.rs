//! The partition under test: its log and its leader, driven as a server drives them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{
    AppendError, Appended, BatchBuilder, CommitLog, KeyRing, LogKeys, LogOptions, MasterKey, OpenError, RecoveryReport,
    Storage,
};
use liftbridge_replication::{
    Assignment, BrokerLife, Effect, Event, History, Leader, LeaderOptions, LogState, Proposal, ProposalId, Refusal,
};
use liftbridge_types::{AckPolicy, BrokerId, BrokerIncarnation, Damage, LeaderEpoch, Offset, Timestamp};

/// The directory of the partition on its volume.
pub(super) const DIRECTORY: &str = "partition";

/// A message to publish.
#[derive(Clone, Debug)]
pub(super) struct Publish {
    pub(super) value: Vec<u8>,
    pub(super) ack_policy: AckPolicy,
    pub(super) expected_offset: Option<Offset>,
}

/// The key of a message: the part of its value before the first space. `-` = no key.
pub(super) fn key_of(value: &[u8]) -> Option<&[u8]> {
    value.split(|byte| *byte == b' ').next().filter(|key| *key != b"-")
}

/// An answer of the partition.
#[derive(Clone, Debug)]
pub(super) enum Told {
    /// To a publisher: the message is stored as its ack policy asks.
    Acked { publish: Publish, offset: Offset },
    /// To a publisher: the message is not stored, or its outcome is unknown.
    Refused { publish: Publish, refusal: Refusal },
    /// To subscribers: everything before this end is committed.
    Committed { end: Offset },
}

/// The outcome of a batch.
#[derive(Debug)]
pub(super) enum Batched {
    /// The leader accepted no message.
    Nothing,
    /// The batch was written.
    Written { values: Vec<Vec<u8>>, appended: Appended },
    /// The batch could not be written.
    Failed { values: Vec<Vec<u8>>, error: AppendError },
}

/// The log and its leader.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) log: CommitLog,
    leader: Leader,
    builder: BatchBuilder,
    waiting: BTreeMap<usize, Publish>,
    published: usize,
    /// Whether a written message counts as durable. That is so if the sync policy is never to sync.
    trusts_writes: bool,
}

impl Partition {
    /// Opens the log and begins to lead it.
    pub(super) fn open(
        storage: Arc<dyn Storage>,
        options: LogOptions,
        epoch: LeaderEpoch,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let key = MasterKey::new("simulated", &[7; 32]).expect("32 bytes are a key");
        let keys = LogKeys { ring: KeyRing::new(vec![key]).expect("there is one"), place: DIRECTORY.into() };
        let (log, report) = CommitLog::open_with_keys(storage, options, Some(keys))?;
        let leader = leader(&log, log.high_watermark(), epoch);
        let trusts_writes = options.sync != liftbridge_commitlog::SyncPolicy::Commit;
        let builder = BatchBuilder::new();
        Ok((Self { log, leader, builder, waiting: BTreeMap::new(), published: 0, trusts_writes }, report))
    }

    /// The high watermark: the end of the committed records.
    pub(super) fn high_watermark(&self) -> Offset {
        self.leader.high_watermark()
    }

    /// Proposes these messages, and writes those that the leader accepts as one batch.
    pub(super) fn publish(&mut self, now: Timestamp, publishes: Vec<Publish>, told: &mut Vec<Told>) -> Batched {
        let mut values = Vec::new();
        for publish in publishes {
            self.published += 1;
            let id = ProposalId::new(self.published);
            let Publish { ack_policy, expected_offset, .. } = publish;
            self.waiting.insert(id.get(), publish);
            let proposal =
                Event::Proposed(Proposal { id, message_count: 1, ack_policy, expected_offset, is_marker: false });
            for added in self.step(now, proposal, told) {
                let value = self.waiting[&added.get()].value.clone();
                self.builder.push(key_of(&value), &value, &[]).expect("values are small");
                values.push(value);
            }
        }
        if values.is_empty() {
            return Batched::Nothing;
        }
        self.log.note_high_watermark(self.leader.high_watermark());
        match self.log.append(&mut self.builder, self.leader.leader_epoch(), now) {
            Ok(appended) => {
                let event = Event::Appended { offsets: appended.offsets.clone(), time: appended.time };
                self.step(now, event, told);
                if self.trusts_writes {
                    self.report_durable(now, self.log.log_end(), told);
                }
                Batched::Written { values, appended }
            }
            Err(error) => {
                self.builder.clear();
                self.step(now, Event::AppendFailed, told);
                Batched::Failed { values, error }
            }
        }
    }

    /// Tells the leader up to where this replica is durable.
    pub(super) fn report_durable(&mut self, now: Timestamp, end: Offset, told: &mut Vec<Told>) {
        self.step(now, Event::DurableEnd { end }, told);
    }

    /// Ends the leadership. Messages that still wait are refused.
    pub(super) fn resign(&mut self, now: Timestamp, told: &mut Vec<Told>) {
        self.step(now, Event::Resigned, told);
    }

    /// Begins a new leadership after the last one has ended.
    pub(super) fn lead(&mut self, epoch: LeaderEpoch) {
        self.leader = leader(&self.log, self.leader.high_watermark(), epoch);
    }

    /// The number of publishers without an answer.
    pub(super) fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    /// Passes an event to the leader and carries out the effects. Returns the messages that the leader accepted
    /// into the batch.
    fn step(&mut self, now: Timestamp, event: Event, told: &mut Vec<Told>) -> Vec<ProposalId> {
        let mut effects = Vec::new();
        self.leader.step(now, event, &mut effects);
        let mut added = Vec::new();
        for effect in effects {
            match effect {
                Effect::AddToBatch { id } => added.push(id),
                Effect::Acknowledge { id, offset, .. } => {
                    let publish = self.answered(id);
                    told.push(Told::Acked { publish, offset });
                }
                Effect::Refuse { id, refusal } => {
                    let publish = self.answered(id);
                    told.push(Told::Refused { publish, refusal });
                }
                Effect::AdvanceHighWatermark { end } => told.push(Told::Committed { end }),
                Effect::Send { .. }
                | Effect::Push { .. }
                | Effect::Repair { .. }
                | Effect::ProposeInSync(_)
                | Effect::ReportLoss { .. }
                | Effect::NoteEpoch { .. }
                | Effect::SkipArchived { .. }
                | Effect::GiveUpEnd { .. }
                | Effect::GiveUp { .. }
                | Effect::GiveWay { .. } => {
                    unreachable!("a sole replica has no other server to send anything to")
                }
            }
        }
        added
    }

    fn answered(&mut self, id: ProposalId) -> Publish {
        self.waiting.remove(&id.get()).expect("a publisher is answered once")
    }
}

/// The leader of a log with a single replica.
fn leader(log: &CommitLog, high_watermark: Offset, epoch: LeaderEpoch) -> Leader {
    let me = BrokerLife { id: BrokerId::new("sole").expect("a legal name"), incarnation: BrokerIncarnation::new(1) };
    let history = History::new(log.leader_epochs(), log.log_start(), log.log_end());
    let state = LogState { high_watermark, durable_end: log.durable_end(), history, damaged: Damage::default() };
    Leader::new(me.clone(), Assignment::sole(me.id, epoch), state, LeaderOptions::default(), Duration::ZERO)
}
