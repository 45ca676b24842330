//! Chooses the brokers that keep a partition and the one that leads it. All functions are pure and depend only on
//! loads and racks.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::BrokerId;

use crate::state::Brokers;

/// How many partitions a broker keeps and leads, without paused ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Partitions it has a replica of.
    pub hosted: u32,
    /// Partitions it leads.
    pub led: u32,
}

/// A broker that could keep a partition.
#[derive(Clone, Debug)]
struct Candidate {
    id: BrokerId,
    rack: Option<String>,
    /// Whether it sends no heartbeats or should keep nothing. It is chosen only if there is no other.
    fenced: bool,
    /// Whether it is in maintenance or stops. It is no partition's only replica if there is another broker.
    is_spared: bool,
    /// Its load from the stream that is being placed.
    in_stream: Load,
    /// Its load from all streams.
    load: Load,
}

/// The place of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    /// Its replicas, with the preferred leader first.
    pub(crate) replicas: Arc<[BrokerId]>,
}

/// Places `partitions` partitions with `replica_count` replicas each.
///
/// Replicas go to brokers that send heartbeats, on different racks if there are enough. Among those, the broker that
/// keeps the fewest partitions of this stream is chosen, then the one that keeps the fewest of all streams. The
/// preferred leader is the replica that leads the fewest partitions of this stream, then one that sends heartbeats,
/// then the one that leads the fewest of all streams. A broker without heartbeats can also be preferred: it leads
/// when it is back. If all is equal, the id decides. Each placement counts for the next.
///
/// Returns an empty list if there are fewer brokers than replicas, or if no replicas are wanted.
pub(crate) fn place(brokers: &Brokers, replica_count: usize, partitions: u32) -> Vec<Placement> {
    let mut candidates = candidates(brokers);
    if replica_count == 0 || replica_count > candidates.len() {
        return Vec::new();
    }
    let mut placements: Vec<Placement> = Vec::new();
    for _ in 0..partitions {
        let mut chosen: Vec<usize> = Vec::with_capacity(replica_count);
        while chosen.len() < replica_count {
            let Some(next) = next_replica(&candidates, &chosen) else { break };
            chosen.push(next);
        }
        chosen
            .sort_by_key(|&at| candidates.get(at).map(|broker| (broker.in_stream.led, broker.fenced, broker.load.led)));
        for (rank, &at) in chosen.iter().enumerate() {
            if let Some(broker) = candidates.get_mut(at) {
                broker.count(rank == 0);
            }
        }
        let replicas: Vec<BrokerId> =
            chosen.iter().filter_map(|&at| candidates.get(at)).map(|broker| broker.id.clone()).collect();
        placements.push(Placement { replicas: shared_with_last(&placements, replicas) });
    }
    placements
}

/// A broker that sends heartbeats and could take over a replica. It is on another rack than `others` if possible, and
/// keeps the fewest partitions among the equal ones.
pub(crate) fn replacement(brokers: &Brokers, others: &[BrokerId]) -> Option<BrokerId> {
    let mut candidates = candidates(brokers);
    candidates.retain(|broker| !broker.fenced || others.contains(&broker.id));
    let chosen: Vec<usize> =
        (0..candidates.len()).filter(|&at| candidates.get(at).is_some_and(|b| others.contains(&b.id))).collect();
    let next = next_replica(&candidates, &chosen)?;
    candidates.get(next).map(|broker| broker.id.clone())
}

/// Finds a replica that should move to another broker, and that broker. The best move leaves fewer replicas on one
/// rack. If the racks stay equally good, the new broker must keep at least two partitions of the stream less, or one
/// less of the stream and two less in total. So repeated moves come to an end.
pub(crate) fn relief(
    brokers: &Brokers,
    replicas: &[BrokerId],
    kept_of_stream: impl Fn(&BrokerId) -> u32,
) -> Option<(BrokerId, BrokerId)> {
    let load = |id: &BrokerId, hosted| (i64::from(kept_of_stream(id)), i64::from(hosted));
    let free = brokers.iter().filter(|(id, broker)| !broker.fenced && !broker.drained && !replicas.contains(id));
    let free: Vec<_> = free.map(|(id, broker)| (id, load(id, broker.load.hosted))).collect();
    let mut best: Option<((i64, i64, i64), &BrokerId, &BrokerId)> = None;
    for from in replicas {
        let others: Vec<BrokerId> = replicas.iter().filter(|id| *id != from).cloned().collect();
        let (theirs, theirs_at_all) = load(from, brokers.get(from).map_or(0, |broker| broker.load.hosted));
        let crowd = neighbours(brokers, from, &others);
        for (to, (own, own_at_all)) in &free {
            let change = (neighbours(brokers, to, &others) - crowd, own - theirs, own_at_all - theirs_at_all);
            let is_relief = match change {
                (crowd, ..) if crowd != 0 => crowd < 0,
                (_, of_stream, at_all) => of_stream < -1 || of_stream == -1 && at_all < -1,
            };
            if is_relief && best.is_none_or(|(known, ..)| change < known) {
                best = Some((change, from, to));
            }
        }
    }
    best.map(|(_, from, to)| (from.clone(), to.clone()))
}

/// How many of the others are on the broker's rack.
pub(crate) fn neighbours(brokers: &Brokers, id: &BrokerId, others: &[BrokerId]) -> i64 {
    let rack = |id| brokers.get(id).and_then(|broker| broker.rack.as_ref());
    let Some(own) = rack(id) else { return 0 };
    others.iter().filter(|other| *other != id && rack(other) == Some(own)).map(|_| 1).sum()
}

impl Candidate {
    fn count(&mut self, leads: bool) {
        for load in [&mut self.in_stream, &mut self.load] {
            load.hosted = load.hosted.saturating_add(1);
            load.led = load.led.saturating_add(u32::from(leads));
        }
    }
}

fn candidates(brokers: &Brokers) -> Vec<Candidate> {
    let candidate = |(id, broker): (&BrokerId, &crate::state::Broker)| Candidate {
        id: id.clone(),
        rack: broker.rack.clone(),
        fenced: broker.fenced || broker.drained,
        is_spared: brokers.is_spared(id),
        in_stream: Load::default(),
        load: broker.load,
    };
    brokers.iter().map(candidate).collect()
}

/// The best broker among those not chosen yet.
fn next_replica(candidates: &[Candidate], chosen: &[usize]) -> Option<usize> {
    let mut taken: BTreeMap<&str, u32> = BTreeMap::new();
    for rack in chosen.iter().filter_map(|&at| candidates.get(at)).filter_map(|broker| broker.rack.as_deref()) {
        *taken.entry(rack).or_default() += 1;
    }
    let left = candidates.iter().enumerate().filter(|(at, _)| !chosen.contains(at));
    let best = left.min_by_key(|(at, broker)| {
        let neighbours = broker.rack.as_deref().and_then(|rack| taken.get(rack).copied()).unwrap_or(0);
        (
            broker.fenced,
            broker.is_spared && chosen.is_empty(),
            neighbours,
            broker.in_stream.hosted,
            broker.load.hosted,
            *at,
        )
    });
    best.map(|(at, _)| at)
}

/// Reuses the last placement's list if it is the same. In a small cluster most partitions have the same replicas in
/// the same order.
fn shared_with_last(placements: &[Placement], replicas: Vec<BrokerId>) -> Arc<[BrokerId]> {
    match placements.last() {
        Some(last) if *last.replicas == *replicas => last.replicas.clone(),
        _ => replicas.into(),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::BrokerIncarnation;

    use super::*;
    use crate::state::Broker;

    /// A broker with an id, an optional rack and its load. An id in capitals is fenced.
    fn broker(id: &str, rack: Option<&str>, hosted: u32, led: u32) -> (BrokerId, Broker) {
        let broker = Broker {
            host: String::new(),
            port: 1,
            incarnation: BrokerIncarnation::new(1),
            fenced: id.chars().all(char::is_uppercase),
            rack: rack.map(str::to_owned),
            feature_level: 2,
            in_sync_min: None,
            session_timeout: None,
            raft_id: None,
            drained: false,
            kafka_addresses: Vec::new(),
            is_in_maintenance: false,
            is_stopping: false,
            load: Load { hosted, led },
        };
        (BrokerId::new(id).unwrap(), broker)
    }

    fn all(listed: Vec<(BrokerId, Broker)>) -> Brokers {
        let mut brokers = Brokers::default();
        for (id, broker) in listed {
            brokers.insert(id, broker);
        }
        brokers
    }

    /// Checks placements, written as the ids of the replicas with the leader first.
    #[track_caller]
    fn check(brokers: Vec<(BrokerId, Broker)>, replica_count: usize, partitions: u32, expected: &[&str]) {
        let placed = place(&all(brokers), replica_count, partitions);
        let written: Vec<String> =
            placed.iter().map(|p| p.replicas.iter().map(BrokerId::as_str).collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(written, expected);
    }

    #[test]
    fn least_hosted_brokers_are_chosen_and_the_least_leading_of_them_leads() {
        check(vec![broker("a", None, 0, 0)], 1, 2, &["a", "a"]);
        check(vec![broker("a", None, 5, 0), broker("b", None, 1, 9), broker("c", None, 2, 3)], 2, 1, &["c b"]);
        check(vec![broker("a", None, 1, 1), broker("b", None, 1, 1)], 2, 1, &["a b"]);
    }

    #[test]
    fn partitions_of_one_stream_spread_over_the_brokers() {
        let three = || vec![broker("c", None, 0, 0), broker("a", None, 0, 0), broker("b", None, 0, 0)];
        check(three(), 1, 4, &["a", "b", "c", "a"]);
        check(three(), 2, 3, &["a b", "c a", "b c"]);
        check(three(), 3, 3, &["a b c", "b c a", "c a b"]);
    }

    #[test]
    fn a_stream_spreads_though_one_broker_keeps_less_than_the_others() {
        let uneven = vec![broker("a", None, 90, 30), broker("b", None, 0, 0), broker("c", None, 90, 60)];
        check(uneven, 1, 3, &["b", "a", "c"]);
    }

    #[test]
    fn replicas_are_on_different_racks_where_there_are_enough() {
        let racks = || {
            let (east, west) = (Some("east"), Some("west"));
            vec![broker("a", east, 0, 0), broker("b", east, 0, 0), broker("c", west, 9, 9), broker("d", west, 8, 8)]
        };
        check(racks(), 2, 2, &["a d", "b c"]);
        check(racks(), 3, 1, &["a b d"]);
    }

    #[test]
    fn fenced_brokers_are_taken_last_and_lead_their_share_once_they_are_back() {
        check(vec![broker("A", None, 0, 0), broker("b", None, 9, 9)], 1, 1, &["b"]);
        check(vec![broker("A", None, 0, 0), broker("b", None, 9, 9)], 2, 3, &["b A", "A b", "b A"]);
    }

    #[test]
    fn more_replicas_than_brokers_cannot_be_placed() {
        check(vec![broker("a", None, 0, 0)], 2, 1, &[]);
        check(vec![broker("a", None, 0, 0)], 0, 1, &[]);
        check(vec![], 1, 1, &[]);
    }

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
}
