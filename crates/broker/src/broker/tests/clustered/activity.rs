//! What happens to the activity stream when the server that publishes it is lost.

use liftbridge_metadata_raft::Part;

use super::*;
use crate::broker::tests::activity::{PUBLISHED, of_streams};

/// The events that this broker has, which may be none while the leadership moves.
async fn shown(broker: &Broker) -> Vec<String> {
    let request = Subscribe { read_isr_replica: true, ..reading("__activity", 0) };
    let mut values = Vec::new();
    if let Ok(mut subscription) = broker.reading().subscribe(Authorized::internal(request)).await {
        while let Ok(records) = subscription.next().await {
            values.extend(records.iter().map(|record| String::from_utf8_lossy(&record.value).into_owned()));
        }
    }
    values
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_is_lost_with_the_controller() {
    let mut cluster = Cluster { network: Arc::default(), volumes: Vec::new(), brokers: Vec::new() };
    for at in 0..3 {
        let join = addresses_to_join(at);
        let config = cluster.config(at, &FaultyVolume::new(at as u64), join, false);
        cluster.brokers.push(Broker::start(BrokerConfig { activity: Some(PUBLISHED), ..config }).await.unwrap());
    }
    cluster.until("all keep the events", |broker| in_sync(broker, "__activity") == 3).await;
    let names: Vec<String> = (0..20).map(|number| format!("s{number:02}")).collect();
    let controls = |broker: &&Broker| broker.node.member.raft_status.borrow().part == Part::Controller;
    let lost = cluster.brokers.iter().find(controls).unwrap().id().clone();
    let survivors: Vec<&Broker> = cluster.brokers.iter().filter(|broker| *broker.id() != lost).collect();
    for name in &names[..10] {
        create(survivors[0], stream(name)).await;
    }
    cluster.network.cut_off(&lost);
    cluster.until("another one controls", |_| survivors.iter().any(controls)).await;
    for name in &names[10..] {
        create(survivors[0], stream(name)).await;
    }
    let published = async {
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        loop {
            looks.tick().await;
            let events = of_streams(&shown(survivors[0]).await);
            if events.len() > names.len() {
                return events;
            }
        }
    };
    let events = tokio::time::timeout(Duration::from_secs(60), published).await.expect("everything is published");
    assert_eq!(events[0], "__activity");
    assert_eq!(events[1..], names);
    cluster.stop().await;
}
