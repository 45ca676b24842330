//! Reading a partition that has transactions.

use serde_json::json;

use super::readers::{Events, Socket};
use super::*;
use crate::exactly_once::transactions::Writer;

/// The values of a page, and its `next`.
async fn page(site: &Site, query: &str) -> (Vec<u64>, String) {
    let page = site.read(query).send().await.json(200);
    assert!(page.get("gaps").is_none(), "{page}");
    (numbers(list(&page["messages"])), text(&page["next"]).to_owned())
}

#[tokio::test]
async fn readers_pass_markers_and_aborted_messages_without_a_gap() {
    const ALL: &str = "isolation=read_uncommitted";
    let site = Site::start(1).await;
    let (mut committed, mut all) = (Events::open(site.read("")).await, Events::open(site.read(ALL)).await);
    let mut socket = Socket::open(&site.server, &format!("{MESSAGES}?{ALL}")).await;
    let mut writer = Writer::open(&site.server, "billing", STREAM).await;
    for (value, commit) in [("1", true), ("2", false)] {
        writer.write(&site.server, value).await;
        writer.end(commit).await;
    }
    let (read, next) = page(&site, "").await;
    assert_eq!((read, &next), (vec![1], &page(&site, "from=4").await.1));
    assert_eq!([page(&site, "from=latest").await.0, page(&site, &format!("from=latest&{ALL}")).await.0], [[1], [2]]);

    writer.write(&site.server, "3").await;
    site.fill(0, 4..5).await;
    assert_eq!(page(&site, "from=1&wait=1").await, (vec![], next.clone()));
    let (read, ahead) = page(&site, ALL).await;
    assert_eq!([read, numbers(&all.messages(4).await), numbers(&socket.messages(4).await)], [[1, 2, 3, 4]; 3]);
    assert_eq!(page(&site, &format!("from={ahead}")).await, (vec![], ahead));

    writer.end(true).await;
    assert_eq!(page(&site, &format!("from={next}")).await.0, [3, 4]);
    assert_eq!(numbers(&committed.messages(3).await), [1, 3, 4]);
    assert_says(&site.read("isolation=none").send().await.json(400), "`read_committed` or `read_uncommitted`");
}

#[tokio::test]
async fn a_message_that_claims_a_transaction_is_not_stored_as_a_plain_one() {
    let site = Site::start(1).await;
    site.publish("/raw?transactional=true", "1").send().await.assert_status(400);
    let message = json!({"value": "1", "producer": {"id": 7, "transactional": true}});
    site.publish("/json?as=messages", message.to_string()).send().await.assert_status(400);
}
