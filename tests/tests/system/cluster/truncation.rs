//! `streams truncate` on three servers, of which one is down and others die afterwards.

use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::api::{Client, connect, publish_values, read_committed, stream, values, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage::{files, partition_directories};
use liftbridge_tests::server::{Options, Server, within};

const STREAM: &str = "shortened";

async fn truncate(server: &Server, before: &str) -> Ran {
    admin(server, &["streams", "truncate", STREAM, "--before", before, "--yes"]).await
}

async fn read(client: &mut Client) -> (i64, Vec<String>) {
    let kept = read_committed(client, STREAM, 0).await;
    (kept[0].offset, values(&kept))
}

#[tokio::test]
async fn truncated_messages_stay_gone_from_every_replica_even_if_it_was_down_or_leads_later() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let replicated = wire::CreateStreamRequest {
        replication_factor: 3,
        segment_max_bytes: Some(wire::NullableInt64 { value: 1 }),
        ..stream(STREAM)
    };
    connect(cluster.members[0].running()).await.create_stream(replicated).await.expect("the stream is created");
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    let texts: Vec<String> = (0..20).map(|number| format!("message-{number}")).collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    let mut client = connect(cluster.member(&leader).running()).await;
    publish_values(&mut client, STREAM, 0, &texts).await;

    let sleeper = cluster.members.iter().find(|member| member.id != leader).expect("two follow").id.clone();
    cluster.member(&sleeper).kill().await;
    // Any server passes the request on to the leader.
    let asked = cluster.other_than(&sleeper);
    let unasked = admin(asked, &["streams", "truncate", STREAM, "--before", "12"]).await;
    assert!(unasked.code == 2 && unasked.stderr.contains("--yes"), "{}", unasked.stderr);
    let beyond = truncate(asked, "21").await;
    let reason = "cannot truncate partition 0 of stream `shortened`: offset 21 is beyond the high watermark, 20";
    assert!(beyond.code == 1 && beyond.stderr.contains(reason), "{}", beyond.stderr);
    assert!(truncate(asked, "12").await.succeeded().ends_with("12\n"));
    assert_eq!(read(&mut client).await, (12, texts[12..].iter().map(ToString::to_string).collect()));
    assert!(truncate(asked, "5").await.succeeded().ends_with("12\n"), "what is gone is gone");

    cluster.member(&sleeper).restart().await;
    cluster.until("a full set", &sleeper, STREAM, |partition| partition.isr.len() == 3).await;
    cluster.member(&leader).kill().await;
    let wanted = |partition: &wire::PartitionMetadata| !partition.leader.is_empty() && partition.leader != leader;
    let elected = cluster.until("another leader", &sleeper, STREAM, wanted).await.leader;
    assert_eq!(read(&mut connect(cluster.member(&elected).running()).await).await.0, 12);
    cluster.member(&leader).restart().await;
    cluster.restart_all().await;
    cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await;
    // The first leader gets the partition back at any moment now. Over HTTP, every server finds the leader.
    let server = cluster.members[0].running();
    let first_page = async {
        loop {
            if let (200, page) = server.http_get(&format!("/v1/streams/{STREAM}/messages?limit=1")).await
                && page.contains("offset")
            {
                return page;
            }
        }
    };
    let page = within("a message", first_page).await;
    assert!(page.contains(r#""offset":12,"#), "{page}");
    for member in &cluster.members {
        let directory = partition_directories(&member.running().data);
        let oldest = directory.iter().flat_map(|partition| files(partition, "log")).min().expect("there are files");
        assert!(oldest.ends_with("00000000000000000012.log"), "{}", oldest.display());
    }
}
