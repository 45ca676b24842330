//! The subscriptions of the partitions that are led here. There is exactly one for each leadership. This module
//! also tells the NATS server about them and notes which ones it refuses.
//!
//! A partition whose leadership was lost and regained gets a new subscription. Messages that still arrive through
//! the old one were also for the leader in between.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use liftbridge_broker::SubjectSubscriber;
use liftbridge_types::{PartitionId, StreamId};

use super::command_buffer::{Answered, CommandBuffer};
use crate::words::LINE_BYTES_MAX;

/// One subscription for each partition. The NATS server knows a subscription by its number, and numbers are never
/// used again.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    subscribers: HashMap<u64, Arc<SubjectSubscriber>>,
    numbers: HashMap<StreamId, HashMap<PartitionId, u64>>,
    latest: u64,
    /// Subscriptions that the server refuses, and the reasons.
    refused: BTreeMap<u64, String>,
    /// Whether the server may have ended some subscriptions.
    is_in_doubt: bool,
}

impl Subscriptions {
    /// The receiver of messages with this number; `None` = the subscription has ended.
    pub(super) fn subscriber(&self, number: u64) -> Option<&Arc<SubjectSubscriber>> {
        self.subscribers.get(&number)
    }

    /// The streams that have subscriptions.
    pub(super) fn streams(&self) -> BTreeSet<StreamId> {
        self.numbers.keys().copied().collect()
    }

    /// Makes the subscriptions of a stream match the partitions that are `listening`: it adds missing ones and ends
    /// the others. `commands` is `None` if the server needs no subscriptions; otherwise the server is told.
    pub(super) fn renew(
        &mut self,
        stream: StreamId,
        listening: Vec<SubjectSubscriber>,
        mut commands: Option<&mut CommandBuffer>,
    ) {
        let numbers = self.numbers.entry(stream).or_default();
        numbers.retain(|partition, number| {
            let known = self.subscribers.get(number).map(|known| known.leader_epoch());
            let stays = |subscriber: &SubjectSubscriber| {
                subscriber.id().1 == *partition && Some(subscriber.leader_epoch()) == known
            };
            let stays = listening.iter().any(stays);
            if !stays {
                self.subscribers.remove(number);
                self.refused.remove(number);
                if let Some(commands) = &mut commands {
                    commands.unsubscribe(*number);
                }
            }
            stays
        });
        let mut begun = Vec::new();
        for subscriber in listening {
            let partition = subscriber.id().1;
            if numbers.contains_key(&partition) {
                continue;
            }
            let route = subscriber.route();
            if !route.partition_subject.is_reachable() {
                tracing::warn!(stream = %route.stream, %partition, subject = %route.partition_subject,
                    "nothing that is published over NATS reaches this partition: no subject has anything behind a `>`");
                continue;
            }
            self.latest += 1;
            numbers.insert(partition, self.latest);
            self.subscribers.insert(self.latest, Arc::new(subscriber));
            begun.push(self.latest);
        }
        if numbers.is_empty() {
            self.numbers.remove(&stream);
        }
        if let Some(commands) = commands {
            begun.into_iter().for_each(|number| self.tell(number, commands));
        }
    }

    /// Makes all subscriptions at a server that knows none of them, or lacks some. A server ignores those that it
    /// already has.
    pub(super) fn tell_all(&mut self, commands: &mut CommandBuffer) {
        self.is_in_doubt = false;
        for number in self.subscribers.keys().copied().collect::<Vec<u64>>() {
            self.tell(number, commands);
        }
    }

    /// Notes that the server needs no subscriptions, so that none counts as refused.
    pub(super) fn tell_none(&mut self) {
        self.is_in_doubt = false;
        self.refused.clear();
    }

    /// Makes the refused subscriptions again, or all of them if the server may have ended some.
    pub(super) fn try_again(&mut self, commands: &mut CommandBuffer) {
        if self.is_in_doubt {
            return self.tell_all(commands);
        }
        for number in self.refused.keys().copied().collect::<Vec<u64>>() {
            self.tell(number, commands);
        }
    }

    /// Notes an error that answers no subscription. It may mean that the server has ended some.
    pub(super) fn doubt_all(&mut self) {
        self.is_in_doubt = true;
    }

    /// Takes the server's answer to one subscription. Returns whether this changes which ones are refused.
    pub(super) fn on_answer(&mut self, answered: Answered) -> bool {
        let Answered { subscription: number, refusal } = answered;
        let Some(subscriber) = self.subscribers.get(&number) else { return false };
        if self.refused.get(&number) == refusal.as_ref() {
            return false;
        }
        let route = subscriber.route();
        let (stream, partition, subject) = (&route.stream, route.partition, &route.partition_subject);
        match refusal {
            Some(reason) => {
                tracing::error!(%stream, %partition, %subject, reason,
                    "messages published over NATS do not reach a partition: its subscription is refused; trying again");
                self.refused.insert(number, reason);
            }
            None => {
                tracing::info!(%stream, %partition, %subject, "the refused subscription is now accepted");
                self.refused.remove(&number);
                // The refusal may have been about another subscription, which the server had just ended.
                self.is_in_doubt = true;
            }
        }
        true
    }

    /// The message for operators about refused subscriptions; `None` = none is refused.
    pub(super) fn trouble(&self) -> Option<String> {
        let (number, reason) = self.refused.first_key_value()?;
        let route = self.subscribers.get(number)?.route();
        let others = match self.refused.len() - 1 {
            0 => String::new(),
            count => format!(", and so for {count} more"),
        };
        let (subject, stream, partition) = (&route.partition_subject, &route.stream, route.partition);
        Some(format!(
            "the subscription to `{subject}` for partition {partition} of `{stream}` is refused: {reason}{others}"
        ))
    }

    /// Streams with partitions whose subscriptions are refused.
    pub(super) fn refused_streams(&self) -> BTreeSet<StreamId> {
        self.refused
            .keys()
            .filter_map(|number| self.subscribers.get(number))
            .map(|subscriber| subscriber.id().0)
            .collect()
    }

    fn tell(&mut self, number: u64, commands: &mut CommandBuffer) {
        let Some(subscriber) = self.subscribers.get(&number) else { return };
        match line(subscriber.route().partition_subject.as_str(), subscriber.group(), number) {
            Some(line) => commands.subscribe(&line, number),
            // The rules of NATS for names are stricter than those of streams.
            None => {
                let refusal = Some("no NATS server takes its subject or the name of its group".to_owned());
                self.on_answer(Answered { subscription: number, refusal });
            }
        }
    }
}

/// The line that makes a subscription; `None` if no server would accept it.
fn line(subject: &str, group: Option<&str>, number: u64) -> Option<String> {
    let is_legal = |name: &str| !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c.is_control());
    let line = match group {
        Some(group) if is_legal(group) => format!("SUB {subject} {group} {number}\r\n"),
        Some(_) => return None,
        None => format!("SUB {subject} {number}\r\n"),
    };
    (line.len() <= LINE_BYTES_MAX).then_some(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_would_say_something_else_is_not_told() {
        assert_eq!(line("a.*", None, 7).unwrap(), "SUB a.* 7\r\n");
        assert_eq!(line("a", Some("workers"), 7).unwrap(), "SUB a workers 7\r\n");
        for group in ["", "two words", "a\r\nPUB b 0\r\n\r\n", &"x".repeat(LINE_BYTES_MAX)] {
            assert_eq!(line("a", Some(group), 7), None, "{group}");
        }
    }
}
