//! The leader epochs that clients are told.
//!
//! Two clusters count their epochs apart, and a client ignores metadata with a lower epoch than it has seen. So a topic
//! that is or was a mirror hides its epochs behind one fixed number, and checks none. The price is that its consumers
//! do not notice a log that has lost its end and has grown past their position again.

use liftbridge_types::StreamId;

use crate::session::Client;
use crate::topic_ids::TopicRole;

pub(crate) const NO_EPOCH: i32 = -1;
/// No client has seen a higher epoch. It leaves room for one that adds 1.
pub(crate) const HIGHEST_EPOCH: i32 = i32::MAX - 1;
/// From this major and minor version on, librdkafka forgets its epoch when it is told none.
const LIBRDKAFKA_FORGETS: [u32; 2] = [2, 8];

/// The number that hides the epochs from a client with this software.
///
/// Every client takes [`HIGHEST_EPOCH`]. But it may return to a source that has had no failover, or has an older
/// release, and so shows its real epochs. Java and librdkafka would never take those again, so they are told none.
/// franz-go is the other way round: it takes a lower epoch after a few tries, but never none.
pub(crate) fn fixed_epoch_for(software: &str, version: &str) -> i32 {
    let is_librdkafka = software == "librdkafka" || software.starts_with("confluent-kafka-");
    let mut numbers = version.trim_start_matches('v').split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    let major = numbers.next().unwrap_or(0);
    let minor = numbers.next().unwrap_or(0);
    let forgets = software == "apache-kafka-java" || (is_librdkafka && [major, minor] >= LIBRDKAFKA_FORGETS);
    if forgets { NO_EPOCH } else { HIGHEST_EPOCH }
}

impl Client {
    /// What this client is told in place of each leader epoch of the topic. `None` = the real ones.
    pub(crate) fn fixed_epoch_of(&self, stream: StreamId) -> Option<i32> {
        // An older server would refuse the number.
        let is_hidden =
            self.context.topic_ids.role(stream) != TopicRole::Local && self.broker().kafka().knows_failovers();
        is_hidden.then_some(self.fixed_epoch)
    }

    /// Whether an epoch that a client has named may come from another cluster, and so means nothing here.
    pub(crate) fn may_be_foreign_epoch(&self, stream: StreamId, epoch: i32) -> bool {
        epoch == HIGHEST_EPOCH || self.context.topic_ids.role(stream) != TopicRole::Local
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_that_are_known_to_forget_their_epoch_are_told_none() {
        assert_eq!(fixed_epoch_for("apache-kafka-java", "4.4.0"), NO_EPOCH);
        assert_eq!(fixed_epoch_for("confluent-kafka-python", "2.16.2-rdkafka-2.16.2"), NO_EPOCH);
        assert_eq!(fixed_epoch_for("librdkafka", "v2.8.0"), NO_EPOCH);
        assert_eq!(fixed_epoch_for("librdkafka", "2.6.1"), HIGHEST_EPOCH);
        assert_eq!(fixed_epoch_for("librdkafka", "unknown"), HIGHEST_EPOCH);
        assert_eq!(fixed_epoch_for("kgo", "v3.0.0"), HIGHEST_EPOCH);
        assert_eq!(fixed_epoch_for("", ""), HIGHEST_EPOCH);
    }
}
