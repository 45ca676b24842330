use std::time::Duration;

use futures_util::{FutureExt, StreamExt};

use super::*;

const TIME: Duration = Duration::from_secs(5);

fn message(id: u64) -> Numbered {
    let request = wire::PublishRequest { correlation_id: id.to_string(), ..Default::default() };
    Numbered { id, request, deadline: Instant::now() + TIME, route: None }
}

fn ids(requests: &mut Requests, count: usize) -> Vec<u64> {
    let next = |_| requests.next().now_or_never().flatten().map(|request| request.correlation_id.parse().unwrap());
    (0..count).filter_map(next).collect()
}

#[tokio::test]
async fn a_count_tells_which_messages_a_call_was_given_and_did_not_take_in() {
    let (sender, queue) = mpsc::channel(16);
    let outbox = Outbox::new(queue);
    (1..=9).for_each(|id| sender.try_send(message(id)).unwrap());
    let mut first = outbox.begin_call();
    assert_eq!(ids(&mut first, 5), [1, 2, 3, 4, 5]);
    assert_eq!(outbox.end_call(), 5);
    assert!(ids(&mut first, 1).is_empty(), "the call has ended");
    assert_eq!([0, 2, 5, 6].map(|count| outbox.last_taken(count)), [0, 2, 5, 5]);

    // Message 3 was answered in the meantime, or its publisher wants no answer.
    outbox.put_back([2, 4, 5].map(message).into());
    let mut second = outbox.begin_call();
    assert_eq!(ids(&mut second, 5), [2, 4, 5, 6, 7]);
    assert_eq!(outbox.end_call(), 5);
    assert_eq!([0, 1, 3, 4, 5, u64::MAX].map(|count| outbox.last_taken(count)), [0, 2, 5, 6, 7, 7]);

    drop(sender);
    assert_eq!(ids(&mut outbox.begin_call(), 9), [8, 9]);
}

#[tokio::test]
async fn a_call_that_is_left_ends_and_the_next_one_has_the_queue() {
    let (sender, queue) = mpsc::channel(16);
    let outbox = Outbox::new(queue);
    (1..=3).for_each(|id| sender.try_send(message(id)).unwrap());
    let mut call = outbox.begin_call();
    assert_eq!(ids(&mut call, 2), [1, 2]);
    outbox.leave_call();
    assert_eq!(call.next().now_or_never(), Some(None));
    assert_eq!(ids(&mut outbox.begin_call(), 2), [3]);
}

#[tokio::test]
async fn a_retired_outbox_takes_nothing_and_gives_what_it_has_until_its_call_is_left() {
    let (sender, queue) = mpsc::channel(16);
    let outbox = Outbox::new(queue);
    (1..=2).for_each(|id| sender.try_send(message(id)).unwrap());
    let mut call = outbox.begin_call();
    outbox.retire();
    assert!(sender.try_send(message(3)).is_err());
    assert_eq!(ids(&mut call, 3), [1, 2]);
    assert_eq!(call.next().now_or_never(), None);
    outbox.leave_call();
    assert_eq!(call.next().now_or_never(), Some(None));
}

#[tokio::test]
async fn a_message_that_is_given_once_more_does_not_make_later_ones_look_untaken() {
    let (sender, queue) = mpsc::channel(16);
    let outbox = Outbox::new(queue);
    (1..=5).for_each(|id| sender.try_send(message(id)).unwrap());
    let mut call = outbox.begin_call();
    assert_eq!(ids(&mut call, 4), [1, 2, 3, 4]);
    outbox.give_again(|left_queue, _| {
        assert_eq!(left_queue, 4);
        vec![message(2)]
    });
    assert_eq!(ids(&mut call, 2), [2, 5]);
    assert_eq!([1, 4, 5, 6].map(|count| outbox.last_taken(count)), [1, 4, 4, 5]);
    let not_taken = [4, 5, 6, u64::MAX].map(|count| Vec::from_iter(outbox.not_taken_again(count)));
    assert_eq!(not_taken, [vec![2], vec![], vec![], vec![]], "the second copy of message 2 is the fifth message");
}

#[tokio::test]
async fn no_broker_has_a_message_that_was_put_back_and_is_not_sent_after_its_time() {
    let (sender, queue) = mpsc::channel(16);
    let outbox = Outbox::new(queue);
    (1..=3).for_each(|id| sender.try_send(message(id)).unwrap());
    assert_eq!(ids(&mut outbox.begin_call(), 3), [1, 2, 3]);
    outbox.end_call();
    outbox.put_back([2, 3].map(message).into());
    assert_eq!([1, 2].map(|id| outbox.expire(id)), [true, false]);
    assert_eq!(ids(&mut outbox.begin_call(), 3), [3]);
    assert!(outbox.expire(3));
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_time_is_over_is_not_given_to_a_call_any_more() {
    let (sender, queue) = mpsc::channel(16);
    let outbox = Outbox::new(queue);
    (1..=2).for_each(|id| sender.try_send(message(id)).unwrap());
    let late = message(1);
    tokio::time::advance(TIME).await;
    (3..=4).for_each(|id| sender.try_send(message(id)).unwrap());
    assert!(!outbox.is_empty());
    outbox.put_back(vec![late]);
    let mut call = outbox.begin_call();
    assert_eq!(ids(&mut call, 2), [3, 4]);
    assert_eq!((outbox.last_taken(1), outbox.last_taken(2)), (3, 4));
    assert_eq!([1, 2, 3].map(|id| outbox.expire(id)), [false, false, true]);
    assert!(outbox.is_empty());
    sender.try_send(message(5)).unwrap();
    tokio::time::advance(TIME).await;
    assert!(outbox.is_empty(), "nothing is left that could be sent");
}

#[tokio::test]
async fn a_held_route_keeps_only_its_own_stamped_messages_from_the_call() {
    let (sender, queue) = mpsc::channel(16);
    let (outbox, route) = (Outbox::new(queue), Route::default());
    route.set_held(true);
    sender.try_send(Numbered { route: Some(route), ..message(1) }).unwrap();
    sender.try_send(message(2)).unwrap();
    assert_eq!(ids(&mut outbox.begin_call(), 2), [2]);
    outbox.until_held().await;
    assert!(!outbox.expire(1), "no broker has it");
    assert_eq!(outbox.take_held(), [1]);
}
