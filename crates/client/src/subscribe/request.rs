//! What a subscriber asks for. `convert` knows how positions are written on the wire.

use liftbridge_proto::api as wire;
use liftbridge_types::{Offset, PartitionId, Timestamp};

/// Where a subscription starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// After the newest message.
    #[default]
    NewOnly,
    /// At this offset, or at the oldest message if that has a larger offset.
    Offset(Offset),
    /// At the oldest message.
    Earliest,
    /// At the newest message.
    Latest,
    /// At the first message received at or after this time.
    Time(Timestamp),
}

/// Where a subscription ends on its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stop {
    /// Never. It runs until it is dropped.
    #[default]
    OnCancel,
    /// After this offset.
    Offset(Offset),
    /// After the message that is the newest one when the subscription starts.
    Latest,
    /// After the last message received at or before this time.
    Time(Timestamp),
}

/// A request to read a partition. By default it reads partition 0, gets only new messages, and has no end.
#[derive(Clone, Debug)]
#[must_use]
pub struct Subscribe {
    pub(crate) stream: String,
    pub(crate) partition: PartitionId,
    pub(crate) start: Start,
    pub(crate) stop: Stop,
    pub(crate) reverse: bool,
    pub(crate) resume: bool,
    pub(crate) read_isr_replica: bool,
    pub(crate) isolation: wire::Isolation,
    /// The member of a consumer group that reads, if it is one.
    pub(crate) group: Option<wire::Consumer>,
}

impl Subscribe {
    /// Reads this stream.
    pub fn new(stream: impl Into<String>) -> Self {
        Self {
            stream: stream.into(),
            partition: PartitionId::default(),
            start: Start::default(),
            stop: Stop::default(),
            reverse: false,
            resume: false,
            read_isr_replica: false,
            isolation: wire::Isolation::ReadCommitted,
            group: None,
        }
    }

    /// Reads this partition.
    pub fn partition(mut self, partition: PartitionId) -> Self {
        self.partition = partition;
        self
    }

    /// Sets where to start.
    pub fn start(mut self, start: Start) -> Self {
        self.start = start;
        self
    }

    /// Sets where to end.
    pub fn stop(mut self, stop: Stop) -> Self {
        self.stop = stop;
        self
    }

    /// Reads from newer to older messages: from the start position down to the stop position or the oldest message.
    pub fn reverse(mut self) -> Self {
        self.reverse = true;
        self
    }

    /// Resumes the partition if it is paused.
    pub fn resume(mut self) -> Self {
        self.resume = true;
        self
    }

    /// Reads from any in-sync replica instead of the leader. The replica may be a little behind.
    pub fn read_isr_replica(mut self) -> Self {
        self.read_isr_replica = true;
        self
    }

    /// Also delivers the messages of open and aborted transactions. By default a subscription leaves aborted ones out,
    /// and waits at the first message of an open one.
    pub fn read_uncommitted(mut self) -> Self {
        self.isolation = wire::Isolation::ReadUncommitted;
        self
    }

    /// The rest of this subscription after the message at `last`; `None` when nothing is left.
    pub(crate) fn after(&self, last: Offset) -> Option<Self> {
        let next = if self.reverse { last.previous()? } else { last.next() };
        let reached = matches!(self.stop, Stop::Offset(stop) if stop == last);
        (!reached).then(|| self.clone().start(Start::Offset(next)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(subscribe: &Subscribe, last: u64, expected: Option<u64>) {
        let rest = subscribe.after(Offset::new(last)).map(|rest| rest.start);
        assert_eq!(rest, expected.map(|next| Start::Offset(Offset::new(next))));
    }

    #[test]
    fn the_rest_begins_after_the_last_message_in_the_direction_of_reading() {
        let forward = Subscribe::new("foo").start(Start::Earliest);
        check(&forward, 7, Some(8));
        check(&forward.clone().reverse(), 7, Some(6));
        check(&forward.clone().reverse(), 0, None);
        check(&forward.stop(Stop::Offset(Offset::new(7))), 7, None);
    }
}
