use liftbridge_metadata_raft::{Activity, ActivityEvent};

use super::*;
use crate::config::ActivityConfig;

/// Encodes events as `id what`. Only the streams that events are about are named.
pub(super) const PUBLISHED: ActivityConfig = ActivityConfig {
    publish_timeout: Duration::from_secs(5),
    ack_policy: AckPolicy::All,
    encode: |event: &ActivityEvent| {
        let what = match &event.activity {
            Activity::StreamCreated { stream, .. } => stream.to_string(),
            Activity::StreamDeleted { stream } => format!("no {stream}"),
            _ => "other".to_owned(),
        };
        format!("{} {what}", event.index).into()
    },
};

/// The events about streams, read as a client should: it skips every id that is not larger than the last.
pub(super) fn of_streams(values: &[String]) -> Vec<String> {
    let mut last = 0;
    let events = values.iter().map(|value| value.split_once(' ').expect("an id and what happened"));
    let fresh = events.filter(|(id, _)| {
        let id: u64 = id.parse().expect("an id");
        let is_fresh = id > last;
        last = last.max(id);
        is_fresh
    });
    fresh.map(|(_, what)| what.to_owned()).filter(|what| what != "other").collect()
}

/// Waits until there are this many events about streams, and returns them.
async fn events(broker: &Broker, count: usize) -> Vec<String> {
    let published = async {
        let mut looks = tokio::time::interval(Duration::from_millis(5));
        loop {
            let events = of_streams(&values(broker, "__activity", 0).await);
            if events.len() >= count {
                return events;
            }
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), published).await.expect("what happens is published")
}

async fn start_with(volume: &MemoryVolume, activity: Option<ActivityConfig>) -> Broker {
    let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
    Broker::start(BrokerConfig { activity, ..config }).await.unwrap()
}

#[tokio::test]
async fn events_are_published_in_order_over_restarts() {
    let volume = MemoryVolume::new();
    let broker = start_with(&volume, Some(PUBLISHED)).await;
    create(&broker, stream("orders")).await;
    assert_eq!(events(&broker, 2).await, ["__activity", "orders"]);
    // After a stop at once, the last event may not be published yet.
    delete(&broker, "orders").await.unwrap();
    broker.shutdown(Shutdown::Fast).await;
    let broker = start_with(&volume, Some(PUBLISHED)).await;
    create(&broker, stream("bills")).await;
    assert_eq!(events(&broker, 4).await, ["__activity", "orders", "no orders", "bills"]);
    stop(broker).await;
}

#[tokio::test]
async fn no_events_are_kept_while_the_activity_stream_is_switched_off() {
    let volume = MemoryVolume::new();
    let broker = start_with(&volume, Some(PUBLISHED)).await;
    assert_eq!(events(&broker, 1).await, ["__activity"]);
    stop(broker).await;
    let broker = start_with(&volume, None).await;
    let is_off = async {
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        while broker.node.member.metadata.state().activity().is_some() {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), is_off).await.expect("it is switched off");
    create(&broker, stream("orders")).await;
    stop(broker).await;
    let broker = start_with(&volume, Some(PUBLISHED)).await;
    create(&broker, stream("bills")).await;
    assert_eq!(events(&broker, 2).await, ["__activity", "bills"]);
    stop(broker).await;
}
