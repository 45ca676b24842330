//! Rates delay and counts refuse. The times are lower bounds, so a busy machine does not fail these tests.

use std::time::Duration;

use liftbridge_client::{NewStream, Outgoing, SettingOverrides, StreamCompression};
use liftbridge_proto::THROTTLED_MS;
use liftbridge_proto::v1::batches_client::BatchesClient;
use liftbridge_tests::server::next_check;
use tokio::time::Instant;

use super::*;

const RATE: u64 = 100_000;

fn ada() -> Holder {
    Holder::User("ada".into())
}

async fn with_ada() -> (Server, Client, Client, TempDir) {
    let (server, root, data) =
        guarded(enforcing().with_config("quotas.burst: 100ms").with_config("http.metrics.open: true")).await;
    root.add(&["allow everybody read,write stream:orders"]).await;
    let ada = Client::of(&server, "ada").await;
    (server, root, ada, data)
}

/// Waits until a second message waits behind the first, which alone takes 50,000 s.
async fn until_delayed(root: &Client, client: Holder) {
    let explain = v1::ExplainQuotaRequest { client: Some(client.to_wire()) };
    let delayed = async {
        while root.access().explain_quota(explain.clone()).await.unwrap().into_inner().quotas[0].delay_ms < 50_500_000 {
            next_check().await;
        }
    };
    within("the second message", delayed).await;
}

fn of_size(bytes: usize) -> wire::PublishRequest {
    requests::publish("orders", 0, &"x".repeat(bytes))
}

#[tokio::test]
async fn pipelined_messages_and_subscriptions_keep_to_their_rates_without_an_error() {
    let (server, root, client, _data) = with_ada().await;
    root.limit(ada(), Limit::Produce, RATE).await;
    root.limit(Holder::Default, Limit::Fetch, RATE).await;
    let began = Instant::now();
    let mut answers =
        client.api().publish_async(tokio_stream::iter(vec![of_size(1000); 111])).await.unwrap().into_inner();
    for _ in 0..111 {
        assert_eq!(within("an ack", answers.message()).await.unwrap().unwrap().async_error, None);
    }
    let published = Instant::now();
    let mut messages = client.subscribe("orders").await.unwrap();
    for _ in 0..111 {
        within("a message", messages.message()).await.unwrap().unwrap();
    }
    assert!((published - began).min(published.elapsed()) >= Duration::from_millis(990));
    let (_, page) = server.http_get("/metrics").await;
    for limit in ["produce", "fetch"] {
        assert!(page.contains(&format!("liftbridge_quota_delayed_total{{limit=\"{limit}\",user=\"ada\"}}")), "{page}");
    }
}

#[tokio::test]
async fn a_large_message_passes_and_a_new_quota_ends_the_delay_of_the_next() {
    let (server, root, client, _data) = with_ada().await;
    root.limit(ada(), Limit::Produce, 10).await;
    assert!(client.api().publish(of_size(500_000)).await.unwrap().metadata().get(THROTTLED_MS).is_none());
    let mut api = client.api();
    let delayed = tokio::spawn(async move { api.publish(of_size(10_000)).await });
    until_delayed(&root, ada()).await;
    assert_eq!(Client::of(&server, "bob").await.publish("orders").await, Code::Ok);
    root.limit(ada(), Limit::Produce, 100 * RATE).await;
    assert!(within("the delayed ack", delayed).await.unwrap().unwrap().metadata().get(THROTTLED_MS).is_some());
}

#[tokio::test]
async fn a_delayed_message_is_denied_after_a_revocation_and_a_client_id_shares_no_debt() {
    let (server, root, client, _data) = with_ada().await;
    root.limit(Holder::Client("app".into()), Limit::Produce, 10).await;
    let of_app = |bytes| {
        let mut request = Request::new(of_size(bytes));
        request.metadata_mut().insert("client-id", "app".parse().unwrap());
        request
    };
    client.api().publish(of_app(500_000)).await.unwrap();
    let bob = Client::of(&server, "bob").await;
    assert!(within("an ack", bob.api().publish(of_app(1))).await.unwrap().metadata().get(THROTTLED_MS).is_none());
    let mut hurried = of_app(1);
    hurried.set_timeout(Duration::from_secs(60));
    assert_eq!(code(client.api().publish(hurried).await), Code::Unavailable);
    let delayed = tokio::spawn(async move { client.api().publish(of_app(10_000)).await });
    until_delayed(&root, Holder::UserClient("ada".into(), "app".into())).await;
    root.add(&["deny ada all stream:orders"]).await;
    root.limit(Holder::Client("app".into()), Limit::Produce, 100 * RATE).await;
    assert_eq!(code(within("the answer", delayed).await.unwrap()), Code::PermissionDenied);
}

#[tokio::test]
async fn calls_over_their_rate_are_told_when_to_come_again_and_commits_are_not_counted() {
    let (_server, root, client, _data) = with_ada().await;
    root.limit(ada(), Limit::Requests, 1).await;
    let calls = (0..30).map(async |_| client.api().fetch_metadata(wire::FetchMetadataRequest::default()).await.err());
    let refusals: Vec<Status> = futures_util::future::join_all(calls).await.into_iter().flatten().collect();
    let is_told = |refusal: &Status| {
        refusal.code() == Code::Unavailable && refusal.metadata().contains_key("grpc-retry-pushback-ms")
    };
    assert!((1..30).contains(&refusals.len()) && refusals.iter().all(is_told), "{refusals:?}");
    let cursor =
        wire::SetCursorRequest { stream: "orders".into(), cursor_id: "__group:g".into(), ..Default::default() };
    let calls = (0..30).map(async |_| client.api().set_cursor(cursor.clone()).await.err());
    assert!(!futures_util::future::join_all(calls).await.iter().flatten().any(is_told));
}

#[tokio::test]
async fn counts_refuse_with_their_limit_until_a_place_is_free() {
    let (server, root, client, _data) = with_ada().await;
    root.limit(ada(), Limit::Subscriptions, 1).await;
    root.limit(ada(), Limit::Connections, 1).await;
    let first = client.subscribe("orders").await.unwrap();
    let second = Client::of(&server, "ada").await;
    for (client, text) in [(&client, "the quota of 1 subscriptions"), (&second, "the quota of 1 connections")] {
        let refusal = client.subscribe("orders").await.unwrap_err();
        assert!(refusal.code() == Code::Unavailable && refusal.message().starts_with(text), "{refusal}");
    }
    drop((first, client));
    let freed = async {
        while second.subscribe("orders").await.is_err() {
            next_check().await;
        }
    };
    within("a free place", freed).await;
    root.limit(Holder::Network("127.0.0.0/8".parse().unwrap()), Limit::Connections, 1).await;
    let bob = Client::of(&server, "bob").await;
    // Connections from before the quota count from their next call on.
    assert_eq!(
        [bob.publish("orders").await, Client::of(&server, "bob").await.publish("orders").await],
        [Code::Ok, Code::Unavailable]
    );
}

#[tokio::test]
async fn compressed_batches_count_in_full_when_they_are_read_and_when_they_are_refused() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow anonymous all stream:packed", "allow anonymous AttachSubject subject:packed"]).await;
    let client = liftbridge_client::Client::builder([server.grpc.to_string()]).connect().await.unwrap();
    let settings = SettingOverrides {
        compression: Some(StreamCompression::Always("zstd".parse().unwrap())),
        ..SettingOverrides::default()
    };
    client.create_stream(NewStream::new("packed").settings(settings)).await.unwrap();
    client.publish_acked("packed", Outgoing::new("x".repeat(500_000))).await.unwrap();
    root.limit(Holder::Default, Limit::Produce, 1000).await;
    root.limit(Holder::Default, Limit::Fetch, 1000).await;
    let mut batches = BatchesClient::connect(format!("http://{}", server.grpc)).await.unwrap();
    let mut answers = batches.read(requests::subscribe("packed", 0)).await.unwrap().into_inner();
    answers.message().await.unwrap();
    let mut batch = within("a batch", answers.message()).await.unwrap().unwrap().batches[0].to_vec();
    assert!(batch.len() < 1000);
    *batch.last_mut().unwrap() ^= 1;
    let request = v1::AppendRequest { stream: "packed".into(), batch: batch.into(), ..Default::default() };
    let mut answers = batches.append(tokio_stream::iter([request])).await.unwrap().into_inner();
    assert_eq!(code(answers.message().await), Code::InvalidArgument);
    let explain = v1::ExplainQuotaRequest { client: Some(Holder::Network("127.0.0.1".parse().unwrap()).to_wire()) };
    let quotas = root.access().explain_quota(explain).await.unwrap().into_inner().quotas;
    assert!(quotas.len() == 2 && quotas.iter().all(|quota| quota.delay_ms > 400_000), "{quotas:?}");
}
