//! The paths of InfluxDB's senders. These senders act on exact statuses and texts.

use serde_json::json;

use super::client::{get, post};
use super::{Site, assert_has, assert_says, text};

const PATHS: [&str; 3] =
    ["/api/v2/write?org=any&bucket=weather/autogen", "/write?db=weather&u=me&p=unused", "/api/v3/write_lp?db=weather"];

#[tokio::test]
async fn good_lines_are_stored_beside_bad_ones() {
    const BODY: &str = "m v=1\nm v=\nm v=3\n";
    let site = Site::start(1).await;
    post(&site.server, &format!("{}&accept_partial=false", PATHS[2]), BODY).send().await.json(400);
    assert_eq!(site.stored(0).await, []);
    for path in PATHS {
        let answer = post(&site.server, path, BODY).send().await;
        let refusal = answer.refusal(400, "invalid");
        let error = text(&refusal["error"]);
        assert!(error.starts_with("partial write: line 2") && error.ends_with("dropped=1"), "{error}");
        assert_eq!((&refusal["line"], answer.header("x-influxdb-error")), (&json!(2), Some(error)));
    }
    let good = [1, 3, 1, 3, 1, 3].map(|v| format!(r#"{{"measurement":"m","tags":{{}},"fields":{{"v":{v}}}}}"#));
    assert_eq!(site.stored_values().await, good);
}

#[tokio::test]
async fn success_is_exactly_204_and_each_path_has_its_precision() {
    let site = Site::start(1).await;
    for path in [PATHS[0], &format!("{}&precision=ms", PATHS[1]), PATHS[2]] {
        let request = post(&site.server, path, "m v=1 1465839830").header("authorization", "Token ");
        request.send().await.assert_status(204);
    }
    let stored = site.stored(0).await;
    let times: Vec<_> = stored.iter().map(|message| &message.headers["X-Liftbridge-Timestamp"][..]).collect();
    assert_eq!(times, ["1465839830", "1465839830000000", "1465839830000000000"].map(str::as_bytes));
    assert!(get(&site.server, "/ping").send().await.assert_status(204).header("x-influxdb-version").is_some());
}

#[tokio::test]
async fn a_sender_creates_the_stream_that_was_not_found() {
    let site = Site::start(1).await;
    let write = || post(&site.server, "/write?db=telegraf", "m v=1").send();
    assert_has(&write().await.refusal(404, "not found"), json!({"error": "database not found: \"telegraf\""}));
    let form = post(&site.server, "/query", "q=CREATE+DATABASE+%22telegraf%22");
    let form = form.header("content-type", "application/x-www-form-urlencoded");
    for request in [form, get(&site.server, "/query?q=create+database+telegraf")] {
        assert_eq!(request.send().await.json(200), json!({"results": [{"statement_id": 0}]}));
    }
    write().await.assert_status(204);
    assert_says(&get(&site.server, "/query?q=DROP+DATABASE+telegraf").send().await.json(400), "not a database");
}
