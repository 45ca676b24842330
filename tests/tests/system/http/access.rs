//! Logins, rights and quotas of HTTP requests.

use liftbridge_auth::{Holder, Limit};
use liftbridge_tests::server::within;

use super::client::{get, post};
use crate::access::{basic, enforcing, guarded, password};

#[tokio::test]
async fn each_route_needs_its_right() {
    let (server, root, _data) = guarded(enforcing()).await;
    let (ada, publish) = (basic("ada", &password("ada")), "Publish stream:orders");
    let formats = ["", "/csv", "/lineprotocol", "/msgpack", "/msgpack-columnar", "/json", "/raw"];
    let paths = formats.map(|format| format!("/v1/streams/orders/publish{format}"));
    let writes = ["/write?db=orders", "/api/v2/write?bucket=orders", "/api/v3/write_lp?db=orders"];
    let posts = paths.iter().map(String::as_str).chain(writes).map(|path| (true, path, publish));
    root.add(&["allow ada AttachSubject subject:new"]).await;
    for (is_post, path, right) in posts.chain([
        (false, "/v1/streams/orders/messages", "Subscribe stream:orders"),
        (false, "/query?q=CREATE+DATABASE+new", "CreateStream stream:new"),
        (false, "/metrics", "ViewMetrics cluster"),
    ]) {
        let request = || {
            if is_post { post(&server, path, "m f=1").header("content-type", "text/plain") } else { get(&server, path) }
        };
        let anonymous = request().send().await;
        assert_eq!(
            anonymous.assert_status(401).header("www-authenticate"),
            Some(r#"Basic realm="liftbridge", Bearer"#)
        );
        request().header("authorization", &ada).send().await.assert_status(403);
        let rule = format!("allow ada {right}");
        root.add(&[&rule]).await;
        let status = request().header("authorization", &ada).send().await.status;
        assert!([200, 204, 400].contains(&status), "{path}: {status}");
        root.revoke(&[&rule]).await;
    }
    for (path, status) in [("/health", 200), ("/ready", 200), ("/ping", 204), ("/openapi.json", 200)] {
        get(&server, path).send().await.assert_status(status);
    }
}

#[tokio::test]
async fn senders_and_browsers_log_in_their_own_ways_and_a_revocation_ends_an_event_stream() {
    let (server, root, _data) = guarded(enforcing()).await;
    let (rule, secret) = ("allow ada read,write stream:orders", password("ada"));
    root.add(&[rule]).await;
    let given =
        post(&server, "/v1/auth/token", "").header("authorization", &basic("ada", &secret)).send().await.json(200);
    let token = given["token"].as_str().unwrap();
    post(&server, "/v1/auth/token", "")
        .header("authorization", &format!("Bearer {token}"))
        .send()
        .await
        .assert_status(401);
    post(&server, &format!("/write?db=orders&u=ada&p={secret}"), "m f=1").send().await.assert_status(204);
    for (name, value) in [
        ("authorization", format!("Token ada:{secret}")),
        ("authorization", format!("Token {token}")),
        ("x-api-key", token.to_owned()),
    ] {
        post(&server, "/api/v2/write?bucket=orders", "m f=1").header(name, &value).send().await.assert_status(204);
    }
    let events = get(&server, &format!("/v1/streams/orders/messages?access_token={token}"))
        .header("accept", "text/event-stream")
        .open()
        .await;
    assert_eq!(events.status(), 200);
    root.revoke(&[rule]).await;
    within("the end of the events", axum::body::to_bytes(events.into_body(), 4096)).await.unwrap();
}

#[tokio::test]
async fn a_whole_body_passes_and_the_next_request_is_told_to_wait() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow anonymous read,write stream:orders"]).await;
    root.limit(Holder::Default, Limit::Produce, 100).await;
    root.limit(Holder::Default, Limit::Fetch, 100).await;
    let publish = || post(&server, "/v1/streams/orders/publish/raw", "x".repeat(100_000)).send();
    let read = || get(&server, "/v1/streams/orders/messages?limit=1").send();
    assert_eq!([publish().await.status, read().await.status], [200, 200]);
    for refused in [publish().await, read().await] {
        assert!(refused.refusal(503, "unavailable")["error"].as_str().unwrap().starts_with("the quota"));
        assert_eq!(refused.header("retry-after"), Some("1"));
    }
}

#[tokio::test]
async fn bodies_count_as_their_rows_and_pass_one_by_one_when_they_begin_together() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow anonymous read,write stream:orders"]).await;
    let publish = async |path: &str, rows: usize| {
        let (name, path) = ("n".repeat(500_000), format!("/v1/streams/orders/publish/csv{path}"));
        post(&server, &path, format!("{name}\n{}", "1\n".repeat(rows))).send().await
    };
    let refusal = publish("", 600).await.refusal(413, "too_large");
    assert!(refusal["error"].as_str().unwrap().starts_with("the body expands to more than 256 MiB"), "{refusal}");
    // The text of one body is within the burst, and its rows are not.
    root.limit(Holder::Default, Limit::Produce, 1_000_000).await;
    let answers =
        futures_util::future::join_all(["", "", "?bad_rows=skip", "?bad_rows=skip"].map(|it| publish(it, 30)));
    let mut statuses = Vec::from_iter(answers.await.iter().map(|answer| answer.status));
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 503, 503, 503]);
}
