//! Which requests and versions a connection gets. That depends on the cluster's feature level when it was opened.
//!
//! Clients keep the versions of a connection, and would mix Kafka's two generations of transactions. So a connection is
//! closed when the cluster can offer more.

use std::ops::RangeInclusive;
use std::time::Duration;

use liftbridge_broker::{Broker, CONSUMER_GROUPS_LEVEL, QUEUES_LEVEL, TRANSACTIONS_LEVEL};
use liftbridge_kafka_codec::{Api, Call, messages as m};

/// How often a connection looks at the level while an upgrade is not finalized.
const LEVEL_POLL: Duration = Duration::from_secs(1);

/// A request needs this level from this version on.
struct Addition {
    level: u32,
    key: i16,
    version: i16,
}

const fn added<C: Call>(level: u32, version: i16) -> Addition {
    Addition { level, key: C::API.key, version }
}

const ADDITIONS: &[Addition] = &[
    added::<m::produce::Request>(TRANSACTIONS_LEVEL, 12),
    added::<m::add_partitions_to_txn::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::add_offsets_to_txn::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::end_txn::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::txn_offset_commit::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::describe_producers::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::describe_transactions::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::list_transactions::Request>(TRANSACTIONS_LEVEL, 0),
    added::<m::consumer_group_heartbeat::Request>(CONSUMER_GROUPS_LEVEL, 0),
    added::<m::consumer_group_describe::Request>(CONSUMER_GROUPS_LEVEL, 0),
    added::<m::share_group_heartbeat::Request>(QUEUES_LEVEL, 0),
    added::<m::share_group_describe::Request>(QUEUES_LEVEL, 0),
    added::<m::share_fetch::Request>(QUEUES_LEVEL, 0),
    added::<m::share_acknowledge::Request>(QUEUES_LEVEL, 0),
    added::<m::describe_share_group_offsets::Request>(QUEUES_LEVEL, 0),
    added::<m::alter_share_group_offsets::Request>(QUEUES_LEVEL, 0),
    added::<m::delete_share_group_offsets::Request>(QUEUES_LEVEL, 0),
];

/// What is offered at one feature level.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SupportedApis {
    pub(crate) level: u32,
}

impl SupportedApis {
    pub(crate) fn of(broker: &Broker) -> Self {
        Self { level: broker.kafka().feature_level() }
    }

    /// `None` if the request is not offered.
    pub(crate) fn versions(self, api: &Api) -> Option<RangeInclusive<i16>> {
        let withheld = self.withheld().filter(|addition| addition.key == api.key);
        let last = withheld.map(|addition| addition.version - 1).fold(*api.versions.end(), i16::min);
        Some(*api.versions.start()..=last).filter(|versions| !versions.is_empty())
    }

    /// Resolves when a new connection would get more.
    pub(crate) async fn until_outdated(self, broker: &Broker) {
        let Some(next) = self.withheld().map(|addition| addition.level).min() else {
            return std::future::pending().await;
        };
        while Self::of(broker).level < next {
            tokio::time::sleep(LEVEL_POLL).await;
        }
    }

    fn withheld(self) -> impl Iterator<Item = &'static Addition> {
        ADDITIONS.iter().filter(move |addition| addition.level > self.level)
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_kafka_codec::APIS;

    use super::*;

    #[test]
    fn a_request_is_offered_from_its_level_on() {
        let missing = |level| {
            Vec::from_iter(APIS.iter().filter(|api| SupportedApis { level }.versions(api).is_none()).map(|api| api.key))
        };
        let added =
            |level: u32| Vec::from_iter(missing(level - 1).into_iter().filter(|it| !missing(level).contains(it)));
        let expected = [vec![24, 25, 26, 28, 61, 65, 66], vec![68, 69], vec![76, 77, 78, 79, 90, 91, 92]];
        assert_eq!(([11, 12, 13].map(added), missing(13)), (expected, vec![]));
        let produce = |level| SupportedApis { level }.versions(&m::produce::Request::API);
        assert_eq!([10, 11].map(produce), [Some(3..=11), Some(3..=13)]);
    }
}
