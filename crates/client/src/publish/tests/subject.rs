//! Tests publishing to a subject instead of a stream.

use liftbridge_types::Offset;

use super::*;

#[tokio::test]
async fn a_subject_gets_key_value_and_headers_and_the_first_ack_comes_back() {
    let broker = MockBroker::start().await;
    broker.script().subject_ack = Some(wire::Ack { stream: "foo".to_owned(), offset: 3, ..wire::Ack::default() });
    let message = Outgoing::new("v").key("k").header("h", "x");
    let ack = broker.client().await.publish_to_subject("foo.bar", message).await.unwrap().unwrap();
    assert_eq!((ack.stream.as_str(), ack.offset), ("foo", Offset::new(3)));
    let script = broker.script();
    let sent = &script.published_to_subject[0];
    assert_eq!((sent.subject.as_str(), sent.key.as_ref(), sent.value.as_ref()), ("foo.bar", &b"k"[..], &b"v"[..]));
    assert_eq!((sent.ack_policy(), sent.correlation_id.as_str()), (wire::AckPolicy::Leader, ""));
    assert_eq!(sent.headers["h"].as_ref(), b"x");
}

#[tokio::test]
async fn a_subject_without_listeners_is_an_ack_timeout() {
    let broker = MockBroker::start().await;
    let client = broker.client().await;
    broker.script().refusals.push_back(Status::deadline_exceeded("no ack"));
    let error = client.publish_to_subject("foo", Outgoing::new("")).await.unwrap_err();
    assert!(matches!(error, PublishError::AckTimeout { .. }), "{error}");
}

#[tokio::test]
async fn a_message_for_a_subject_goes_to_no_other_broker_when_one_got_it_and_fell_silent() {
    let broker = MockBroker::start().await;
    let brokers = [broker.start_another().await, broker];
    let client = brokers[1].client().await;
    client.fetch_metadata(&["foo"]).await.unwrap();
    brokers.iter().for_each(|broker| broker.script().is_frozen = true);
    let published = || brokers.iter().map(|broker| broker.script().published_to_subject.len()).sum::<usize>();
    let outcome = tokio::spawn(async move { client.publish_to_subject("foo", Outgoing::new("")).await });
    while published() == 0 {
        tokio::task::yield_now().await;
    }
    // From here on, time jumps ahead whenever all tasks wait.
    tokio::time::pause();
    let error = outcome.await.unwrap().unwrap_err();
    assert!(matches!(error, PublishError::OutcomeUnknown { .. }), "{error}");
    assert_eq!(published(), 1);
}

#[tokio::test]
async fn an_ack_from_a_subject_may_be_a_refusal() {
    let broker = MockBroker::start().await;
    let mut ack = wire::Ack::default();
    ack.set_ack_error(wire::ack::Error::TooLarge);
    broker.script().subject_ack = Some(ack);
    let error = broker.client().await.publish_to_subject("foo", Outgoing::new("")).await.unwrap_err();
    assert!(matches!(error, PublishError::BadRequest { .. }), "{error}");
}
