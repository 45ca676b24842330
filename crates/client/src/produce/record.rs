//! A message on its way into a batch. It borrows its fields, because the batch copies them.

use std::borrow::Cow;
use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use liftbridge_types::{
    DELAY_HEADER, DELIVER_AT_HEADER, HEADER_COUNT_MAX, Header, PartitionId, REPLY_HEADER, SUBJECT_HEADER, Timestamp,
    due_time, duration_text, time_to_live,
};

use crate::error::PublishError;
use crate::publish::Outgoing;

/// The headers that servers add when they deliver a message.
const SERVERS_HEADERS: &[&[u8]] = &[SUBJECT_HEADER, REPLY_HEADER];

/// A message for a [`StreamProducer`](crate::StreamProducer). Without a choice of partition, messages with the same key
/// go to the same partition, and messages without a key to all partitions in turn.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Record<'a> {
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: &'a [u8],
    pub(crate) headers: &'a [Header],
    pub(crate) partition: Option<PartitionId>,
    pub(super) due: Option<Due>,
}

/// When queues deliver a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Due {
    After(Duration),
    At(Timestamp),
}

impl Due {
    fn header(self) -> Header {
        match self {
            Self::After(delay) => Header { name: DELAY_HEADER.into(), value: duration_text(delay).into() },
            Self::At(time) => Header { name: DELIVER_AT_HEADER.into(), value: Outgoing::deliver_at_value(time) },
        }
    }
}

impl<'a> Record<'a> {
    /// A message with this value.
    pub fn new(value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { key: None, value: value.as_ref(), headers: &[], partition: None, due: None }
    }

    /// Sets the key.
    pub fn key(mut self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.key = Some(key.as_ref());
        self
    }

    /// Sets the headers.
    pub fn headers(mut self, headers: &'a [Header]) -> Self {
        self.headers = headers;
        self
    }

    /// See [`Outgoing::delay`]. It replaces a delay among the headers. If the server refuses the delay, for example
    /// because of the stream's retention, the other messages of the same batch fail too.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.due = Some(Due::After(delay));
        self
    }

    /// Like [`Self::delay`], with a time. See [`Outgoing::deliver_at`].
    pub fn deliver_at(mut self, time: impl Into<Timestamp>) -> Self {
        self.due = Some(Due::At(time.into()));
        self
    }

    /// Sends it to this partition.
    pub fn partition(mut self, partition: PartitionId) -> Self {
        self.partition = Some(partition);
        self
    }

    /// The headers that are stored. Servers add two headers to messages that they deliver. These are left out, so that
    /// a program can publish the headers that it received.
    ///
    /// # Errors
    /// When a server would refuse the headers. It would refuse the whole batch then, with the messages of others.
    pub(super) fn stored_headers(&self) -> Result<Cow<'a, [Header]>, PublishError> {
        if let Some(due) = self.due {
            let mut headers = Vec::from_iter(self.headers.iter().filter(|header| !is_delay(header)).cloned());
            headers.push(due.header());
            let stored = Record::new(self.value).headers(&headers).stored_headers()?;
            return Ok(Cow::Owned(stored.into_owned()));
        }
        if self.headers.is_empty() {
            return Ok(Cow::Borrowed(&[]));
        }
        let refused = |message| PublishError::BadRequest { message };
        if self.headers.len() > HEADER_COUNT_MAX {
            return Err(refused(format!(
                "message has {} headers, and the limit is {HEADER_COUNT_MAX}",
                self.headers.len()
            )));
        }
        if self.headers.iter().any(|header| str::from_utf8(&header.name).is_err()) {
            return Err(refused("message has a header whose name is not UTF-8".to_owned()));
        }
        let headers = self.headers.iter().map(|header| (&header.name[..], &header.value[..]));
        time_to_live(headers).map_err(|error| refused(error.to_string()))?;
        if self.headers.iter().any(is_delay) {
            let value_of = |name: &[u8]| self.headers.iter().find(|it| it.name == name).map(|it| &it.value[..]);
            due_time(value_of, SystemTime::now().into()).map_err(|error| refused(error.to_string()))?;
        }
        let is_own = |header: &Header| !SERVERS_HEADERS.contains(&&header.name[..]);
        if self.headers.iter().all(is_own) {
            return Ok(Cow::Borrowed(self.headers));
        }
        Ok(self.headers.iter().filter(|header| is_own(header)).cloned().collect())
    }

    /// Its size in bytes, as limits count it.
    pub(crate) fn payload_bytes(&self) -> usize {
        let bytes_of = |header: &Header| header.name.len() + header.value.len();
        let headers: usize = self.headers.iter().map(bytes_of).sum();
        let delay = self.due.map_or(0, |due| bytes_of(&due.header()));
        self.key.map_or(0, <[u8]>::len) + self.value.len() + headers + delay
    }
}

fn is_delay(header: &Header) -> bool {
    header.name == DELAY_HEADER || header.name == DELIVER_AT_HEADER
}

/// The headers as a server stores those of a single message: without its own, and sorted.
pub(crate) fn stored_headers_of(headers: &HashMap<String, Bytes>) -> Vec<Header> {
    let own = headers.iter().filter(|(name, _)| !SERVERS_HEADERS.contains(&name.as_bytes()));
    let mut stored =
        Vec::from_iter(own.map(|(name, value)| Header { name: name.clone().into(), value: value.clone() }));
    stored.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    stored
}
