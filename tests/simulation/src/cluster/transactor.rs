//! One process of a transactional producer: what it asks next, and what it does about each answer.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use liftbridge_transactions::{Dialect, Ended, LastMessage, Outcome, Producer, Serial};
use liftbridge_types::Sequence;

use super::parcel::Parcel;
use super::words::{PartitionKey, Target};

/// Each dialect has one transactional name, and a cursor of the same name.
pub(super) const DIALECTS: [Dialect; 3] = [Dialect::Native, Dialect::Kafka1, Dialect::Kafka2];
/// How often a request is sent before its process gives it up.
const TRIES_MAX: u32 = 4;

pub(super) fn name_of(dialect: Dialect) -> String {
    format!("{dialect:?}")
}

/// A transaction as its client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TransactionId {
    pub(super) producer: Producer,
    /// Only Kafka's first generation needs it, because its transactions share an epoch.
    pub(super) serial: Option<Serial>,
}

/// A request of a transactional producer.
#[derive(Clone, Debug)]
pub(super) enum Act {
    Open { timeout: Duration },
    Add(Vec<Target>),
    Write(Target, Parcel),
    SetPosition(Target, u64),
    End(Outcome, Vec<LastMessage>),
}

/// The answer to an [`Act`].
#[derive(Clone, Debug)]
pub(super) enum Acted {
    Opened(Producer),
    Added(Serial, Vec<Target>),
    Stored,
    Ended(Ended),
    /// A repetition cannot help.
    Refused,
    Failed,
}

/// A process with a transactional name.
#[derive(Debug)]
pub(super) struct Transactor {
    pub(super) dialect: Dialect,
    pub(super) producer: Option<Producer>,
    /// Whether it needs a new epoch before its next transaction.
    pub(super) must_open: bool,
    pub(super) transaction: Option<TransactionId>,
    /// Its next requests. The first one stays until it is answered.
    pub(super) plan: VecDeque<Act>,
    /// The number of the request that it waits for.
    pub(super) awaited: Option<u64>,
    /// The end of that wait, or of a pause.
    pub(super) still_until: Duration,
    pub(super) next_sequences: BTreeMap<PartitionKey, Sequence>,
    failures: u32,
}

impl Transactor {
    pub(super) fn new(dialect: Dialect, still_until: Duration) -> Self {
        let (producer, transaction, plan, awaited, next_sequences) = Default::default();
        Self {
            dialect,
            producer,
            must_open: true,
            transaction,
            plan,
            awaited,
            still_until,
            next_sequences,
            failures: 0,
        }
    }

    pub(super) fn on_answer(&mut self, acted: &Acted) {
        self.awaited = None;
        match acted {
            Acted::Opened(producer) => {
                self.must_open = false;
                self.go_on_as(*producer);
            }
            Acted::Ended(ended) => self.go_on_as(ended.next),
            Acted::Added(..) | Acted::Stored => {}
            Acted::Refused | Acted::Failed => return self.on_failure(matches!(acted, Acted::Refused)),
        }
        self.failures = 0;
        self.plan.pop_front();
    }

    fn go_on_as(&mut self, producer: Producer) {
        if self.producer.replace(producer) != Some(producer) {
            self.next_sequences.clear();
        }
    }

    fn on_failure(&mut self, is_final: bool) {
        // The request may still arrive. Within one epoch, no server could keep it out of the next transaction.
        self.must_open |= self.dialect == Dialect::Kafka1;
        self.failures += 1;
        if !is_final && self.failures < TRIES_MAX {
            return;
        }
        self.failures = 0;
        match self.plan.pop_front() {
            // The votes have to find the gap.
            Some(Act::Write(..)) if self.dialect == Dialect::Native => {}
            Some(Act::Write(..) | Act::SetPosition(..)) => self.plan = [Act::End(Outcome::Abort, Vec::new())].into(),
            Some(Act::Open { .. }) => self.producer = None,
            _ => self.must_open = true,
        }
    }
}
