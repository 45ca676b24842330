//! The choices below feature level 21.

use super::*;
use crate::state::Broker;
use crate::test_brokers::{all, broker};

/// Checks which broker `relief` takes a replica from and which one gets it. Each broker's load is all from the
/// stream.
#[track_caller]
fn check_relief(brokers: Vec<(BrokerId, Broker)>, replicas: &str, expected: Option<(&str, &str)>) {
    let brokers = all(brokers);
    let replicas: Vec<BrokerId> = replicas.split(' ').map(|id| BrokerId::new(id).unwrap()).collect();
    let relief = relief(&brokers, &replicas, |id| brokers.get(id).map_or(0, |broker| broker.load.hosted));
    assert_eq!(relief.as_ref().map(|(from, to)| (from.as_str(), to.as_str())), expected);
}

#[test]
fn a_broker_that_keeps_more_is_relieved_as_far_as_racks_allow() {
    let zones = |hosted: [u32; 4]| {
        let racks = [("a", "1"), ("b", "2"), ("c", "3"), ("d", "2")];
        let broker = |((id, rack), hosted)| broker(id, Some(rack), hosted, 0);
        racks.into_iter().zip(hosted).map(broker).collect::<Vec<_>>()
    };
    check_relief(zones([38, 37, 38, 1]), "a b c", Some(("b", "d")));
    check_relief(zones([38, 20, 38, 19]), "a b c", None);
    check_relief(zones([9, 1, 1, 0]), "b d", Some(("b", "c")));
    check_relief(zones([9, 0, 9, 0]), "b d", Some(("b", "a")));
    let plain = || vec![broker("a", None, 5, 0), broker("b", None, 7, 0), broker("c", None, 4, 0)];
    check_relief(plain(), "a b", Some(("b", "c")));
    check_relief(plain(), "a", None);
}

#[test]
fn a_replacement_is_on_a_rack_of_its_own_or_keeps_least() {
    let brokers = all(vec![
        broker("a", Some("east"), 0, 0),
        broker("b", Some("east"), 0, 0),
        broker("c", Some("west"), 9, 9),
        broker("D", Some("north"), 0, 0),
    ]);
    let ids = |text: &str| text.split(' ').map(|id| BrokerId::new(id).unwrap()).collect::<Vec<_>>();
    assert_eq!(replacement(&brokers, &ids("a")), Some(BrokerId::new("c").unwrap()));
    assert_eq!(replacement(&brokers, &ids("a c")), Some(BrokerId::new("b").unwrap()));
    assert_eq!(replacement(&brokers, &ids("a b c")), None);
}
