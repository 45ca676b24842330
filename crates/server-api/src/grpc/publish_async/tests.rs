use std::time::Duration;

use futures_util::stream;
use liftbridge_broker::PublishError;
use liftbridge_diagnostics::MetricsPage;
use liftbridge_proto::api::api_client::ApiClient;
use liftbridge_proto::api::{AckPolicy, PublishRequest};
use liftbridge_proto::{MAY_BE_STORED, MESSAGES_TAKEN};
use tonic::Code;
use tonic::transport::Channel;

use crate::grpc::status;
use crate::server::testing::{Fixture, TIMEOUT};

fn message(ack_policy: AckPolicy) -> PublishRequest {
    PublishRequest { stream: "foo".into(), ack_policy: ack_policy.into(), ..PublishRequest::default() }
}

/// Publishes more messages than the window allows, without acks.
async fn flood_without_answers() {
    const MESSAGES: usize = 50_000;
    let mut fixture = Fixture::with_stream("foo").await;
    for _ in 0..5 {
        let messages = stream::iter((0..MESSAGES).map(|_| message(AckPolicy::None)));
        let mut answers = fixture.client.publish_async(messages).await.unwrap().into_inner();
        let end = tokio::time::timeout(TIMEOUT, answers.message()).await.expect("the call goes on by itself");
        assert_eq!(end.unwrap(), None);
    }
    fixture.stop().await;
}

#[tokio::test]
async fn a_window_of_messages_without_answers_is_followed_by_the_next() {
    flood_without_answers().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_of_messages_without_answers_is_followed_by_the_next_on_several_threads() {
    flood_without_answers().await;
}

#[tokio::test]
async fn clients_that_do_not_read_their_answers_keep_no_other_client_from_publishing() {
    let mut fixture = Fixture::with_admission("foo", 1024 * 1024).await;
    let narrow = Channel::from_shared(format!("http://{}", fixture.server.grpc_address())).unwrap();
    let channel = narrow.initial_stream_window_size(1000).connect().await.unwrap();
    let mut unread = Vec::new();
    for _ in 0..16 {
        let messages = stream::iter((0..8000).map(|_| message(AckPolicy::Leader)));
        unread.push(ApiClient::new(channel.clone()).publish_async(messages).await.unwrap());
    }
    for _ in 0..20 {
        let published = tokio::time::timeout(Duration::from_secs(10), fixture.publish("foo", "x")).await;
        published.expect("room that was given back is used by the next publisher").unwrap();
    }
    drop((unread, channel));
    fixture.stop().await;
}

#[tokio::test]
async fn a_correlation_id_over_the_limit_is_refused() {
    let mut fixture = Fixture::with_stream("foo").await;
    let long = PublishRequest { correlation_id: "x".repeat(1025), ..message(AckPolicy::All) };
    let longest = PublishRequest { correlation_id: "x".repeat(1024), ..message(AckPolicy::All) };
    let mut answers = fixture.client.publish_async(stream::iter([long, longest])).await.unwrap().into_inner();
    let refused = answers.message().await.unwrap().unwrap();
    let error = refused.async_error.unwrap();
    assert_eq!(error.message, "Correlation id is 1025 bytes long, the limit is 1024");
    let acked = answers.message().await.unwrap().unwrap();
    assert_eq!((acked.async_error, acked.correlation_id.len()), (None, 1024));
    fixture.stop().await;
}

#[tokio::test]
async fn messages_before_one_that_is_too_large_to_be_received_are_answered() {
    let mut fixture = Fixture::with_stream("foo").await;
    let large = PublishRequest { value: vec![0; 5 << 20].into(), ..message(AckPolicy::All) };
    let messages = stream::iter([message(AckPolicy::All), message(AckPolicy::All), large, message(AckPolicy::All)]);
    let mut answers = fixture.client.publish_async(messages).await.unwrap().into_inner();
    for offset in 0..2 {
        assert_eq!(answers.message().await.unwrap().unwrap().ack.unwrap().offset, offset);
    }
    let end = answers.message().await.unwrap_err();
    assert_eq!(end.code(), Code::InvalidArgument, "{end}");
    assert_eq!(end.metadata().get(MESSAGES_TAKEN).unwrap(), "2");
    drop(answers);
    fixture.stop().await;
}

/// The broker writes this text without the constant that clients look for. This test makes sure that they match.
#[test]
fn the_text_of_a_refusal_ends_with_what_clients_look_for_if_the_message_may_be_stored() {
    let offline = || PublishError::Offline { reason: "disk gone".to_owned() };
    for (error, may_be_stored) in [
        (PublishError::LeadershipMoved, true),
        (PublishError::LeaderLost, true),
        (PublishError::Closed, true),
        (PublishError::WentOffline { reason: "disk gone".to_owned() }, true),
        (PublishError::Stopped, true),
        (PublishError::OthersReached { refusal: Box::new(offline()) }, true),
        (offline(), false),
        (PublishError::NotLeader, false),
        (PublishError::ShuttingDown, false),
    ] {
        assert_eq!(error.may_be_stored(), may_be_stored, "{error}");
        let texts = [status::publish(&error).message().to_owned(), status::publish_async(&error).message];
        assert_eq!(texts.map(|text| text.ends_with(MAY_BE_STORED)), [may_be_stored; 2], "{error}");
    }
}

#[tokio::test]
async fn every_message_is_timed_by_what_became_of_it() {
    let (recorder, page) = MetricsPage::with_recorder();
    let counting = metrics::set_default_local_recorder(&recorder);
    let mut fixture = Fixture::with_stream("foo").await;
    let elsewhere = PublishRequest { stream: "bar".into(), ..message(AckPolicy::All) };
    let meaningless = PublishRequest { ack_policy: 9, ..message(AckPolicy::All) };
    let stored = [AckPolicy::All, AckPolicy::Leader, AckPolicy::None].into_iter().map(message);
    let messages: Vec<PublishRequest> = stored.cycle().take(300).chain([elsewhere, meaningless]).collect();
    let mut answers = fixture.client.publish_async(stream::iter(messages)).await.unwrap().into_inner();
    while answers.message().await.unwrap().is_some() {}
    let page = page.render();
    for line in [
        "liftbridge_request_latency_seconds_bucket{rpc=\"PublishAsync\",code=\"ok\",le=\"+Inf\"} 300",
        "liftbridge_request_latency_ms_count{rpc=\"PublishAsync\",code=\"ok\"} 300",
        "liftbridge_request_latency_ms_count{rpc=\"PublishAsync\",code=\"not_found\"} 1",
        "liftbridge_request_latency_ms_count{rpc=\"PublishAsync\",code=\"invalid_argument\"} 1",
        "# TYPE liftbridge_log_sync_seconds histogram",
        "# TYPE liftbridge_append_batch_messages histogram",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} in\n{page}");
    }
    assert!(page.contains("liftbridge_append_batch_messages_bucket{le=\"64\"}"), "{page}");
    fixture.stop().await;
    drop(counting);
}
