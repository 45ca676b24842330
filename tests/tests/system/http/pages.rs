//! Reading as JSON and NDJSON.

use serde_json::{Value, json};

use super::client::post;
use super::description::check_named;
use super::{Site, assert_has, assert_says, list, numbers, text};

async fn page(site: &Site, query: &str) -> Value {
    site.read(query).send().await.json(200)
}

async fn numbers_of(site: &Site, query: &str) -> Vec<u64> {
    numbers(list(&page(site, query).await["messages"]))
}

async fn export(site: &Site, query: &str) -> Vec<Value> {
    let answer = site.read(query).header("accept", "application/x-ndjson").send().await;
    answer.assert_status(200).body.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
async fn next_goes_through_all_partitions_without_gap_or_repetition() {
    let site = Site::start(3).await;
    let (mut next, mut read) = ("earliest".to_owned(), Vec::new());
    // Partition 2 is empty in the first round.
    for round in [[(0, 0..40), (1, 100..103)], [(1, 103..120), (2, 200..230)]] {
        for (partition, numbers) in round {
            site.fill(partition, numbers).await;
        }
        loop {
            let page = page(&site, &format!("limit=7&from={next}")).await;
            let messages = list(&page["messages"]);
            assert!(messages.len() <= 7 && page.get("gaps").is_none(), "{page}");
            if messages.is_empty() {
                assert_eq!(page["next"], next);
                break;
            }
            read.extend(numbers(messages));
            next = text(&page["next"]).to_owned();
        }
    }
    // The sort is stable, so it keeps the order within each partition.
    read.sort_by_key(|number| number / 100);
    assert_eq!(read, (0..40).chain(100..120).chain(200..230).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_read_begins_where_from_says() {
    let site = Site::start(2).await;
    assert_eq!(page(&site, "from=latest").await["messages"], json!([]));
    for number in 0..3 {
        site.fill(0, number..number + 1).await;
    }
    let time = text(&page(&site, "").await["messages"][1]["timestamp"]).to_owned();
    let cases: [(&str, &[u64]); 6] =
        [("earliest", &[0, 1, 2]), ("latest", &[2]), ("new", &[]), ("1", &[1, 2]), ("3", &[]), (&time, &[1, 2])];
    for (from, expected) in cases {
        assert_eq!(numbers_of(&site, &format!("partition=0&from={from}")).await, expected, "{from}");
    }
    assert_eq!(site.read("partition=0&from=4").send().await.refusal(416, "beyond_end")["end"], 3);
    assert_says(&site.read("from=1").send().await.refusal(400, "bad_parameter"), "partition");
    site.streams("pause weather").await;
    assert_eq!(numbers_of(&site, "").await, [0, 1, 2]);
}

#[tokio::test]
async fn a_waiting_read_ends_with_the_first_message_or_with_its_time() {
    let site = Site::start(2).await;
    let empty = page(&site, "from=new&wait=1").await;
    assert_eq!(empty["messages"], json!([]));
    let query = format!("wait=60&from={}", text(&empty["next"]));
    assert_eq!(tokio::join!(numbers_of(&site, &query), site.fill(1, 5..6)).0, [5]);
}

#[tokio::test]
async fn a_page_is_bounded_and_an_export_is_not() {
    let site = Site::start(1).await;
    site.fill(0, 0..2500).await;
    assert_eq!(numbers_of(&site, "").await, (0..100).collect::<Vec<_>>());
    assert_eq!(numbers(&export(&site, "").await), (0..2500).collect::<Vec<_>>());
    assert_eq!(numbers(&export(&site, "limit=1001").await), (0..1001).collect::<Vec<_>>());
    for _ in 0..2 {
        site.publish("/raw", "x".repeat(1024 * 1024 - 100)).send().await.json(200);
    }
    assert_eq!(list(&page(&site, "partition=0&from=2500").await["messages"]).len(), 1);
}

#[tokio::test]
async fn removed_messages_and_a_new_stream_are_reported_as_gaps() {
    let site = Site::start(1).await;
    site.fill(0, 0..10).await;
    let from = format!("from={}", text(&page(&site, "limit=2").await["next"]));
    site.streams("truncate weather --partition 0 --before 7 --yes").await;
    let gap = json!({"partition": 0, "from": 2, "to": 7, "reason": "retention"});
    let after = page(&site, &from).await;
    assert_eq!((&after["gaps"], numbers(list(&after["messages"]))), (&json!([gap]), vec![7, 8, 9]));
    assert_eq!(export(&site, &from).await[0], json!({"gap": gap}));
    assert_eq!(page(&site, "from=earliest").await.get("gaps"), None);

    site.recreate().await;
    site.fill(0, 20..24).await;
    let after = page(&site, &from).await;
    assert_eq!(after["gaps"], json!([{"partition": 0, "from": 0, "to": 0, "reason": "new stream"}]));
    assert_eq!(numbers(list(&after["messages"])), [20, 21, 22, 23]);
    assert_eq!(page(&site, &format!("from={}", text(&after["next"]))).await.get("gaps"), None);
}

#[tokio::test]
async fn messages_that_were_read_are_published_again_without_a_loss() {
    let site = Site::start(1).await;
    let bytes = json!({"key_base64": "/w==", "value_base64": "/9g=", "headers_base64": {"h": "/g=="}});
    let body = format!("{bytes} {{\"key\":\"k\",\"json\":{{\"big\":\n18446744073709551616.10}}}}");
    site.publish("/json?as=messages", body).send().await.json(200);
    let exported = export(&site, "").await;
    exported.iter().for_each(|message| check_named("Message", message));
    assert_has(&exported[0], bytes);
    let copy: String = exported.iter().map(Value::to_string).collect();
    post(&site.server, "/v1/streams/weather/publish/json?as=messages", copy).send().await.json(200);
    let stored = site.stored(0).await.into_iter().map(|message| (message.key, message.value, message.headers));
    let stored: Vec<_> = stored.collect();
    assert_eq!(stored[..2], stored[2..]);

    // A line feed within a value must not end the line, and the digits of a number must stay.
    let answer = site.read("values=json&partition=0&from=3").header("accept", "application/x-ndjson").send().await;
    assert!(
        answer.json(200)["json"]["big"].is_number() && answer.body.contains("18446744073709551616.10"),
        "{answer:?}"
    );
}
