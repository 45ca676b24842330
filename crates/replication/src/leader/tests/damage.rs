//! Followers with damaged records.

use super::*;

fn damage(ranges: &[(u64, u64)]) -> Damage {
    ranges.iter().map(|(start, end)| Offset::new(*start)..Offset::new(*end)).collect()
}

/// The message of a follower that cannot read these offsets.
pub(super) fn damaged(ranges: &[(u64, u64)]) -> Body {
    Body::Damaged { incarnation: BrokerIncarnation::new(1), damaged: damage(ranges) }
}

/// A leader with three records that every replica has.
fn trio() -> Fixture {
    let mut fixture = Fixture::with(&["a", "b", "c"], None);
    for follower in ["b", "c"] {
        fixture.link(follower, true);
        fixture.position(follower, 1, None, 0, 0);
    }
    (0..3).for_each(|_| drop(fixture.store()));
    ["a", "b", "c"].iter().for_each(|replica| drop(fixture.durable(replica, 3)));
    fixture
}

#[test]
fn a_follower_whose_word_that_it_is_repaired_got_lost_is_asked() {
    let mut fixture = Fixture::pair();
    fixture.store();
    fixture.durable("b", 1);
    assert_eq!(asked(&fixture.hear("b", damaged(&[(0, 1)]))), ["a/1"]);
    fixture.agree(&["a"]);
    assert_eq!(fixture.tick(4), []);
    assert_eq!(fixture.tick(5), [send("b", Body::Begin)]);
    assert_eq!(asked(&fixture.position("b", 1, Some(EPOCH.get()), 1, 1)), ["a/1 b/1"]);
    fixture.durable("b", 1);
    fixture.agree(&["a", "b"]);
    assert_eq!(fixture.tick(60), [], "it is believed");
}

#[test]
fn damage_that_the_leader_has_too_keeps_no_follower_out_of_the_in_sync_replicas() {
    let mut fixture = trio();
    assert_eq!(asked(&fixture.hear("b", damaged(&[(1, 2)]))), ["a/1 c/1"]);
    fixture.agree(&["a", "c"]);
    let repair = Effect::Repair { to: broker("b"), offsets: Offset::new(1)..Offset::new(2) };
    assert_eq!(fixture.hear("b", damaged(&[(1, 2)])), [repair]);
    // The leader has found the same record damaged in its own log.
    assert_eq!(asked(&fixture.step(Event::Damaged(damage(&[(1, 2)])))), ["a/1 b/1 c/1"]);
    fixture.agree(&["a", "b", "c"]);
    assert_eq!(asked(&fixture.hear("b", damaged(&[(1, 2)]))), [""; 0], "it says so again and again");
    assert_eq!(asked(&fixture.hear("b", damaged(&[(0, 2)]))), ["a/1 c/1"], "it lacks what can be got");
    fixture.agree(&["a", "c"]);
    let repair = Effect::Repair { to: broker("b"), offsets: Offset::ZERO..Offset::new(1) };
    assert_eq!(fixture.hear("b", damaged(&[(0, 2)])), [repair]);
}

#[test]
fn damage_in_what_the_leader_has_trimmed_keeps_no_follower_out_of_the_in_sync_replicas() {
    let mut fixture = trio();
    fixture.step(Event::Trimmed { start: Offset::new(2) });
    let trimmed = send("b", Body::Trimmed { start: Offset::new(2), archived_end: Offset::ZERO });
    assert_eq!(fixture.hear("b", damaged(&[(0, 1)])), std::slice::from_ref(&trimmed), "it lacks nothing");
    let effects = fixture.hear("b", damaged(&[(1, 3)]));
    assert_eq!(effects.first(), Some(&trimmed));
    assert_eq!(asked(&effects), ["a/1 c/1"]);
    fixture.agree(&["a", "c"]);
    let repair = Effect::Repair { to: broker("b"), offsets: Offset::new(2)..Offset::new(3) };
    assert_eq!(fixture.hear("b", damaged(&[(1, 3)])), [trimmed, repair]);
}

#[test]
fn a_damaged_leader_gives_way_only_to_a_follower_that_can_read_more() {
    let mut fixture = trio();
    let unreadable = damage(&[(1, 2)]);
    fixture.step(Event::Damaged(unreadable.clone()));
    assert_eq!(fixture.leader.healthier(&unreadable), Some(&broker("b")));
    fixture.hear("b", damaged(&[(1, 2)]));
    assert_eq!(fixture.leader.healthier(&unreadable), Some(&broker("c")));
    assert!(!fixture.leader.is_lost(&unreadable));
    fixture.hear("c", damaged(&[(1, 2)]));
    assert_eq!(fixture.leader.healthier(&unreadable), None, "or they would take turns for ever");
    assert!(fixture.leader.is_lost(&unreadable));
    assert!(!fixture.leader.is_lost(&damage(&[(1, 3)])));
}

#[test]
fn a_follower_that_cannot_do_its_part_is_not_waited_for_and_gets_nothing() {
    let mut fixture = trio();
    assert_eq!(asked(&fixture.hear("b", damaged(&[]))), ["a/1 c/1"]);
    fixture.agree(&["a", "c"]);
    assert_eq!(fixture.hear("b", damaged(&[])), []);
}

#[test]
fn a_record_is_lost_only_if_each_follower_says_exactly_that_it_is_damaged_there() {
    let unreadable = damage(&[(1, 2)]);
    let many: Vec<(u64, u64)> = (0..1024).map(|number| (2 * number + 1, 2 * number + 2)).collect();
    let vague =
        [("it cannot do its part", vec![]), ("it may lack everything", vec![(0, u64::MAX)]), ("too many", many)];
    for (why, ranges) in vague {
        let mut fixture = trio();
        fixture.step(Event::Damaged(unreadable.clone()));
        fixture.hear("b", damaged(&[(1, 2)]));
        fixture.hear("c", damaged(&ranges));
        assert!(!fixture.leader.is_lost(&unreadable), "{why}: it may have it");
        fixture.hear("c", damaged(&[(1, 2)]));
        assert!(fixture.leader.is_lost(&unreadable));
    }
}
