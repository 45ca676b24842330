//! A web page reaches the API only if its origin is listed.

use axum::body::Body;
use hyper::Method;
use liftbridge_tests::server::Options;

use super::client::{get, post, request};
use super::readers::Socket;
use super::{MESSAGES, PUBLISH, Site};

const LISTED: &str = "https://app.example";

async fn with_listed_origin() -> Site {
    Site::start_with(1, &Options::default().with_config(format!("http.origins: [\"{LISTED}\"]"))).await
}

#[tokio::test]
async fn a_page_of_another_origin_can_neither_publish_nor_read() {
    let site = with_listed_origin().await;
    let server = &site.server;
    let own = format!("http://{}", server.http);
    let origins = ["https://other.example", "http://app.example", "https://app.example.other.example", "null", &own];
    let signs = origins.map(|origin| ("origin", origin)).into_iter();
    for (name, value) in signs.chain([("sec-fetch-site", "cross-site"), ("host", "other.example:9293")]) {
        let requests = [
            site.publish("/raw", "x"),
            site.read(""),
            post(server, "/write?db=weather", "m v=1"),
            post(server, "/api/v2/write?bucket=weather", "m v=1"),
            get(server, "/query?q=CREATE+DATABASE+x"),
        ];
        for request in requests {
            let answer = request.header(name, value).send().await;
            assert_eq!(answer.assert_status(403).header("access-control-allow-origin"), None, "{name}: {value}");
        }
        site.publish("/raw", "x").header(name, value).in_http2().send().await.refusal(403, "forbidden");
        assert_eq!(Socket::upgrade(server, MESSAGES, &[(name, value)]).await.err(), Some(403));
        for path in ["/health", "/ready", "/metrics"] {
            get(server, path).header(name, value).send().await.assert_status(200);
        }
    }
    assert_eq!(site.stored(0).await, []);
}

#[tokio::test]
async fn no_origin_is_listed_by_default_and_programs_name_an_address_or_localhost() {
    let site = Site::start(1).await;
    site.read("").header("origin", "http://localhost:3000").send().await.refusal(403, "forbidden");
    site.read("").header("host", "localhost.other.example").send().await.refusal(403, "forbidden");
    for host in ["localhost", "LOCALHOST:9293", "127.0.0.1", "[::1]:9293"] {
        site.read("").header("host", host).send().await.json(200);
    }
}

#[tokio::test]
async fn a_listed_origin_can_read_answers_and_refusals() {
    let site = with_listed_origin().await;
    let preflight = request(&site.server, Method::OPTIONS, PUBLISH, Body::empty())
        .header("origin", LISTED)
        .header("access-control-request-method", "POST")
        .header("access-control-request-headers", "content-type,x-liftbridge-key-field");
    let allowed = preflight.send().await;
    assert_eq!(allowed.assert_status(204).header("access-control-allow-origin"), Some(LISTED));
    for (name, part) in [("methods", "POST"), ("headers", "content-type"), ("headers", "x-liftbridge-key-field")] {
        assert!(allowed.header(&format!("access-control-allow-{name}")).unwrap().contains(part), "{allowed:?}");
    }
    let behind_a_proxy = site.read("").header("host", "app.example");
    for (request, status) in
        [(site.publish("/raw", "x"), 200), (site.publish("/json", "{"), 400), (behind_a_proxy, 200)]
    {
        let answer = request.header("origin", LISTED).header("sec-fetch-site", "cross-site").send().await;
        assert_eq!(answer.assert_status(status).header("access-control-allow-origin"), Some(LISTED));
        assert!(answer.header("vary").unwrap().to_lowercase().contains("origin"), "{answer:?}");
        assert_eq!(answer.header("access-control-expose-headers"), Some("retry-after, idempotency-replayed"));
    }
    assert!(Socket::upgrade(&site.server, MESSAGES, &[("origin", LISTED)]).await.is_ok());
}
