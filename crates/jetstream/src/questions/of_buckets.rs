//! Lists the keys of a bucket for the console. Clients do that with a consumer, which reads the whole bucket.

use std::borrow::Cow;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use liftbridge_broker::{BucketKind, KeyPage, KeySearch, ListedKey, Record, StoredMessage};
use liftbridge_subject_index::{NotLoaded, SubjectFilter, SubjectIndex};
use liftbridge_types::{Offset, StreamId, Timestamp};
use serde::{Deserialize, Serialize};

use super::of_index::{IndexSearch, search};
use super::of_messages::Base64;
use super::{Answered, Question};
use crate::service::Service;

/// How much of each value is sent.
const VALUE_START_BYTES: usize = 256;
/// Clients delete a key by a message with this header.
const OPERATION_HEADER: &[u8] = b"KV-Operation";

/// A [`KeySearch`] as it goes to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ListKeys {
    stream: u64,
    prefix: String,
    has_objects: bool,
    name_part: String,
    positions: Range<usize>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Keys<K> {
    count: usize,
    keys: Vec<K>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FoundKey<'a> {
    name: Cow<'a, str>,
    last: Offset,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadKey {
    name: String,
    revision: u64,
    time_nanos: i64,
    is_deleted: bool,
    size: Option<u64>,
    value_start: Base64,
}

/// What clients store about an object.
#[derive(Deserialize)]
struct ObjectInfo {
    size: Option<u64>,
    deleted: Option<bool>,
}

impl ListKeys {
    pub(crate) fn of(KeySearch { bucket, name_part, positions }: KeySearch) -> Self {
        let has_objects = bucket.kind == BucketKind::Objects;
        Self { stream: bucket.stream.get(), prefix: bucket.key_prefix(), has_objects, name_part, positions }
    }

    /// The name of an object is encoded, because it may have any character.
    fn name_in<'a>(&self, subject: &'a str) -> Option<Cow<'a, str>> {
        let key = subject.strip_prefix(&self.prefix)?;
        let decoded = self.has_objects.then(|| String::from_utf8(URL_SAFE.decode(key).ok()?).ok()).flatten();
        Some(decoded.map_or(Cow::Borrowed(key), Cow::Owned))
    }

    fn describe(&self, name: String, record: &Record) -> ReadKey {
        let mut key = ReadKey {
            name,
            revision: record.offset.next().get(),
            time_nanos: record.time.as_nanos(),
            is_deleted: record.headers.iter().any(|header| header.name == OPERATION_HEADER),
            size: None,
            value_start: Base64(Bytes::new()),
        };
        if !self.has_objects {
            key.size = Some(record.value.len() as u64);
            key.value_start.0 = Bytes::copy_from_slice(&record.value[..record.value.len().min(VALUE_START_BYTES)]);
        } else if let Ok(info) = serde_json::from_slice::<ObjectInfo>(&record.value) {
            key.size = info.size;
            key.is_deleted = info.deleted == Some(true);
        }
        key
    }
}

impl IndexSearch for ListKeys {
    type Found = Keys<FoundKey<'static>>;

    fn size(&self, index: &SubjectIndex) -> u64 {
        index.subject_count() as u64
    }

    fn run(&self, index: &SubjectIndex) -> Result<Self::Found, NotLoaded> {
        let all = SubjectFilter::default();
        let keys = index.subjects_with_last(&all);
        let keys = keys.filter_map(|(subject, last)| Some(FoundKey { name: self.name_in(subject)?, last }));
        let mut keys = Vec::from_iter(keys.filter(|key| key.name.contains(&self.name_part)));
        let count = keys.len();
        // Only one page of a million keys has to be sorted.
        if self.positions.end < count {
            keys.select_nth_unstable(self.positions.end);
            keys.truncate(self.positions.end);
        }
        if self.positions.start < keys.len() {
            keys.select_nth_unstable(self.positions.start);
        }
        let mut page = keys.split_off(self.positions.start.min(keys.len()));
        page.sort_unstable();
        let owned = |FoundKey { name, last }| FoundKey { name: Cow::Owned(Cow::into_owned(name)), last };
        Ok(Keys { count, keys: page.into_iter().map(owned).collect() })
    }
}

impl Question for ListKeys {
    const NAME: &str = "keys";
    type Answer = Keys<ReadKey>;

    fn answer<'a>(&'a self, service: &'a Service, owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<Self::Answer>> {
        Box::pin(async move {
            let found = search(service, self.stream, owner, self.clone()).await?;
            let streams = service.broker.jetstream();
            let mut keys = Vec::new();
            for FoundKey { name, last } in found.keys {
                if let StoredMessage::Found(record) =
                    streams.read_message(StreamId::new(self.stream), last, owner).await?
                {
                    keys.push(self.describe(name.into_owned(), &record));
                }
            }
            Ok(Keys { count: found.count, keys })
        })
    }
}

impl From<Keys<ReadKey>> for KeyPage {
    fn from(Keys { count, keys }: Keys<ReadKey>) -> Self {
        let listed = |ReadKey { name, revision, time_nanos, is_deleted, size, value_start }| ListedKey {
            name,
            revision,
            time: Timestamp::from_nanos(time_nanos),
            is_deleted,
            size,
            value_start: value_start.0,
        };
        Self { count, keys: keys.into_iter().map(listed).collect() }
    }
}
