//! The subject index of a JetStream stream: its file, and limits that a follower learns late.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{FaultyVolume, KeyRing, MasterKey, MemoryVolume, Volume};
use liftbridge_replication::Assignment;
use liftbridge_subject_index::SubjectIndex;
use liftbridge_types::{AckPolicy, JetStreamSettings, Offset, StreamSettings, Subject};

use crate::housekeeping::{ChangeKeys, retention_limits};
use crate::partition::Partition;
use crate::requests::Publish;
use crate::testing::{Node, PartitionTesting, Replicas, request, spec};

const SUBJECT: &str = "orders.secret";

fn settings(messages_max: Option<u64>) -> StreamSettings {
    let mut own = JetStreamSettings::default();
    own.subjects = vec![Subject::new("orders.>").unwrap()];
    own.messages_max = messages_max;
    StreamSettings { topic_configs: own.to_configs("{}"), ..StreamSettings::default() }
}

fn message() -> Publish {
    let mut publish = Publish { ack_policy: AckPolicy::All, ..request(b"value") };
    publish.message.key = Some(SUBJECT.into());
    publish
}

fn start(volume: &Arc<MemoryVolume>, keys: &KeyRing, messages_max: Option<u64>) -> (Node, Arc<Partition>) {
    let node = Node::new(Arc::clone(volume) as Arc<dyn Volume>, |config| {
        config.log_options.checkpoint_interval_bytes = 1000;
        config.keys = keys.clone();
    });
    let partition = node.open_with(0, |spec| spec.settings = settings(messages_max));
    (node, partition)
}

/// A volume whose stream has had five messages under a limit of three.
async fn stopped_stream(keys: &KeyRing) -> Arc<MemoryVolume> {
    let volume = Arc::new(MemoryVolume::new());
    let (_node, partition) = start(&volume, keys, Some(3));
    for answer in partition.post_all(vec![message(); 5]) {
        answer.await.unwrap().unwrap();
    }
    partition.refresh_index().await.unwrap();
    partition.shutdown().await;
    volume
}

fn file_of(volume: &MemoryVolume) -> Vec<u8> {
    let file = volume.directory(&spec(0).directory).open("subjects").unwrap();
    let mut content = vec![0; file.bytes().unwrap().try_into().unwrap()];
    file.read_at(&mut content, 0).unwrap();
    content
}

fn has_plain_subject(volume: &MemoryVolume) -> bool {
    file_of(volume).windows(SUBJECT.len()).any(|bytes| bytes == SUBJECT.as_bytes())
}

async fn refreshed_count(partition: &Arc<Partition>) -> Option<u64> {
    partition.refresh_index().await.unwrap();
    partition.with_index(SubjectIndex::count).await
}

#[tokio::test]
async fn a_start_has_the_index_and_the_limits_without_reading_the_log() {
    let with_key = KeyRing::new(vec![MasterKey::new("key", &[7; 32]).unwrap()]).unwrap();
    for keys in [KeyRing::default(), with_key] {
        let volume = stopped_stream(&keys).await;
        assert_eq!(has_plain_subject(&volume), keys.is_empty());

        let (_node, partition) = start(&volume, &keys, Some(3));
        assert_eq!(partition.with_index(SubjectIndex::count).await, Some(3));
        assert_eq!(partition.published_state().visible_start().get(), 2);
        partition.post_all(vec![message()]).remove(0).await.unwrap().unwrap();
        assert_eq!(refreshed_count(&partition).await, Some(3));
        assert_eq!(partition.published_state().visible_start().get(), 3);
    }
}

#[tokio::test]
async fn a_file_that_is_damaged_or_of_other_limits_is_replaced_by_what_the_log_says() {
    let keys = KeyRing::default();
    for (cut_bytes, messages_max) in [(1, 3), (0, 4)] {
        let volume = stopped_stream(&keys).await;
        let file = volume.directory(&spec(0).directory).open("subjects").unwrap();
        file.truncate(file.bytes().unwrap() - cut_bytes).unwrap();
        let (_node, partition) = start(&volume, &keys, Some(messages_max));
        assert_eq!(partition.with_index(SubjectIndex::count).await, None);
        assert_eq!(refreshed_count(&partition).await, Some(messages_max));
    }
}

#[tokio::test]
async fn a_file_that_is_ahead_of_its_log_is_not_used() {
    let keys = KeyRing::default();
    let stored = file_of(&*stopped_stream(&keys).await);
    let volume = Arc::new(MemoryVolume::new());
    let (_node, partition) = start(&volume, &keys, Some(3));
    partition.post_all(vec![message()]).remove(0).await.unwrap().unwrap();
    partition.shutdown().await;
    liftbridge_commitlog::replace_file(&*volume.directory(&spec(0).directory), "new", "subjects", &[&stored]).unwrap();

    let (_node, partition) = start(&volume, &keys, Some(3));
    assert_eq!(refreshed_count(&partition).await, Some(1));
}

#[tokio::test]
async fn a_follower_shows_again_what_it_has_hidden_by_an_outdated_limit() {
    let volumes = (0..2).map(|_| Arc::new(MemoryVolume::new()) as Arc<dyn Volume>).collect();
    let replicas = Replicas::start(volumes, |_, spec| spec.settings = settings(Some(2))).await;
    let [leader, follower] = [0, 1].map(|number| replicas.partition(number));
    leader.set_settings(settings(None)).await;
    let _answers = leader.post_all(vec![message(); 5]);
    replicas.settle().await;
    replicas.advance(Duration::from_millis(10)).await;
    assert_eq!(refreshed_count(follower).await, Some(2));

    follower.set_settings(settings(None)).await;
    assert_eq!(follower.published_state().visible_start().get(), 0);
    assert_eq!(refreshed_count(follower).await, Some(5));
}

#[tokio::test]
async fn a_rewrapped_file_needs_the_old_master_key_no_more() {
    let key = |id: &str| MasterKey::new(id, &[id.as_bytes()[0]; 32]).unwrap();
    let keys = KeyRing::new(vec![key("old")]).unwrap();
    let volume = stopped_stream(&keys).await;
    keys.replace(vec![key("old"), key("new")]).unwrap();
    let (_node, partition) = start(&volume, &keys, Some(3));
    partition.keys(ChangeKeys::Rewrap).await.unwrap().unwrap();
    partition.shutdown().await;

    let (_node, partition) = start(&volume, &KeyRing::new(vec![key("new")]).unwrap(), Some(3));
    assert_eq!(partition.with_index(SubjectIndex::count).await, Some(3));
}

#[test]
fn retention_by_count_leaves_a_stream_to_its_exact_limit() {
    let ordinary = StreamSettings { retention_max_messages: Some(8), ..StreamSettings::default() };
    assert_eq!(retention_limits(&ordinary).messages, Some(8));
    assert_eq!(
        retention_limits(&StreamSettings { retention_max_messages: Some(8), ..settings(Some(8)) }).messages,
        None
    );
}

#[tokio::test]
async fn a_purge_holds_although_the_log_cannot_be_trimmed() {
    let volume = FaultyVolume::new(1);
    let node = Node::new(Arc::new(volume.clone()), |_| {});
    let partition = node.open_with(0, |spec| spec.settings = settings(None));
    for answer in partition.post_all(vec![message(); 5]) {
        answer.await.unwrap().unwrap();
    }
    volume.exhaust_files(Some(0));
    let assignment = Assignment { trimmed_to: Offset::new(4), purged_to: Offset::new(4), ..partition.assignment() };
    partition.set_assignment(assignment, None).await;
    assert_eq!(partition.published_state().stored_start().get(), 0);
    assert_eq!(refreshed_count(&partition).await, Some(1));
}

#[tokio::test]
async fn the_purge_of_an_idle_stream_takes_its_subjects_off_the_disk() {
    let keys = KeyRing::default();
    let volume = stopped_stream(&keys).await;
    let (node, partition) = start(&volume, &keys, Some(3));
    for (start, has_subject) in [(Offset::new(4), true), (Offset::new(5), false)] {
        partition
            .set_assignment(Assignment { trimmed_to: start, purged_to: start, ..partition.assignment() }, None)
            .await;
        node.advance(Duration::from_mins(1));
        partition.settle().await;
        assert_eq!(has_plain_subject(&volume), has_subject, "{start}");
    }
}

#[tokio::test]
async fn a_stop_stores_an_index_that_was_rebuilt() {
    let keys = KeyRing::default();
    let volume = stopped_stream(&keys).await;
    volume.directory(&spec(0).directory).remove("subjects").unwrap();
    let (_node, partition) = start(&volume, &keys, Some(3));
    partition.refresh_index().await.unwrap();
    partition.shutdown().await;
    assert!(has_plain_subject(&volume));
}
