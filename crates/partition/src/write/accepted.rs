//! A JetStream stream with all that its leader has accepted. Its index has only the committed messages.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use liftbridge_subject_index::{SubjectFilter, SubjectIndex};
use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset};

use crate::errors::JetStreamRefusal;
use crate::write::subject_claims::SizedSubject;

/// While the index is full, a subject may have this many messages that each take memory. A bucket's history fits.
const SUBJECT_MESSAGES_WHEN_FULL: u64 = 64;

/// It holds only as long as the index has the end that it had at first.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) indexed_end: Offset,
    /// The sequence of the last message.
    pub(crate) sequence_end: Offset,
    count: u64,
    bytes: u64,
    /// The subjects of the messages that the index lacks.
    subjects: HashMap<Bytes, AcceptedSubject>,
    /// The messages that are not counted yet, because that needs the index.
    uncounted: Vec<AcceptedMessage>,
}

#[derive(Debug)]
struct AcceptedMessage {
    offset: Offset,
    message: SizedSubject,
}

#[derive(Debug, Default)]
struct AcceptedSubject {
    last: Offset,
    /// How many of its oldest messages in the index are replaced.
    replaced_count: u64,
    /// The bytes of each of its newer messages.
    sizes: VecDeque<u32>,
}

impl Accepted {
    pub(crate) fn of(index: &SubjectIndex) -> Self {
        Self {
            indexed_end: index.end(),
            sequence_end: index.sequence_end(),
            count: index.count(),
            bytes: index.bytes(),
            subjects: HashMap::new(),
            uncounted: Vec::new(),
        }
    }

    /// Adds messages in a row. They count after the next [`Self::count_added`].
    pub(crate) fn add(&mut self, first: Offset, messages: &[SizedSubject]) {
        for (position, message) in (0..).zip(messages) {
            self.sequence_end = first.plus(position + 1);
            self.uncounted.push(AcceptedMessage { offset: first.plus(position), message: message.clone() });
        }
    }

    /// Counts the added messages, and takes away those that they replace.
    pub(crate) fn count_added(&mut self, index: &SubjectIndex, settings: &JetStreamSettings) {
        for AcceptedMessage { offset, message } in std::mem::take(&mut self.uncounted) {
            let name = name_of(&message.subject);
            let subject = self.subjects.entry(message.subject.clone()).or_default();
            subject.last = offset;
            subject.sizes.push_back(message.bytes);
            self.count += 1;
            self.bytes += u64::from(message.bytes);
            let kept_count = if message.is_rollup { 1 } else { settings.subject_messages_max.unwrap_or(u64::MAX) };
            while subject.count(&name, index) > kept_count {
                self.count -= 1;
                self.bytes = self.bytes.saturating_sub(subject.take_oldest(&name, index).into());
            }
        }
    }

    pub(crate) fn last_of(&self, filter: &SubjectFilter, index: &SubjectIndex) -> Option<Offset> {
        let uncommitted = if filter.has_wildcard() {
            self.subjects.iter().filter(|(name, _)| filter.matches(&name_of(name))).map(|(_, it)| it.last).max()
        } else {
            filter.0.iter().filter_map(|name| self.subjects.get(name.as_str().as_bytes())).map(|it| it.last).max()
        };
        uncommitted.or_else(|| index.last_of(filter))
    }

    /// Checks the limits of a stream that discards new messages. As in nats-server, only a single message may use the
    /// room of the one that it replaces.
    pub(crate) fn check_room(
        &self,
        messages: &[SizedSubject],
        index: &SubjectIndex,
        settings: &JetStreamSettings,
    ) -> Result<(), JetStreamRefusal> {
        let subject_max = settings.subject_messages_max.unwrap_or(u64::MAX);
        if settings.subject_discard == DiscardPolicy::New {
            let mut counts = HashMap::new();
            for SizedSubject { subject, is_rollup, .. } in messages {
                let count = counts.entry(subject).or_insert_with(|| self.count_of(subject, index));
                *count = if *is_rollup { 1 } else { *count + 1 };
                if *count > subject_max {
                    return Err(JetStreamRefusal::SubjectFull);
                }
            }
        }
        let replaced_bytes = match messages {
            [only] if self.count_of(&only.subject, index) >= subject_max => self.oldest_bytes(&only.subject, index),
            _ => None,
        };
        let bytes: u64 = messages.iter().map(|message| u64::from(message.bytes)).sum();
        let is_above = |limit: Option<u64>, amount| limit.is_some_and(|limit| amount > limit);
        if replaced_bytes.is_none() && is_above(settings.messages_max, self.count + messages.len() as u64) {
            Err(JetStreamRefusal::MessagesFull)
        } else if bytes > replaced_bytes.map_or(0, u64::from) && is_above(settings.bytes_max, self.bytes + bytes) {
            Err(JetStreamRefusal::BytesFull)
        } else {
            Ok(())
        }
    }

    /// Whether an index that is full takes this message. Its memory then grows only within a bound.
    pub(crate) fn fits_full_index(
        &self,
        message: &SizedSubject,
        index: &SubjectIndex,
        settings: &JetStreamSettings,
    ) -> bool {
        let count = self.count_of(&message.subject, index);
        let is_at_limit = settings.subject_messages_max.is_some_and(|limit| count >= limit);
        let replaces = message.is_rollup || is_at_limit && !settings.removes_finished();
        let takes_memory = (settings.replaces_messages() || message.expires) && !replaces;
        count > 0 && (count < SUBJECT_MESSAGES_WHEN_FULL || !takes_memory)
    }

    fn count_of(&self, subject: &Bytes, index: &SubjectIndex) -> u64 {
        let name = name_of(subject);
        self.subjects.get(subject).map_or_else(|| index.count_of(&name), |subject| subject.count(&name, index))
    }

    fn oldest_bytes(&self, subject: &Bytes, index: &SubjectIndex) -> Option<u32> {
        let accepted = self.subjects.get(subject);
        let committed = index.bytes_of_nth(&name_of(subject), accepted.map_or(0, |it| it.replaced_count));
        committed.or_else(|| accepted?.sizes.front().copied())
    }
}

impl AcceptedSubject {
    fn count(&self, name: &str, index: &SubjectIndex) -> u64 {
        index.count_of(name).saturating_sub(self.replaced_count) + self.sizes.len() as u64
    }

    /// Returns the bytes of that message.
    fn take_oldest(&mut self, name: &str, index: &SubjectIndex) -> u32 {
        if self.replaced_count >= index.count_of(name) {
            return self.sizes.pop_front().unwrap_or(0);
        }
        self.replaced_count += 1;
        index.bytes_of_nth(name, self.replaced_count - 1).unwrap_or(0)
    }
}

fn name_of(subject: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(subject)
}
