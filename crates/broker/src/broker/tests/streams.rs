//! Creating, describing, changing and deleting streams.

use liftbridge_commitlog::InvalidMasterKey;

use super::*;
use crate::admin::TroubledPage;
use crate::errors::MinimumAboveReplicas;
use crate::requests::AlterStream;

#[tokio::test]
async fn a_new_stream_is_described_by_its_defaults() {
    let broker = start(&MemoryVolume::new()).await;
    create(&broker, CreateStream { partitions: 2, ..stream("orders") }).await;
    let described = broker.admin().describe_stream(&Authorized::internal(()), "orders").unwrap();
    assert_eq!((described.name.as_str(), described.subject.as_str()), ("orders", "orders"));
    assert_eq!(described.partitions.len(), 2);
    let id = broker.id().clone();
    let partition = &described.partitions[1];
    assert_eq!(
        (partition.leader.clone(), partition.replicas.clone(), partition.isr.clone()),
        (Some(id.clone()), vec![id.clone()], vec![id])
    );
    assert_eq!((partition.visible_end, partition.newest_end), (Some(Offset::ZERO), Some(Offset::ZERO)));
    assert!(!partition.paused && !partition.readonly);
    assert_eq!(broker.admin().describe_partition(&Authorized::internal(()), "orders", 1).await.as_ref(), Ok(partition));
    let brokers = broker.admin().describe_brokers(&Authorized::internal(()));
    assert_eq!((brokers.len(), brokers[0].partition_count, brokers[0].leader_count), (1, 2, 2));
    for (stream, partition) in [("orders", 2), ("orders", -1), ("bills", 0)] {
        let described = broker.admin().describe_partition(&Authorized::internal(()), stream, partition).await;
        assert_eq!(described, Err(DescribeError::NotFound), "{stream}/{partition}");
    }
    assert!(broker.admin().describe_stream(&Authorized::internal(()), "bills").is_none());
    stop(broker).await;
}

#[tokio::test]
async fn streams_that_cannot_be_are_refused_in_the_order_of_the_api() {
    let broker = start(&MemoryVolume::new()).await;
    create(&broker, stream("orders")).await;
    let check = async |request: CreateStream, expected: CreateStreamError| {
        assert_eq!(broker.streams().create_stream(Authorized::internal(request)).await, Err(expected));
    };
    let replicated = |name, count| CreateStream { replication_factor: ReplicationFactor::Count(count), ..stream(name) };
    let set = |overrides| CreateStream { overrides, ..stream("bills") };
    let default = SettingOverrides::default;
    check(stream("__cursors"), CreateStreamError::Reserved).await;
    check(stream("__activity"), CreateStreamError::Reserved).await;
    check(CreateStream { partitions: 0, ..replicated("orders", 2) }, CreateStreamError::NoPartitions).await;
    check(replicated("orders", 0), CreateStreamError::NoReplicas { factor: 0 }).await;
    check(replicated("orders", 2), CreateStreamError::TooManyReplicas { factor: 2, brokers: 1 }).await;
    let overrides = SettingOverrides { min_isr: Some(2), ..default() };
    let minimum = MinimumAboveReplicas { minimum: 2, replicas: 1 };
    check(stream("orders"), CreateStreamError::Exists).await;
    let alter = AlterStream { name: "orders".to_owned(), changes: overrides, unset: Vec::new() };
    assert_eq!(broker.streams().alter_stream(Authorized::internal(alter)).await, Err(minimum.into()));
    let encrypted = set(SettingOverrides { encryption: Some(true), ..default() });
    check(encrypted, CreateStreamError::NoMasterKey(InvalidMasterKey::Size { bytes: 0 })).await;
    let all_off = SettingOverrides {
        encryption: Some(false),
        compact_enabled: Some(false),
        auto_pause_time: Some(Duration::ZERO),
        ..default()
    };
    create(&broker, set(all_off)).await;
    create(&broker, CreateStream { replication_factor: ReplicationFactor::Max, ..stream("everywhere") }).await;
    stop(broker).await;
}

#[tokio::test]
async fn a_minimum_above_the_number_of_replicas_counts_as_that_number() {
    let broker = start(&MemoryVolume::new()).await;
    let overrides = SettingOverrides { min_isr: Some(2), ..SettingOverrides::default() };
    create(&broker, CreateStream { overrides: overrides.clone(), ..stream("orders") }).await;
    publish_ok(&broker, "orders", 0, "all").await;
    let described =
        broker.admin().describe_cluster(&Authorized::internal(()), TroubledPage { skipped: 0, count_max: 1 }, |_| true);
    assert_eq!(described.troubled, Vec::new());
    let explained = broker.admin().explain_partition(&Authorized::internal(()), "orders", 0, false).await.unwrap();
    assert_eq!((explained.in_sync_min, explained.obstacles), (1, Vec::new()));
    let alter = async |min_isr| {
        let changes = SettingOverrides { min_isr: Some(min_isr), compact_enabled: Some(true), ..overrides.clone() };
        let alter = AlterStream { name: "orders".to_owned(), changes, unset: Vec::new() };
        broker.streams().alter_stream(Authorized::internal(alter)).await
    };
    assert_eq!(alter(3).await, Err(MinimumAboveReplicas { minimum: 3, replicas: 1 }.into()));
    alter(2).await.expect("the minimum stays as it is");
    publish_ok(&broker, "orders", 0, "altered").await;
    alter(1).await.unwrap();
    stop(broker).await;
}

#[tokio::test]
async fn changes_to_a_missing_stream_or_partition_say_which_of_them_is_missing() {
    let broker = start(&MemoryVolume::new()).await;
    create(&broker, stream("orders")).await;
    assert_eq!(delete(&broker, "bills").await, Err(ChangeStreamError::StreamNotFound));
    assert_eq!(delete(&broker, "").await, Err(ChangeStreamError::StreamNotFound));
    assert_eq!(delete(&broker, "../..").await, Err(ChangeStreamError::StreamNotFound));
    assert_eq!(delete(&broker, "__cursors").await, Err(ChangeStreamError::Reserved));
    let cases: [(&str, &[i32], ChangeStreamError); 7] = [
        ("bills", &[], ChangeStreamError::NotFoundForAll),
        ("", &[], ChangeStreamError::NotFoundForAll),
        ("bills", &[0], ChangeStreamError::StreamNotFound),
        ("bills", &[-1], ChangeStreamError::StreamNotFound),
        ("orders", &[1], ChangeStreamError::PartitionNotFound),
        ("orders", &[-1], ChangeStreamError::PartitionNotFound),
        ("orders", &[0, i32::MAX], ChangeStreamError::PartitionNotFound),
    ];
    for (stream, partitions, expected) in cases {
        assert_eq!(pause(&broker, stream, partitions, false).await, Err(expected.clone()), "{stream} {partitions:?}");
        assert_eq!(set_readonly(&broker, stream, partitions, true).await, Err(expected), "{stream} {partitions:?}");
    }
    stop(broker).await;
}

#[tokio::test]
async fn a_recreated_stream_begins_anew() {
    let volume = MemoryVolume::new();
    let broker = start(&volume).await;
    create(&broker, stream("orders")).await;
    publish_ok(&broker, "orders", 0, "old").await;
    let mut reader = broker
        .reading()
        .subscribe(Authorized::internal(Subscribe { stop: StopPosition::OnCancel, ..reading("orders", 0) }))
        .await
        .unwrap();
    reader.next().await.unwrap();
    delete(&broker, "orders").await.unwrap();
    assert_eq!(reader.next().await, Err(SubscriptionEnd::Deleted));
    assert_eq!(volume.list_directories("streams").unwrap(), Vec::<String>::new());
    let outcome = publish(&broker, to("orders", 0, "lost")).await;
    assert_eq!(outcome.unwrap_err(), PublishError::StreamNotFound { stream: "orders".to_owned() });
    create(&broker, stream("orders")).await;
    assert_eq!(publish_ok(&broker, "orders", 0, "new").await, 0);
    assert_eq!(values(&broker, "orders", 0).await, ["new"]);
    stop(broker).await;
    let broker = start(&volume).await;
    assert_eq!(values(&broker, "orders", 0).await, ["new"]);
    stop(broker).await;
}
