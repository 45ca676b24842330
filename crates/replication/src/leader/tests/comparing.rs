use super::*;

/// `a` leads with a log that it wrote in epoch 5, and is now in incarnation 20. `b` also has every committed record;
/// `c` may lack some.
fn restarted(in_sync_min: Option<u32>, log: LogState) -> Fixture {
    let mut fixture = Fixture::with(&["a", "b", "c"], in_sync_min);
    let assignment =
        Assignment { in_sync: vec![broker("a")], eligible: vec![broker("b")], ..fixture.leader.assignment().clone() };
    let options = LeaderOptions { lag_max: LAG_MAX, may_be_set_back: true, ..LeaderOptions::default() };
    fixture.leader = Leader::new(life("a", 20), assignment, log, options, Duration::ZERO);
    for name in ["b", "c"] {
        fixture.link(name, true);
    }
    fixture
}

fn to(name: &str) -> Effect {
    Effect::GiveWay { to: life(name, 9) }
}

#[test]
fn a_restarted_leader_gives_way_to_a_follower_that_has_more_and_truncates_none() {
    for longer in [(5, 4), (6, 1), (6, 9)] {
        let mut fixture = restarted(None, log(&[(5, 0)], 3, 3, 2));
        assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [refuse(0, Refusal::Lapsed)]);
        assert_eq!(fixture.position("c", 9, Some(longer.0), longer.1, longer.1), [], "`b` may have more");
        assert_eq!(fixture.position("b", 9, Some(longer.0), longer.1, longer.1), [to("b")]);
        // The follower did not receive the message, so the leader sends it again.
        assert_eq!(fixture.tick(1), [send("b", Body::Begin), send("c", Body::Begin)]);
        assert_eq!(fixture.propose(1, AckPolicy::Leader, None), [refuse(1, Refusal::Lapsed)]);
    }
}

#[test]
fn a_restarted_leader_gives_way_to_an_incomplete_follower_only_after_the_wait_for_a_complete_one() {
    // With a later epoch, `c` may lack records of epoch 5 that were committed after it had failed.
    for (longer, gives_way) in [((5, 4), true), ((6, 1), false), ((6, 9), false)] {
        let mut fixture = restarted(None, log(&[(5, 0)], 3, 3, 2));
        fixture.position("c", 9, Some(longer.0), longer.1, longer.1);
        assert!(!fixture.tick(9).contains(&to("c")));
        assert_eq!(fixture.tick(10).contains(&to("c")), gives_way, "{longer:?}");
        fixture.tick(20);
        assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [let_in(0)], "`c` has not taken over in time");
    }
}

/// The files of `a` were set back to before epoch 6, in which `c` has stored records that it acknowledged just before
/// it stopped. So its high watermark on disk does not show them.
#[test]
fn a_later_epoch_counts_for_a_follower_that_has_committed_as_far_as_the_leaders_log_goes() {
    let gives_way = |last_epoch, high_watermark, unclean_epoch: Option<u64>| {
        let position = Body::Position {
            incarnation: BrokerIncarnation::new(9),
            tail: tail(last_epoch, 5),
            durable_end: Offset::new(5),
            high_watermark: Offset::new(high_watermark),
            damaged: Damage::default(),
            full: false,
        };
        let mut fixture = restarted(None, log(&[(5, 0)], 3, 3, 2));
        let epoch = PartitionEpoch::new(31);
        let unclean_epoch = unclean_epoch.map(LeaderEpoch::new);
        let assignment = Assignment { epoch, unclean_epoch, ..fixture.leader.assignment().clone() };
        fixture.step(Event::Assigned(Box::new(assignment)));
        fixture.hear("c", position);
        fixture.tick(10).contains(&to("c"))
    };
    assert!(gives_way(Some(6), 3, None));
    assert!(!gives_way(Some(6), 2, None));
    assert!(gives_way(Some(6), 3, Some(4)));
    assert!(!gives_way(Some(6), 3, Some(7)), "the election may have given up its records");
    assert!(!gives_way(None, 3, None), "an emptied log has no record to save");
}

/// Retention has emptied a log, so it has no epoch that could be the later one.
#[test]
fn an_emptied_log_has_no_less_than_one_that_ends_before_it() {
    let emptied = |end| {
        let end = Offset::new(end);
        let history = History::new(Vec::new(), end, end);
        LogState { high_watermark: end, durable_end: end, history, damaged: Damage::default() }
    };
    for end in [16, 18] {
        let mut fixture = restarted(None, emptied(18));
        let effects = fixture.position("b", 9, Some(5), end, end);
        assert!(!effects.contains(&to("b")), "{end}: {effects:?}");
        assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [let_in(0)]);
    }
    let mut fixture = restarted(None, emptied(18));
    assert_eq!(fixture.position("c", 9, Some(3), 20, 20), [], "it is unknown what this one has there");
    assert_eq!(fixture.position("b", 9, Some(5), 19, 19), [to("b")]);
    assert_eq!(restarted(None, log(&[(5, 0)], 16, 16, 16)).position("b", 9, None, 18, 18), [to("b")]);
}

#[test]
fn a_leader_whose_records_have_lost_their_epochs_to_damage_gives_way() {
    assert_eq!(restarted(None, log(&[], 3, 3, 0)).position("b", 9, Some(5), 3, 3), [to("b")]);
}

#[test]
fn a_restarted_leader_goes_on_once_enough_others_have_no_more() {
    let mut fixture = restarted(None, log(&[(5, 0)], 3, 3, 2));
    assert_eq!(fixture.position("c", 9, Some(5), 2, 2), [], "this one may lack what is committed");
    assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [refuse(0, Refusal::Lapsed)]);
    let effects = fixture.position("b", 9, Some(5), 3, 3);
    assert_eq!(asked(&effects), ["a/20 b/9"], "{effects:?}");
    assert_eq!(fixture.propose(1, AckPolicy::Leader, None), [let_in(1)]);
    assert!(fixture.tick(0).contains(&send("c", Body::Begin)), "a follower that was not answered is asked anew");
}

#[test]
fn a_restarted_leader_waits_for_followers_only_for_a_while() {
    let mut fixture = restarted(None, log(&[(5, 0)], 3, 3, 2));
    fixture.tick(9);
    assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [refuse(0, Refusal::Lapsed)]);
    fixture.tick(10);
    assert_eq!(fixture.propose(1, AckPolicy::Leader, None), [let_in(1)]);
}

#[test]
fn a_restarted_leader_does_not_wait_for_a_broker_that_is_no_replica_any_more() {
    let mut fixture = restarted(None, log(&[(5, 0)], 3, 3, 2));
    let before = fixture.leader.assignment().clone();
    let alone = Assignment {
        replicas: vec![life("a", 20)],
        eligible: Vec::new(),
        epoch: PartitionEpoch::new(before.epoch.get() + 1),
        majority_of: 1,
        ..before
    };
    fixture.step(Event::Assigned(Box::new(alone)));
    assert_eq!(fixture.leader.next_tick(), None);
    assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [let_in(0)]);
}

#[test]
fn a_leader_that_wrote_in_this_life_or_commits_alone_has_nothing_to_compare() {
    let mut wrote = restarted(None, log(&[(5, 0), (21, 2)], 3, 3, 2));
    assert_eq!(wrote.propose(0, AckPolicy::Leader, None), [let_in(0)]);
    let mut alone = restarted(Some(1), log(&[(5, 0)], 3, 3, 2));
    assert_eq!(alone.propose(0, AckPolicy::Leader, None), [let_in(0)]);
}
