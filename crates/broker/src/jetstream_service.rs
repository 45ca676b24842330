//! The port to JetStream's API. It runs above the broker, on every server.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use liftbridge_metadata_raft::{Queue, Stream};
use liftbridge_queues::Exhausted;
use liftbridge_types::{JetStreamSettings, StreamId, Timestamp};

/// JetStream's API on this server.
pub trait JetStreamService: Send + Sync {
    /// Answers the API on another server of this cluster.
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes>;

    /// Publishes the advisories for messages of a consumer that have run out of attempts.
    fn advise<'a>(&'a self, consumer: &'a Queue, exhausted: Vec<Exhausted>) -> BoxFuture<'a, ()>;

    /// Has the leader of a consumer's stream remove the messages that acks have finished, if its retention says so.
    ///
    /// # Errors
    /// The reason why they may still be there.
    fn remove_finished<'a>(&'a self, consumer: &'a Queue) -> BoxFuture<'a, Result<(), String>>;

    /// Has the leader of a bucket list some of its keys. The work counts for the `owner`.
    ///
    /// # Errors
    /// The reason why that gives no answer.
    fn list_keys<'a>(&'a self, owner: &'a Owner, search: KeySearch) -> BoxFuture<'a, Result<KeyPage, String>>;
}

/// A stream that JetStream's clients take for a key-value bucket or an object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// Its name for those clients.
    pub name: String,
    /// What it holds.
    pub kind: BucketKind,
    /// The id of its stream.
    pub stream: StreamId,
    /// The settings of its stream.
    pub settings: JetStreamSettings,
}

/// What a bucket holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketKind {
    /// Each key is a subject, and its value is the last message of that.
    Values,
    /// Each object has a subject for its description, and another one for its chunks.
    Objects,
}

impl Bucket {
    /// Only its name and its subjects make a stream a bucket.
    pub fn of(stream: &Stream) -> Option<Self> {
        let (kind, name) = match stream.name.as_str().split_once('_')? {
            ("KV", name) => (BucketKind::Values, name),
            ("OBJ", name) => (BucketKind::Objects, name),
            _ => return None,
        };
        let settings = JetStreamSettings::of(&stream.overrides.topic_configs)?;
        let bucket = Self { name: name.to_owned(), kind, stream: stream.id, settings };
        let subject = format!("{}>", bucket.key_prefix());
        bucket.settings.subjects.iter().any(|it| it.as_str() == subject).then_some(bucket)
    }

    /// What comes before a key in its subject.
    pub fn key_prefix(&self) -> String {
        match self.kind {
            BucketKind::Values => format!("$KV.{}.", self.name),
            BucketKind::Objects => format!("$O.{}.M.", self.name),
        }
    }
}

/// Which keys of a bucket are wanted, in the order of their names.
#[derive(Clone, Debug)]
pub struct KeySearch {
    /// The bucket.
    pub bucket: Bucket,
    /// A text that each name must contain.
    pub name_part: String,
    /// Their positions among all such keys.
    pub positions: std::ops::Range<usize>,
}

/// The answer to a [`KeySearch`].
#[derive(Clone, Debug)]
pub struct KeyPage {
    /// How many keys have the wanted text.
    pub count: usize,
    /// Those at the wanted positions, unless one was removed during the search.
    pub keys: Vec<ListedKey>,
}

/// A key or an object, as its last message describes it.
#[derive(Clone, Debug)]
pub struct ListedKey {
    /// Its name.
    pub name: String,
    /// The sequence of that message.
    pub revision: u64,
    /// When that was stored.
    pub time: Timestamp,
    /// Whether that marks it as deleted.
    pub is_deleted: bool,
    /// The bytes of the value or the object. `None` if its description cannot be read.
    pub size: Option<u64>,
    /// The first bytes of a value. Empty for an object.
    pub value_start: Bytes,
}
