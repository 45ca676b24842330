//! A command says how many unfinished jobs it would lose, and a script that works without `--yes` gets no question.

use serde_json::json;

use super::*;
use crate::http::client::{get, post};

/// Offset 0 is delayed, 1 and 2 are done, and 3 and 4 wait.
async fn shop_with_jobs() -> Shop {
    let shop = Shop::start("--order key").await;
    shop.run("publish orders late --delay 1h").await;
    shop.publish(["a", "b"]).await;
    let mut worker = shop.member(1).await;
    for _ in 0..2 {
        next(&mut worker).await.ack().await.unwrap();
    }
    worker.close().await;
    shop.publish(["c", "d"]).await;
    until(&shop.client, "billing", |it| it.delayed == 1 && it.backlog == Some(2)).await;
    shop
}

impl Shop {
    async fn warnings(&self, line: &str, code: i32) -> String {
        let ran = admin(&self.server, &Vec::from_iter(line.split_whitespace())).await;
        assert_eq!(ran.code, code, "{line}: {ran:?}");
        ran.stderr
    }
}

#[tokio::test]
async fn a_move_back_keeps_delayed_jobs_and_a_move_forward_counts_them() {
    let shop = shop_with_jobs().await;
    assert_eq!(shop.warnings("queues seek billing --to 2 --yes", 0).await, "");
    until(&shop.client, "billing", |it| it.delayed == 1 && it.backlog == Some(3)).await;

    let warning = shop.warnings("queues seek billing --to 4", 2).await;
    assert!(warning.contains("has 3 unfinished jobs in `orders` that the move skips, 1 of them delayed"), "{warning}");
    assert!(shop.run("queues seek billing --to 4 --yes --format json").await.contains(r#""skipped_jobs":3"#));
    until(&shop.client, "billing", |it| it.delayed == 0 && it.backlog == Some(1)).await;
}

#[tokio::test]
async fn each_command_that_can_lose_jobs_or_break_their_order_counts_them() {
    let shop = shop_with_jobs().await;
    shop.run("streams create other").await;
    for (line, code, text) in [
        ("streams truncate orders --before 4", 2, "has 2 unfinished jobs in `orders` that will be removed"),
        ("queues delete billing", 2, "has 3 unfinished jobs in `orders` that it will not run"),
        ("streams alter orders --retention-max-age 30m", 0, "has 3 unfinished jobs in `orders` that will be removed"),
        ("streams alter orders --retention-max-messages 100", 0, "has 3 unfinished jobs"),
        ("streams alter orders --partitions 2", 0, "has 3 unfinished jobs in `orders` that later jobs"),
        ("queues alter billing --order none", 0, "has 3 unfinished jobs in `orders` that will no longer run in"),
        ("queues alter billing --dead-letter drop", 0, "will no longer see the letters in `billing.dead`"),
        ("queues alter billing --streams other", 2, "has 3 unfinished jobs in `orders` that it will not run"),
    ] {
        let warning = shop.warnings(line, code).await;
        assert!(warning.contains(text), "{line}: {warning}");
    }
}

#[tokio::test]
async fn http_counts_the_jobs_before_a_change_and_in_its_answer() {
    let shop = shop_with_jobs().await;
    assert_eq!(shop.warnings("streams alter orders --retention-max-age 1000h", 0).await, "");
    let counted = get(&shop.server, "/v1/streams/orders/jobs").send().await.json(200);
    assert_eq!(counted["queues"], json!([{ "queue": "billing", "ordered": true, "unfinished": 3, "delayed": 1 }]));
    get(&shop.server, "/v1/streams/odrers/jobs").send().await.refusal(404, "not_found");
    assert_eq!(post(&shop.server, "/v1/streams/orders/empty", "").send().await.json(200)["unfinished_jobs"], 3);
}

#[tokio::test]
async fn the_jobs_of_a_paused_stream_are_counted_and_its_queue_can_be_moved() {
    let shop = shop_with_jobs().await;
    shop.run("streams pause orders").await;
    for line in ["queues seek billing --to -1ms", "streams truncate orders --before -1ms"] {
        let warning = shop.warnings(line, 2).await;
        assert!(warning.contains("has 3 unfinished jobs in `orders`"), "{line}: {warning}");
    }
    assert!(shop.run("queues seek billing --to end --yes --format json").await.contains(r#""skipped_jobs":3"#));
}

#[tokio::test]
async fn a_waiting_report_counts_as_a_job_of_the_stream_that_it_is_about() {
    let shop = Shop::start("--reports --retry 1h").await;
    shop.publish(["job"]).await;
    shop.run(r#"publish billing.failed {"stream":"orders","partition":0,"offset":0,"error":"no"} --ack all"#).await;
    let warning = shop.warnings("streams truncate orders --before end", 2).await;
    assert!(warning.contains("has 1 unfinished job in `billing.failed`"), "{warning}");
}

#[tokio::test]
async fn dead_letters_count_as_jobs_until_they_are_handled() {
    let shop = Shop::start("--order key").await;
    shop.publish(["a", "b", "c"]).await;
    let mut worker = shop.member(1).await;
    for _ in 0..3 {
        next(&mut worker).await.reject("no").await.unwrap();
    }
    until(&shop.client, "billing", |it| it.dead == 3 && it.leaving == 0).await;
    shop.run("queues discard billing --offset 0 --yes").await;
    for (line, code, text) in [
        ("streams truncate billing.dead --before 2", 2, "has 1 unfinished job in `billing.dead` that will be removed"),
        ("streams alter billing.dead --retention-max-messages 100", 0, "has 2 unfinished jobs in `billing.dead`"),
    ] {
        let warning = shop.warnings(line, code).await;
        assert!(warning.contains(text), "{line}: {warning}");
    }
    assert_eq!(shop.warnings("streams alter billing.dead --partitions 2", 0).await, "");
}
