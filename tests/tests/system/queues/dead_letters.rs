//! Dead letters, and their replay.

use super::*;

#[tokio::test]
async fn the_largest_letter_arrives_once_although_its_stream_refuses_and_the_server_is_killed() {
    let shop = Shop::start("").await;
    let bytes = publish_largest(&shop.client).await;
    shop.run("streams set-readonly billing.dead").await;
    let mut member = shop.member(1).await;
    next(&mut member).await.reject("x".repeat(5000)).await.unwrap();
    until(&shop.client, "billing", |it| it.leaving == 1).await;

    // The copy needs no member.
    let shop = shop.killed_and_started().await;
    shop.run("streams set-readonly billing.dead --off").await;
    assert_is_largest_letter(letters(&shop.client).await, bytes);
}

#[tokio::test]
async fn a_replay_reaches_one_queue_and_a_second_death_gives_a_second_letter() {
    let shop = Shop::start("--tries 1").await;
    shop.run("queues create mail --streams orders --dead-letter billing.dead").await;
    shop.publish(["order"]).await;
    let (mut billing, mut mail) = (shop.member(1).await, shop.client.queue("mail").open().await.unwrap());
    next(&mut mail).await.ack().await.unwrap();
    next(&mut billing).await.retry("bank is down").await.unwrap();
    assert_eq!(letters(&shop.client).await.len(), 1);
    assert!(shop.run("queues dead billing").await.contains("bank is down"));
    assert!(shop.run("queues dead mail").await.contains("no dead letter"));

    assert!(shop.run("queues replay billing --yes --reason rejected").await.contains("again: 0"));
    assert!(shop.run("queues replay billing --yes").await.contains("again: 1"));
    assert!(shop.run("queues replay billing --yes").await.contains("again: 0"));
    let job = next(&mut billing).await;
    assert_eq!((job.message().offset.get(), job.tries()), (0, 1));
    job.reject("no such account").await.unwrap();
    let letters = letters(&shop.client).await;
    let reasons = Vec::from_iter(letters.iter().map(|it| header(it, "Liftbridge-Dead-Reason").unwrap()));
    assert_eq!(reasons, ["tries", "rejected"]);
    assert_eq!(until(&shop.client, "mail", is_done).await[0].acked, 1);
    assert_eq!(shop.run("subscribe orders --values").await, "order\n");
}

#[tokio::test]
async fn a_letter_whose_original_is_gone_is_named_and_can_be_published() {
    let shop = Shop::start("").await;
    shop.publish(["order"]).await;
    let mut member = shop.member(1).await;
    next(&mut member).await.reject("wrong").await.unwrap();
    letters(&shop.client).await;
    // The new stream has another message at that offset.
    for line in ["streams delete orders --yes", "streams create --name orders", "publish orders other"] {
        shop.run(line).await;
    }
    next(&mut member).await.ack().await.unwrap();
    assert!(shop.run("queues replay billing --yes").await.contains("orders/0/0"));
    assert!(shop.run("queues replay billing --yes --publish").await.contains("published again: 1"));
    let job = next(&mut member).await;
    assert_eq!((text(&job).as_str(), header(job.message(), "Liftbridge-Dead-Reason")), ("order", None));
}

#[tokio::test]
async fn a_letter_that_no_longer_fits_the_schema_stays_and_the_others_are_published() {
    let shop = Shop::start("").await;
    shop.publish(["order", "7"]).await;
    let mut member = shop.member(1).await;
    for _ in 0..2 {
        next(&mut member).await.reject("wrong").await.unwrap();
    }
    letters(&shop.client).await;
    let numbers = liftbridge_client::SchemaDefinition::new(liftbridge_client::SchemaType::Json, r#"{"type":"number"}"#);
    shop.client.register_schema(liftbridge_client::NewSchema::new("orders-value", numbers)).await.unwrap();
    for line in ["streams delete orders --yes", "streams create --name orders --schema-check plain"] {
        shop.run(line).await;
    }
    let replayed = shop.run("queues replay billing --yes --publish").await;
    assert!(replayed.contains("published again: 1") && replayed.contains("orders/0/0"), "{replayed}");
    assert_eq!(shop.run("subscribe orders --values").await, "7\n");
}

#[tokio::test]
async fn a_stream_with_a_wide_subject_does_not_take_in_its_dead_letters() {
    let shop = Shop::start_in(TempDir::new().unwrap()).await;
    shop.run("streams create --name orders --subject >").await;
    shop.run("queues create billing --streams orders").await;
    shop.publish(["order"]).await;
    next(&mut shop.member(1).await).await.reject("wrong").await.unwrap();
    assert_eq!(letters(&shop.client).await.len(), 1);
    assert_eq!(shop.run("subscribe orders --values").await, "order\n");
}

#[tokio::test]
async fn a_target_that_could_lose_or_repeat_letters_is_refused() {
    let shop = Shop::start("").await;
    shop.run("streams create --name table --compact-enabled true").await;
    shop.run("streams create --name ledger --optimistic-concurrency-control true").await;
    for (target, reason) in [("table", "compact"), ("ledger", "concurrency"), ("__queues", "__"), ("orders", "queue")] {
        let ran = admin(&shop.server, &["queues", "alter", "billing", "--dead-letter", target]).await;
        assert!(ran.code == 1 && ran.stderr.contains(reason), "{ran:?}");
    }
}

#[tokio::test]
async fn a_wrong_report_is_a_dead_letter_and_two_reports_give_one_retry() {
    let shop = Shop::start("--reports --retry 1ms").await;
    shop.publish(["order"]).await;
    let report = |stream, offset| format!(r#"{{"stream":"{stream}","partition":0,"offset":{offset}}}"#);
    for value in [report("orders", 0), report("orders", 0), report("__cursors", 0), report("orders", 9), "?".into()] {
        shop.client.publish_acked("billing.failed", Outgoing::new(value)).await.unwrap();
    }
    let letters = letters(&shop.client).await;
    assert_eq!(Vec::from_iter(letters.iter().map(|it| header(it, "Liftbridge-Dead-Reason"))), [Some("report"); 3]);
    assert_eq!(shop.run("subscribe billing.retry --values").await, "order\n");
    let refusal = shop.client.queue("billing").open().await.map(drop).unwrap_err();
    assert!(refusal.to_string().contains("takes no workers"), "{refusal}");
}
