//! A leader whose files prove that it has lost committed records.

use super::*;

/// `a` has lost the offsets 4 to 7 of epoch 5. `b` has every committed record, and `c` may lack some.
fn leader_with_loss(change: impl FnOnce(&mut Assignment)) -> Fixture {
    let log = LogState { damaged: Damage::from_iter([Offset::new(4)..Offset::new(8)]), ..log(&[(5, 0)], 8, 8, 8) };
    leader_with(log, change)
}

fn leader_with(log: LogState, change: impl FnOnce(&mut Assignment)) -> Fixture {
    let mut fixture = Fixture::with(&["a", "b", "c"], None);
    let mut assignment =
        Assignment { in_sync: vec![broker("a")], eligible: vec![broker("b")], ..fixture.leader.assignment().clone() };
    change(&mut assignment);
    let options = LeaderOptions { lag_max: LAG_MAX, may_be_set_back: true, ..LeaderOptions::default() };
    fixture.leader = Leader::new(life("a", 20), assignment, log, options, Duration::ZERO);
    for name in ["b", "c"] {
        fixture.link(name, true);
    }
    fixture
}

/// A follower says that it has the offsets before `end`, and knows that they are committed.
fn answer(fixture: &mut Fixture, from: &str, end: u64) -> Vec<Effect> {
    answer_with(fixture, from, tail(Some(5), end))
}

fn answer_with(fixture: &mut Fixture, from: &str, tail: LogTail) -> Vec<Effect> {
    let position = Body::Position {
        incarnation: BrokerIncarnation::new(9),
        tail,
        durable_end: tail.end,
        high_watermark: tail.end,
        damaged: Damage::default(),
        full: false,
    };
    fixture.hear(from, position)
}

fn report() -> Effect {
    Effect::ReportLoss { offsets: Offset::new(4)..Offset::new(8) }
}

#[test]
fn it_never_goes_on_by_a_timer() {
    for in_sync_min in [None, Some(1)] {
        let mut fixture = leader_with_loss(|assignment| assignment.in_sync_min = in_sync_min);
        assert_eq!(answer(&mut fixture, "c", 3), [], "this follower is not told to cut its log, nor to follow");
        assert!(!fixture.tick(9).contains(&report()));
        for seconds in [10, 11, 100_000] {
            assert!(fixture.tick(seconds).contains(&report()));
            assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [refuse(0, Refusal::Lapsed)]);
        }
        assert_eq!(answer(&mut fixture, "b", 8), [Effect::GiveWay { to: life("b", 9) }]);
    }
}

#[test]
fn a_lost_end_needs_the_answer_of_a_complete_replica() {
    let mut fixture = leader_with_loss(|_| {});
    assert_eq!(answer(&mut fixture, "c", 8), [], "more may have been committed than the files prove");
    assert!(fixture.tick(10).contains(&report()));
}

#[test]
fn it_goes_on_when_no_replica_has_the_records() {
    let mut fixture = leader_with_loss(|_| {});
    answer(&mut fixture, "c", 3);
    assert!(fixture.leader.is_comparing());
    answer(&mut fixture, "b", 4);
    assert_eq!(fixture.propose(0, AckPolicy::Leader, Some(8)), [let_in(0)], "no offset is given out twice");
}

#[test]
fn it_waits_for_an_operator_if_no_follower_could_catch_up_or_take_over() {
    for (end_of_b, first_missing) in [(6, 6), (3, 4)] {
        let mut fixture = leader_with_loss(|assignment| {
            assignment.in_sync_min = Some(1);
            assignment.eligible.clear();
        });
        answer(&mut fixture, "c", 3);
        answer(&mut fixture, "b", end_of_b);
        assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [refuse(0, Refusal::Lapsed)]);
        let offsets = Offset::new(first_missing)..Offset::new(8);
        assert!(fixture.tick(10).contains(&Effect::ReportLoss { offsets }));
    }
}

#[test]
fn older_damage_of_the_only_complete_copy_does_not_stop_it() {
    let log = LogState { damaged: Damage::from_iter([Offset::new(4)..Offset::new(8)]), ..log(&[(5, 0)], 20, 20, 20) };
    let mut fixture = leader_with(log, |assignment| {
        assignment.in_sync_min = Some(1);
        assignment.eligible.clear();
    });
    answer(&mut fixture, "c", 0);
    answer(&mut fixture, "b", 4);
    assert_eq!(fixture.propose(0, AckPolicy::Leader, Some(20)), [let_in(0)]);
}

#[test]
fn an_unclean_election_gives_up_only_what_no_running_replica_has() {
    let mut fixture = leader_with_loss(|assignment| {
        assignment.unclean_epoch = Some(EPOCH);
        assignment.eligible.clear();
    });
    answer(&mut fixture, "c", 6);
    assert!(fixture.tick(2).contains(&Effect::GiveUpEnd { offsets: Offset::new(6)..Offset::new(8) }));
    assert_eq!(fixture.propose(0, AckPolicy::Leader, Some(8)), [let_in(0)]);
    let diverges = send("b", Body::EpochEnd { asked: tail(Some(5), 8), answer: tail(Some(5), 6) });
    assert!(answer(&mut fixture, "b", 8).contains(&diverges), "its copy must not pass for the leader's log");
}

#[test]
fn a_complete_replica_that_returns_before_the_first_commit_undoes_an_unclean_election() {
    let mut fixture = leader_with(log(&[(5, 0)], 4, 4, 4), |assignment| {
        assignment.unclean_epoch = Some(EPOCH);
        assignment.eligible.clear();
    });
    assert_eq!(answer(&mut fixture, "b", 8), [Effect::GiveWay { to: life("b", 9) }]);
}

#[test]
fn a_leader_without_a_trace_of_its_loss_gives_way_to_a_late_follower_until_it_has_committed_something() {
    let mut fixture = leader_with(log(&[(5, 0)], 4, 4, 4), |_| {});
    fixture.tick(10);
    assert!(!fixture.leader.is_comparing());
    assert_eq!(answer(&mut fixture, "b", 8), [Effect::GiveWay { to: life("b", 9) }]);

    let mut fixture = leader_with(log(&[(5, 0), (30, 4)], 5, 5, 5), |_| {});
    let effects = answer(&mut fixture, "b", 8);
    assert!(effects.contains(&send("b", Body::EpochEnd { asked: tail(Some(5), 8), answer: tail(Some(5), 4) })));
}

#[test]
fn an_emptied_leader_does_not_give_way_to_a_log_from_before_an_unclean_election() {
    let end = Offset::new(4);
    let emptied = LogState { history: History::new(Vec::new(), end, end), ..log(&[(5, 0)], 4, 4, 4) };
    let mut fixture = leader_with(emptied, |assignment| assignment.unclean_epoch = Some(EPOCH));
    assert!(!answer(&mut fixture, "b", 8).contains(&Effect::GiveWay { to: life("b", 9) }));
}

#[test]
fn a_leader_never_gives_up_its_records_for_a_late_follower_that_retention_has_emptied() {
    let mut fixture = leader_with(log(&[(5, 0), (30, 2)], 5, 5, 5), |_| {});
    assert!(!answer_with(&mut fixture, "b", tail(None, 8)).contains(&Effect::GiveWay { to: life("b", 9) }));
    assert!(!fixture.leader.is_comparing());
}

#[test]
fn a_follower_that_retention_has_emptied_proves_the_loss_of_a_leader_that_was_set_back() {
    for own in [log(&[(5, 0)], 4, 4, 4), log(&[], 0, 0, 0)] {
        let mut fixture = leader_with(own, |_| {});
        let offsets = fixture.leader.log_end()..Offset::new(8);
        answer_with(&mut fixture, "c", tail(None, 8));
        fixture.link("c", false);
        assert!(fixture.tick(10).contains(&Effect::ReportLoss { offsets }));
        assert_eq!(fixture.propose(0, AckPolicy::Leader, None), [refuse(0, Refusal::Lapsed)]);
        assert_eq!(answer(&mut fixture, "b", 8), [Effect::GiveWay { to: life("b", 9) }]);
    }
}

/// `a` ends at 4, and leads after an unclean election of another replica has given up the offsets before 8.
fn successor_of_election() -> Fixture {
    leader_with(log(&[(5, 0)], 4, 4, 4), |assignment| assignment.given_up_end = Offset::new(8))
}

#[test]
fn a_later_leader_gives_up_no_record_that_a_running_replica_has() {
    let mut fixture = successor_of_election();
    assert_eq!(fixture.step(Event::Began), []);
    assert_eq!(answer(&mut fixture, "b", 3), []);
    fixture.link("b", false);
    assert_eq!(answer(&mut fixture, "c", 7), [Effect::GiveWay { to: life("c", 9) }]);
}

#[test]
fn lost_offsets_beyond_the_end_of_the_log_are_not_given_out_again() {
    let give_up = Effect::GiveUpEnd { offsets: Offset::new(4)..Offset::new(8) };
    let mut elected = leader_with(log(&[(5, 0)], 4, 4, 4), |assignment| {
        assignment.unclean_epoch = Some(EPOCH);
        assignment.given_up_end = Offset::new(8);
        assignment.eligible.clear();
    });
    assert!(elected.tick(2).contains(&give_up));
    assert!(!answer(&mut elected, "b", 8).contains(&Effect::GiveWay { to: life("b", 9) }), "the gap is final");
    assert_eq!(elected.propose(0, AckPolicy::Leader, Some(8)), [let_in(0)]);

    // The elected replica has failed or given way before it wrote the gap.
    let mut successor = successor_of_election();
    assert!(successor.tick(10).contains(&give_up));
    assert_eq!(successor.propose(0, AckPolicy::Leader, Some(8)), [let_in(0)]);

    // Both complete replicas were restored from the same backup.
    let mut restored = leader_with(log(&[(5, 0)], 4, 4, 4), |_| {});
    answer_with(&mut restored, "c", tail(None, 8));
    assert!(answer(&mut restored, "b", 4).contains(&give_up));
    assert_eq!(restored.propose(0, AckPolicy::Leader, Some(8)), [let_in(0)]);
}

#[test]
fn an_emptied_follower_that_ends_with_the_leader_proves_no_loss() {
    let mut fixture = leader_with(log(&[(5, 0)], 4, 4, 4), |_| {});
    answer_with(&mut fixture, "c", tail(None, 4));
    fixture.tick(10);
    assert!(!fixture.leader.is_comparing());
}

#[test]
fn a_reported_loss_counts_even_if_the_files_no_longer_show_it() {
    let mut fixture = leader_with(log(&[(5, 0)], 4, 4, 4), |assignment| {
        assignment.lost_end = Offset::new(8);
        assignment.in_sync_min = Some(1);
        assignment.eligible.clear();
    });
    assert_eq!(answer(&mut fixture, "c", 6), []);
    assert!(fixture.tick(10).contains(&report()));
    assert_eq!(answer(&mut fixture, "b", 8), [Effect::GiveWay { to: life("b", 9) }]);
}

#[test]
fn an_emptied_follower_that_may_be_from_before_an_unclean_election_proves_no_loss() {
    let elected_earlier = |assignment: &mut Assignment| assignment.unclean_epoch = Some(LeaderEpoch::new(5));
    let mut fixture = leader_with(log(&[(5, 0)], 4, 4, 4), elected_earlier);
    answer_with(&mut fixture, "c", tail(None, 8));
    let effects = fixture.tick(10);
    assert!(!effects.contains(&report()), "{effects:?}");
    assert_eq!(fixture.propose(0, AckPolicy::Leader, Some(8)), [let_in(0)], "no offset is given out twice");

    // A replica that was added after the election has only the present history.
    let mut fixture = leader_with(log(&[(5, 0)], 4, 4, 4), |assignment| {
        elected_earlier(assignment);
        assignment.joined = vec![life("c", 9)];
    });
    answer_with(&mut fixture, "c", tail(None, 8));
    assert!(fixture.tick(10).contains(&report()));
}
