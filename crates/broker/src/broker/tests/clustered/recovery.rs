//! What the return of a server costs when it keeps many partitions.

use liftbridge_metadata_raft::{MoveLeader, Partition as AgreedPartition, PartitionName};

use super::*;

const PARTITIONS: u32 = 600;

fn all_are(broker: &Broker, is_so: impl Fn(&AgreedPartition) -> bool) -> bool {
    broker.agreed("wide").is_some_and(|stream| stream.partitions.iter().all(is_so))
}

fn is_whole(partition: &AgreedPartition) -> bool {
    partition.isr.len() == 3 && partition.leader.as_ref() == partition.replicas.first()
}

async fn cluster_with(partitions: u32) -> Cluster {
    let cluster = Cluster::of(3).await;
    let replication_factor = ReplicationFactor::Count(3);
    create(&cluster.brokers[0], CreateStream { partitions, replication_factor, ..stream("wide") }).await;
    cluster.until("all partitions are whole", |broker| all_are(broker, is_whole)).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_gets_in_sync_and_its_leaderships_back_with_few_entries() {
    let cluster = cluster_with(PARTITIONS).await;
    let committed = || cluster.brokers[0].node.member.metadata.progress().committed;
    let before = committed();
    cluster.network.cut_off(&id(2));
    cluster.until("it is out of sync", |broker| all_are(broker, |partition| !partition.isr.contains(&id(2)))).await;
    cluster.network.let_back(&id(2));
    cluster.until("all partitions are whole again", |broker| all_are(broker, is_whole)).await;
    let entries = committed() - before;
    assert!(entries < u64::from(PARTITIONS) / 6, "{entries} entries");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_that_does_not_settle_keeps_only_its_own_leader() {
    let cluster = cluster_with(6).await;
    let broker = &cluster.brokers[0];
    let before = broker.agreed("wide").unwrap();
    let led = before.numbered_partitions().filter(|(_, partition)| partition.leader == Some(id(0)));
    let moves = Vec::from_iter(led.map(|(partition, agreed)| {
        let partition = PartitionName { stream: before.name.clone(), stream_id: before.id, partition };
        MoveLeader { partition, epoch: agreed.epoch, to: id(1), leaves: false }
    }));
    let [stuck, free] = [0, 1].map(|at| moves[at].partition.partition);
    let here = broker.node.replicas.streams.get("wide").unwrap();
    let publisher = here.partition(stuck).unwrap().enter();

    broker.leaderships().give_back(moves).await;

    let after = broker.agreed("wide").unwrap();
    let has_moved = |id| after.partition(id).unwrap().leader_epoch != before.partition(id).unwrap().leader_epoch;
    assert_eq!([stuck, free].map(has_moved), [false, true]);
    drop(publisher);
    cluster.stop().await;
}
