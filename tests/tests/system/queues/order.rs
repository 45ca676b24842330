//! Order by key.

use liftbridge_client::Outgoing;

use super::{Shop, next, text, until};

/// The first letter of each value is its key.
async fn publish(shop: &Shop, values: &[&'static str]) {
    for value in values {
        shop.client.publish_acked("orders", Outgoing::new(*value).key(&value[..1])).await.unwrap();
    }
}

#[tokio::test]
async fn a_failing_message_holds_up_only_its_key_until_it_is_dead() {
    let shop = Shop::start("--order key --open-max 2 --tries 2 --retry 1ms").await;
    publish(&shop, &["a1", "a2", "a3", "a4", "b1", "b2"]).await;
    let mut worker = shop.member(8).await;
    let failing = next(&mut worker).await;
    for expected in ["b1", "b2"] {
        let job = next(&mut worker).await;
        assert_eq!(text(&job), expected);
        job.ack().await.unwrap();
    }
    until(&shop.client, "billing", |it| it.blocked == 3 && it.backlog == Some(3)).await;

    failing.retry("first").await.unwrap();
    let failing = next(&mut worker).await;
    assert_eq!(text(&failing), "a1");
    failing.retry("last").await.unwrap();
    assert_eq!(text(&next(&mut worker).await), "a2");
}

#[tokio::test]
async fn after_a_crash_the_next_message_of_a_key_still_waits() {
    let shop = Shop::start("--order key").await;
    publish(&shop, &["a1", "a2", "b1"]).await;
    let mut worker = shop.member(8).await;
    let running = next(&mut worker).await;
    next(&mut worker).await.ack().await.unwrap();

    let shop = shop.killed_and_started().await;
    drop(worker);
    drop(running);
    publish(&shop, &["a3", "b2"]).await;
    let mut worker = shop.member(8).await;
    let mut job = next(&mut worker).await;
    let other = next(&mut worker).await;
    assert_eq!([text(&job), text(&other)], ["a1", "b2"]);
    assert_eq!(job.tries(), 1);
    for expected in ["a2", "a3"] {
        job.ack().await.unwrap();
        job = next(&mut worker).await;
        assert_eq!(text(&job), expected);
    }
}
