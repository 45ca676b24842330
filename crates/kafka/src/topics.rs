//! The names of topics, and the numbers of servers.

use liftbridge_auth::Authorized;
use liftbridge_broker::KafkaNode;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_types::{BrokerId, HostPort, NAME_BYTES_MAX, StreamId, StreamName};

use crate::failure::Failure;

/// The stream name of a topic. Streams may have other characters, and Kafka's clients do not see those streams.
pub(crate) fn topic_name(name: &str) -> Result<StreamName, Failure> {
    let is_legal = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    StreamName::new(name).ok().filter(|_| is_legal).ok_or_else(|| {
        let text = format!("the name of a topic has 1 to {NAME_BYTES_MAX} letters, digits, `.`, `_` or `-`");
        Failure::new(ErrorCode::INVALID_TOPIC_EXCEPTION, text)
    })
}

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Tells the id of that view from the id of its stream. The ids of streams count the changes of the metadata, and never
/// get this far.
const VIEW_ID_BIT: u64 = 1 << 62;

/// The stream that a client may read for a topic.
pub(crate) struct Source {
    pub(crate) admitted: Authorized<()>,
    pub(crate) stream: String,
    pub(crate) is_view: bool,
}

pub(crate) fn view_id_of(stream: StreamId) -> StreamId {
    StreamId::new(stream.get() | VIEW_ID_BIT)
}

pub(crate) fn is_view_id(id: StreamId) -> bool {
    id.get() & VIEW_ID_BIT != 0
}

/// Refuses to create or write one of Kafka's own topics. A monitor would read it, and find no groups and no error.
pub(crate) fn check_not_reserved(name: &str) -> Result<(), Failure> {
    let text = match name {
        OFFSETS_TOPIC => format!("`{name}` is a view of the groups, and can only be read"),
        "__share_group_state" | "__transaction_state" => {
            format!("`{name}` is a topic of Kafka's brokers, and does not exist here: ask for the offsets of groups")
        }
        _ => return Ok(()),
    };
    Err(Failure::new(ErrorCode::INVALID_TOPIC_EXCEPTION, text))
}

/// The servers of the cluster, for the clients of one listener.
#[derive(Debug)]
pub(crate) struct Nodes {
    pub(crate) all: Vec<KafkaNode>,
    pub(crate) listener: usize,
}

impl Nodes {
    /// The number of a server; -1 if it has none.
    pub(crate) fn number(&self, id: &BrokerId) -> i32 {
        self.all.iter().find(|node| node.id == *id).map_or(-1, |node| node.number)
    }

    pub(crate) fn numbers<'a>(&self, ids: impl IntoIterator<Item = &'a BrokerId>) -> Vec<i32> {
        ids.into_iter().map(|id| self.number(id)).collect()
    }

    /// The ids of these servers, each of which may be named once.
    pub(crate) fn ids(&self, numbers: &[i32]) -> Result<Vec<String>, Failure> {
        let invalid = |text| Failure::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, text);
        let mut ids: Vec<String> = Vec::new();
        for number in numbers {
            let node = self.all.iter().find(|node| node.number == *number);
            let id = node.ok_or_else(|| invalid(format!("there is no broker {number}")))?.id.as_str();
            if ids.iter().any(|known| known == id) {
                return Err(invalid(format!("broker {number} is named twice")));
            }
            ids.push(id.to_owned());
        }
        if ids.is_empty() { Err(invalid("a partition needs a replica".to_owned())) } else { Ok(ids) }
    }

    /// The servers that clients can use now, with their addresses.
    pub(crate) fn reachable(&self) -> impl Iterator<Item = (&KafkaNode, &HostPort)> {
        self.all.iter().filter(|node| node.is_live).filter_map(|node| Some((node, node.addresses.get(self.listener)?)))
    }

    pub(crate) fn reachable_one(&self, id: Option<&BrokerId>) -> Option<(&KafkaNode, &HostPort)> {
        self.reachable().find(|(node, _)| Some(&node.id) == id)
    }

    /// The server to which clients send changes. Every server takes them, and all name the same one.
    pub(crate) fn controller(&self) -> i32 {
        self.reachable().map(|(node, _)| node.number).min().unwrap_or(-1)
    }
}
