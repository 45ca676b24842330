use super::*;

fn offset(number: u64) -> Offset {
    Offset::new(number)
}

fn forward(next: u64, end: Option<u64>) -> ReadRange {
    ReadRange::Forward { next: offset(next), end: end.map(offset) }
}

fn reverse(end: u64, lowest: u64) -> ReadRange {
    ReadRange::Reverse { end: offset(end), lowest: offset(lowest) }
}

fn seen(state: RunState, readonly: bool, high_watermark: u64, log_end: u64) -> StateSnapshot {
    StateSnapshot {
        state,
        readonly,
        leads: true,
        led_from: Offset::ZERO,
        leadership: 1,
        high_watermark: offset(high_watermark),
        decided: liftbridge_commitlog::DecidedEnds::at(offset(high_watermark)),
        transactional_end: Offset::ZERO,
        log_end: offset(log_end),
        generation: 1,
    }
}

fn read(start: u64, end: u64) -> Step {
    Step::Read(offset(start)..offset(end))
}

#[test]
fn nothing_beyond_the_watermark_is_read() {
    assert_eq!(forward(2, None).step(&seen(RunState::Open, false, 5, 9)), read(2, 5));
    assert_eq!(forward(2, Some(4)).step(&seen(RunState::Open, false, 5, 9)), read(2, 4));
    assert_eq!(forward(2, Some(8)).step(&seen(RunState::Open, false, 5, 9)), read(2, 5));
    assert_eq!(forward(5, None).step(&seen(RunState::Open, false, 5, 9)), Step::Wait);
}

#[test]
fn a_stop_ends_when_it_is_passed_even_if_it_was_never_met() {
    let stop = Step::End(SubscriptionEnd::StopReached);
    assert_eq!(forward(5, Some(5)).step(&seen(RunState::Open, false, 9, 9)), stop);
    assert_eq!(forward(8, Some(5)).step(&seen(RunState::Open, false, 9, 9)), stop);
    assert_eq!(reverse(4, 4).step(&seen(RunState::Open, false, 9, 9)), stop);
    assert_eq!(reverse(0, 0).step(&seen(RunState::Open, true, 0, 0)), stop);
    assert_eq!(forward(5, Some(5)).step(&seen(RunState::Deleted, false, 9, 9)), stop);
}

#[test]
fn a_readonly_partition_ends_once_everything_is_committed_and_read() {
    let end = Step::End(SubscriptionEnd::ReadonlyEnd);
    assert_eq!(forward(5, None).step(&seen(RunState::Open, true, 5, 5)), end);
    assert_eq!(forward(0, None).step(&seen(RunState::Open, true, 0, 0)), end);
    assert_eq!(forward(5, None).step(&seen(RunState::Open, true, 5, 7)), Step::Wait);
    assert_eq!(forward(4, None).step(&seen(RunState::Open, true, 5, 5)), read(4, 5));
}

#[test]
fn the_end_of_the_partition_is_the_end_of_its_readers() {
    #[track_caller]
    fn check(state: RunState, expected: SubscriptionEnd) {
        assert_eq!(forward(2, None).step(&seen(state, false, 5, 5)), Step::End(expected));
    }
    check(RunState::Deleted, SubscriptionEnd::Deleted);
    check(RunState::Paused, SubscriptionEnd::Paused);
    check(RunState::Stopped, SubscriptionEnd::ShuttingDown);
}

#[test]
fn an_offline_partition_serves_what_is_committed_before_it_says_so() {
    let offline = seen(RunState::Offline { reason: "broken".to_owned() }, false, 5, 7);
    assert_eq!(forward(2, None).step(&offline), read(2, 5));
    let end = Step::End(SubscriptionEnd::Storage { reason: "broken".to_owned() });
    assert_eq!(forward(5, None).step(&offline), end);
}

#[test]
fn behind_damage_lies_the_side_that_is_not_yet_delivered() {
    let damaged = offset(3)..offset(6);
    assert_eq!(forward(3, None).behind(&damaged, offset(0)), GoOn::Upward(offset(6)));
    assert_eq!(reverse(6, 0).behind(&damaged, offset(0)), GoOn::Downward(offset(2)));
    assert_eq!(reverse(6, 2).behind(&damaged, offset(2)), GoOn::Downward(offset(2)));
}

#[test]
fn below_the_last_record_asked_for_or_kept_nothing_is_left() {
    let damaged = offset(3)..offset(6);
    assert_eq!(reverse(6, 3).behind(&damaged, offset(0)), GoOn::Nowhere);
    assert_eq!(reverse(6, 0).behind(&damaged, offset(3)), GoOn::Nowhere);
    assert_eq!(reverse(6, 0).behind(&(offset(0)..offset(6)), offset(0)), GoOn::Nowhere);
}
