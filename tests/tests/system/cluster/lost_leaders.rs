//! What programs and the command line do right after the leader of a partition was killed, before the cluster has
//! another one.

use std::process::Stdio;
use std::time::Duration;

use liftbridge_client::{AckPolicy, Client, Outgoing};
use liftbridge_tests::admin::{Ran, admin_offline};
use liftbridge_tests::api::{connect, read_committed, stream, values, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, binary, within};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

const STREAM: &str = "orders";
/// Messages that a program has under way when the leader is killed, and publishes afterwards.
const UNDER_WAY: usize = 200;
/// Lines that the command line is given, and the time between two of them.
const LINES: usize = 60;
const LINE_INTERVAL: Duration = Duration::from_millis(100);

/// A cluster with the stream, kept by all three servers.
async fn cluster() -> Cluster {
    let cluster = Cluster::start(3, &Options::default()).await;
    let replicated = wire::CreateStreamRequest { replication_factor: 3, ..stream(STREAM) };
    connect(cluster.members[0].running()).await.create_stream(replicated).await.expect("the stream is created");
    cluster
}

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.members.iter().map(|member| member.running().grpc.to_string()).collect()
}

async fn leader(cluster: &Cluster) -> String {
    cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader
}

/// Everything that is stored, read from the leader that there is now.
async fn stored(cluster: &mut Cluster, killed: &str) -> Vec<String> {
    let survivor = cluster.members.iter().find(|member| member.id != killed).expect("two survive").id.clone();
    let elected = |partition: &wire::PartitionMetadata| !partition.leader.is_empty() && partition.leader != killed;
    let leader = cluster.until("another leader", &survivor, STREAM, elected).await.leader;
    values(&read_committed(&mut connect(cluster.member(&leader).running()).await, STREAM, 0).await)
}

#[tokio::test]
async fn a_program_publishes_on_when_the_leader_is_killed_and_no_message_is_lost_doubled_or_overtaken() {
    let mut cluster = cluster().await;
    let client = Client::builder(addresses(&cluster)).connect().await.expect("the cluster is there");
    let killed = leader(&cluster).await;
    let producer = client.producer();
    let message = |number: usize| Outgoing::new(number.to_string()).ack(AckPolicy::All);
    let mut acks = Vec::new();
    for number in 0..UNDER_WAY {
        acks.push(producer.publish(STREAM, message(number)).await.expect("it is taken in"));
    }
    cluster.member(&killed).kill().await;
    for number in UNDER_WAY..2 * UNDER_WAY {
        acks.push(producer.publish(STREAM, message(number)).await.expect("it is taken in"));
    }
    // A message on its own, certainly not sent before.
    let single = client.publish(STREAM, Outgoing::new("single").ack(AckPolicy::All)).await;
    assert!(single.as_ref().is_ok_and(Option::is_some), "{single:?}");
    for ack in acks {
        within("an ack", ack).await.expect("no publish fails");
    }
    let mut stored = stored(&mut cluster, &killed).await;
    stored.retain(|text| text != "single");
    assert_eq!(stored, (0..2 * UNDER_WAY).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn commands_wait_for_the_next_leader() {
    let mut cluster = cluster().await;
    let all = addresses(&cluster).join(",");
    let run = async |line: &str| -> Ran {
        let arguments: Vec<&str> = ["--address", &all].into_iter().chain(line.split(' ')).collect();
        admin_offline(&arguments).await
    };
    run("publish orders before --ack all").await.succeeded();
    let killed = leader(&cluster).await;
    cluster.member(&killed).kill().await;
    let (published, read, created, listed, moved) = tokio::join!(
        run("publish orders after --ack all"),
        run("subscribe orders --values"),
        run("streams create --name another --replication-factor 2"),
        run("groups list"),
        run("groups seek billing --stream orders --to earliest"),
    );
    assert_eq!(published.succeeded().trim(), "stored in partition 0 at offset 1");
    assert!(read.succeeded().starts_with("before\n"));
    created.succeeded();
    listed.succeeded();
    moved.succeeded();
}

#[tokio::test]
async fn lines_that_are_published_while_the_leader_is_killed_all_arrive_in_order() {
    let mut cluster = cluster().await;
    let killed = leader(&cluster).await;
    let mut publishing = Command::new(binary("liftbridge-admin"))
        .args(["--address", &addresses(&cluster).join(","), "publish", STREAM, "--stdin", "--ack", "all"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("liftbridge-admin can be run");
    let mut lines = publishing.stdin.take().expect("it is piped");
    let mut ticks = tokio::time::interval(LINE_INTERVAL);
    for number in 0..LINES {
        ticks.tick().await;
        if number == LINES / 4 {
            cluster.member(&killed).kill().await;
        }
        lines.write_all(format!("line {number}\n").as_bytes()).await.expect("it reads on");
    }
    drop(lines);
    let ended = within("the end of the command", publishing.wait_with_output()).await.expect("it can be awaited");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{said}");
    let stored = stored(&mut cluster, &killed).await;
    assert_eq!(stored, (0..LINES).map(|number| format!("line {number}")).collect::<Vec<_>>());
}
