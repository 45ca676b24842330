//! The publishers whose messages must be stored exactly once, although they are sent again after an unknown outcome:
//! idempotent producers, and publishers with message ids.

use std::time::Duration;

use liftbridge_client::{ClientBuilder, Compression};
use tokio::task::JoinSet;

use super::{ACK_MAX, Load, atomic, by_id, in_batches, kafka, pipelined, single};

/// For how long a patient publisher repeats a message. A run fails if a partition takes no message for this long. It is
/// shorter than the duplicate window of the stream.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of the first of these publishers.
const FIRST: u16 = 500;

/// A publisher whose messages are stored exactly once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster_test) enum Once {
    /// A `Producer`, which sends batches where it can.
    Pipelined,
    /// A `Producer` that sends each message by itself.
    Unbatched,
    /// A `Producer` that gives up before most faults end. Its later messages follow some with an unknown outcome.
    Hasty,
    /// A `StreamProducer`.
    InBatches,
    /// `Client::publish`.
    Single,
    /// `Client::publish_atomic`.
    Atomic,
    /// A client without idempotence. The publisher repeats a message with the same message id.
    ById,
    /// The same with an idempotent client, so that the partition judges stamps and ids together.
    ByIdAndStamp,
    /// Kafka's idempotent producers, one for each partition.
    Kafka,
}

impl Once {
    /// All of them, in the order of their numbers.
    pub(super) const ALL: [Self; 9] = [
        Self::Pipelined,
        Self::Unbatched,
        Self::Hasty,
        Self::InBatches,
        Self::Single,
        Self::Atomic,
        Self::ById,
        Self::ByIdAndStamp,
        Self::Kafka,
    ];

    /// The publisher with this number; `None` if it is of another kind.
    pub(in crate::cluster_test) fn of(publisher: u16) -> Option<Self> {
        Self::ALL.get(usize::from(publisher.checked_sub(FIRST)?)).copied()
    }

    /// The number in the ids of its messages.
    pub(in crate::cluster_test) fn number(self) -> u16 {
        FIRST + self as u16
    }

    /// The name in reports.
    pub(in crate::cluster_test) fn name(self) -> &'static str {
        match self {
            Self::Pipelined => "pipelined",
            Self::Unbatched => "unbatched",
            Self::Hasty => "hasty",
            Self::InBatches => "in batches",
            Self::Single => "single",
            Self::Atomic => "atomic",
            Self::ById => "by id",
            Self::ByIdAndStamp => "by id and stamp",
            Self::Kafka => "Kafka",
        }
    }

    /// Adds its task to `publishers`.
    pub(super) fn start(self, load: Load, publishers: &mut JoinSet<()>) {
        let number = self.number();
        match self {
            Self::Pipelined => publishers.spawn(pipelined::run(load, number, patient)),
            Self::Unbatched => publishers.spawn(pipelined::run(load, number, |it| patient(it).without_batches())),
            Self::Hasty => publishers.spawn(pipelined::run(load, number, std::convert::identity)),
            Self::InBatches => {
                publishers.spawn(in_batches::run(load, number, std::convert::identity, Compression::default(), TIMEOUT))
            }
            Self::Single => publishers.spawn(single::run(load, number, patient)),
            // The ack timeout limits each try of an atomic batch. A short one causes more repetitions.
            Self::Atomic => publishers.spawn(atomic::run(load, number, |it| patient(it).ack_timeout(ACK_MAX))),
            Self::ById => publishers.spawn(by_id::run(load, number, ClientBuilder::without_idempotence)),
            Self::ByIdAndStamp => publishers.spawn(by_id::run(load, number, std::convert::identity)),
            Self::Kafka => publishers.spawn(kafka::run_idempotent(load)),
        };
    }
}

/// Gives a client the time to outlast every fault.
fn patient(builder: ClientBuilder) -> ClientBuilder {
    builder.ack_timeout(TIMEOUT).request_timeout(TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_publisher_is_known_by_its_number() {
        for once in Once::ALL {
            assert_eq!(Once::of(once.number()), Some(once));
        }
        assert_eq!([0, FIRST - 1, u16::MAX].map(Once::of), [None; 3]);
    }
}
