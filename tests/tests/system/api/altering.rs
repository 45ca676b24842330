//! Settings that change while a stream is used.

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{create, publish_values, read_committed, values};
use liftbridge_tests::damage;
use liftbridge_tests::server::within;

use super::Fixture;

#[tokio::test]
async fn other_settings_hold_for_what_is_there_and_for_what_comes() {
    let mut fixture = Fixture::start().await;
    create(&mut fixture.client, "orders", 1).await;
    publish_values(&mut fixture.client, "orders", 0, &["one", "two", "three"]).await;
    let alter = |settings: &'static str| {
        let arguments: Vec<&str> = ["streams", "alter", "orders"].into_iter().chain(settings.split(' ')).collect();
        let server = &fixture.server;
        async move { admin(server, &arguments).await }
    };
    assert_eq!(alter("--compression lz4").await.succeeded().trim(), "altered: stream `orders`");
    let refused = alter("--encryption true").await;
    assert!(refused.code == 1 && refused.stderr.contains("invalid AES key size"), "{}", refused.stderr);
    let usage = admin(&fixture.server, &["streams", "alter", "orders"]).await;
    assert_eq!(usage.code, 2, "{}", usage.stderr);
    let absent = admin(&fixture.server, &["streams", "alter", "bills", "--min-isr", "1"]).await;
    assert!(absent.stderr.contains("stream `bills` does not exist"), "{}", absent.stderr);

    let long = "the same again and again ".repeat(400);
    publish_values(&mut fixture.client, "orders", 0, &[&long]).await;
    let partitions = damage::partition_directories(&fixture.server.data);
    // Of the largest file: smaller ones may be removed at any time.
    let log_bytes = || -> usize {
        let files = partitions.iter().flat_map(|partition| damage::files(partition, "log"));
        let bytes = files.filter_map(|file| std::fs::metadata(file).ok()).map(|file| file.len());
        usize::try_from(bytes.max().unwrap()).unwrap()
    };
    assert!(log_bytes() < 2000, "{} bytes hold a message of {}", log_bytes(), long.len());

    alter("--segment-max-bytes 1 --retention-max-messages 1 --cleaner-interval 1s").await.succeeded();
    let emptied = async {
        loop {
            publish_values(&mut fixture.client, "orders", 0, &["last"]).await;
            let left = values(&read_committed(&mut fixture.client, "orders", 0).await);
            if left.iter().all(|value| value == "last") {
                return;
            }
        }
    };
    within("retention by the new limit", emptied).await;

    alter("--unset compression,retention-max-messages --sync never").await.succeeded();
    publish_values(&mut fixture.client, "orders", 0, &[&long]).await;
    assert!(log_bytes() > long.len(), "the server's settings count again");
    let unknown = alter("--unset colour").await;
    assert!(unknown.code == 2 && unknown.stderr.contains("retention-max-age"), "{}", unknown.stderr);
}
