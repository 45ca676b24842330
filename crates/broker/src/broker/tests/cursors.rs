use liftbridge_types::{ConsumerId, GroupId, PartitionId, StreamId};

use super::groups::{join, leave, put_out, subscribe_as};
use super::*;
use crate::config::CursorsConfig;
use crate::directories;
use crate::{ConnectionId, CursorError, CursorName, FetchCursor, FoundCursor, SetCursor};

pub(super) const KEPT: CursorsConfig = CursorsConfig { partitions: 2, replicas: 3 };

async fn start_keeping_cursors(volume: &(impl Volume + Clone + 'static)) -> Broker {
    let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
    Broker::start(BrokerConfig { cursors: KEPT, ..config }).await.unwrap()
}

fn name(cursor: &str, partition: i32) -> CursorName {
    CursorName { cursor: cursor.to_owned(), stream: "orders".to_owned(), partition }
}

pub(super) async fn set(broker: &Broker, cursor: &str, partition: i32, position: i64) -> Result<(), CursorError> {
    let name = name(cursor, partition);
    broker
        .cursors()
        .set_cursor(Authorized::internal(SetCursor {
            name,
            position,
            stream: None,
            reset: false,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        }))
        .await
}

/// Moves group `g`, which has no members, in partition 0.
async fn reset(broker: &Broker, position: i64) -> Result<(), CursorError> {
    let name = name("__group:g", 0);
    broker
        .cursors()
        .set_cursor(Authorized::internal(SetCursor {
            name,
            position,
            stream: None,
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        }))
        .await
}

pub(super) async fn fetch(broker: &Broker, cursor: &str, partition: i32) -> Result<i64, CursorError> {
    Ok(find(broker, cursor, partition).await?.position)
}

async fn find(broker: &Broker, cursor: &str, partition: i32) -> Result<FoundCursor, CursorError> {
    broker
        .cursors()
        .fetch_cursor(Authorized::internal(FetchCursor {
            name: name(cursor, partition),
            reader: None,
            connection_id: None,
        }))
        .await
}

/// Stores a position of group `g` in `orders` that is beyond the end, as if messages had been lost since.
pub(super) async fn plant(broker: &Broker, partition: i32, stream: StreamId, position: u8) {
    let key = format!("__group:g,orders,{partition}");
    let value = [&[1, position, 0, 0, 0, 0, 0, 0, 0], &stream.get().to_le_bytes()[..]].concat();
    let kept_in = PartitionId::new(crc32fast::hash(key.as_bytes()) % KEPT.partitions).unwrap();
    let message = Message { key: Some(key.into()), value: value.into(), headers: Vec::new() };
    broker.own_streams().publish_own("__cursors", kept_in, message, AckPolicy::All).await.unwrap();
}

/// Creates a stream of ten messages for group `g` to read.
async fn create_read(broker: &Broker) {
    create(broker, stream("orders")).await;
    for _ in 0..10 {
        publish_ok(broker, "orders", 0, "x").await;
    }
}

#[tokio::test]
async fn a_cursor_is_where_it_was_set_last_also_after_a_restart() {
    let volume = MemoryVolume::new();
    let broker = start_keeping_cursors(&volume).await;
    assert_eq!(fetch(&broker, "c", 0).await, Ok(-1));
    for partition in 0..10 {
        for position in [7, 3 + i64::from(partition)] {
            set(&broker, "c", partition, position).await.unwrap();
        }
    }
    stop(broker).await;
    let broker = start_keeping_cursors(&volume).await;
    for partition in 0..10 {
        assert_eq!(fetch(&broker, "c", partition).await, Ok(3 + i64::from(partition)));
    }
    set(&broker, "c", 0, -1).await.unwrap();
    assert_eq!(fetch(&broker, "c", 0).await, Ok(-1));
    assert_eq!(fetch(&broker, "d", 1).await, Ok(-1));
    stop(broker).await;
}

#[tokio::test]
async fn a_group_goes_back_only_when_it_is_moved_which_it_is_without_members() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    join(&broker, "a", &["orders"]).await.unwrap();
    let group = "__group:g";
    let stays = Err(CursorError::GroupStays { group: "g".to_owned() });
    set(&broker, group, 0, 9).await.unwrap();
    assert_eq!(set(&broker, group, 0, 5).await, stays);
    set(&broker, "not a group's", 0, 9).await.unwrap();
    set(&broker, "not a group's", 0, 5).await.unwrap();
    assert_eq!((fetch(&broker, group, 0).await, fetch(&broker, "not a group's", 0).await), (Ok(9), Ok(5)));
    let has_members = Err(CursorError::GroupHasMembers { group: "g".to_owned() });
    assert_eq!((set(&broker, group, 0, -1).await, reset(&broker, 5).await), (has_members.clone(), has_members));
    leave(&broker, "a").await.unwrap();
    assert_eq!(set(&broker, group, 0, 5).await, stays);
    assert_eq!(fetch(&broker, group, 0).await, Ok(9));
    let beyond_end = CursorError::BeyondEnd { offset: Offset::new(10), log_end: Offset::new(10) };
    assert_eq!(reset(&broker, 10).await, Err(beyond_end));
    reset(&broker, 5).await.unwrap();
    assert_eq!(fetch(&broker, group, 0).await, Ok(5));
    set(&broker, group, 0, -1).await.unwrap();
    assert_eq!(fetch(&broker, group, 0).await, Ok(-1), "existing clients can delete it, and set it anew");
    stop(broker).await;
}

/// Existing clients do not say which member commits.
#[tokio::test]
async fn a_group_that_was_moved_goes_on_from_there_whatever_a_frozen_consumer_commits() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    let group = "__group:g";
    let epoch = join(&broker, "frozen", &["orders"]).await.unwrap().epoch;
    drop(subscribe_as("frozen", epoch, &broker, 0).await.unwrap());
    set(&broker, group, 0, 7).await.unwrap();
    leave(&broker, "frozen").await.unwrap();
    reset(&broker, 2).await.unwrap();
    let stays = Err(CursorError::GroupStays { group: "g".to_owned() });
    assert_eq!(set(&broker, group, 0, 8).await, stays);
    let epoch = join(&broker, "b", &["orders"]).await.unwrap().epoch;
    assert_eq!(set(&broker, group, 0, 8).await, stays);
    let mut reader = subscribe_as("b", epoch, &broker, 3).await.unwrap();
    let (next, given) = (Offset::new(9), Offset::new(3)..Offset::new(3));
    assert_eq!(set(&broker, group, 0, 8).await, Err(CursorError::NotGiven { group: "g".to_owned(), next, given }));
    assert_eq!(fetch(&broker, group, 0).await, Ok(2));
    reader.next().await.unwrap();
    set(&broker, group, 0, 4).await.unwrap();
    assert_eq!(fetch(&broker, group, 0).await, Ok(4));
    stop(broker).await;
}

/// The frozen member's subscription stayed open, and the member was given the message that it commits.
#[tokio::test]
async fn a_member_that_was_put_out_does_not_undo_a_move() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    let epoch = join(&broker, "frozen", &["orders"]).await.unwrap().epoch;
    let mut reader = subscribe_as("frozen", epoch, &broker, 0).await.unwrap();
    reader.next().await.unwrap();
    put_out(&broker, "frozen").await;
    reset(&broker, 2).await.unwrap();
    let stays = Err(CursorError::GroupStays { group: "g".to_owned() });
    assert_eq!(set(&broker, "__group:g", 0, 8).await, stays);
    assert_eq!(fetch(&broker, "__group:g", 0).await, Ok(2));
    stop(broker).await;
}

/// Both members were given the message that the frozen one commits.
#[tokio::test]
async fn a_member_that_wakes_up_while_another_one_replays_does_not_skip_the_rest_for_it() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    let (name, open) = (name("__group:g", 0), Arc::new(()));
    let ask = async |connection| {
        let connection_id = Some(ConnectionId::new(connection, &open));
        let fetch = FetchCursor { name: name.clone(), reader: None, connection_id };
        broker.cursors().fetch_cursor(Authorized::internal(fetch)).await.unwrap().position
    };
    let set = async |connection, position, reset| {
        let connection_id = Some(ConnectionId::new(connection, &open));
        let set = SetCursor {
            name: name.clone(),
            position,
            stream: None,
            reset,
            member: None,
            connection_id,
            owner: None,
            transaction: None,
            copy: None,
        };
        broker.cursors().set_cursor(Authorized::internal(set)).await
    };
    assert_eq!(ask(1).await, -1);
    let epoch = join(&broker, "frozen", &["orders"]).await.unwrap().epoch;
    subscribe_as("frozen", epoch, &broker, 0).await.unwrap().next().await.unwrap();
    put_out(&broker, "frozen").await;
    set(2, 2, true).await.unwrap();
    assert_eq!(ask(3).await, 2);
    let epoch = join(&broker, "b", &["orders"]).await.unwrap().epoch;
    let mut replaying = subscribe_as("b", epoch, &broker, 3).await.unwrap();
    replaying.next().await.unwrap();
    let late = Err(CursorError::FromBeforeMove { group: "g".to_owned() });
    assert_eq!(set(1, 8, false).await, late);
    let passed_on = SetCursor {
        name: name.clone(),
        position: 8,
        stream: None,
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    let asks_here = broker.cursors().set_cursor_for_another(passed_on, None).await;
    assert!(matches!(asks_here, Err(CursorError::NotLeader { .. })), "its connection is not known: {asks_here:?}");
    set(3, 4, false).await.unwrap();
    assert_eq!(ask(4).await, 4, "a monitor looks at its lag");
    assert_eq!(set(5, 8, false).await, late, "its connection is a new one");
    leave(&broker, "b").await.unwrap();
    assert_eq!(set(1, 8, false).await, late, "no member reads the partition now");
    set(3, 5, false).await.expect("it commits as it leaves");
    join(&broker, "frozen", &["orders"]).await.unwrap();
    assert_eq!(set(1, 8, false).await, late, "it is let in again and has not asked yet");
    assert_eq!(ask(1).await, 5);
    set(1, 8, false).await.expect("it begins anew as well");
    stop(broker).await;
}

/// Existing clients commit only after some seconds, and do not remember where they began.
#[tokio::test]
async fn a_member_that_takes_over_before_the_first_commit_begins_where_the_former_one_did() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    let read_new = async |id: &str| {
        let epoch = join(&broker, id, &["orders"]).await.unwrap().epoch;
        let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new(id).unwrap());
        let group = Some(GroupReader { group, consumer, epoch });
        let (start, stop) = (StartPosition::NewOnly, StopPosition::OnCancel);
        let subscribe = Subscribe { start, stop, group, ..reading("orders", 0) };
        broker.reading().subscribe(Authorized::internal(subscribe)).await.unwrap()
    };
    let mut first = read_new("a").await;
    assert_eq!((first.moved_to(), fetch(&broker, "__group:g", 0).await), (None, Ok(9)));
    publish_ok(&broker, "orders", 0, "between").await;
    assert_eq!(first.next().await.unwrap()[0].value, "between");
    leave(&broker, "a").await.unwrap();
    let mut second = read_new("b").await;
    assert_eq!(second.moved_to(), Some(Offset::new(10)));
    assert_eq!(second.next().await.unwrap()[0].value, "between");
    stop(broker).await;
}

#[tokio::test]
async fn a_position_in_a_deleted_stream_is_none_in_the_next_of_that_name() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    join(&broker, "a", &["orders"]).await.unwrap();
    set(&broker, "__group:g", 0, 9).await.unwrap();
    delete(&broker, "orders").await.unwrap();
    create_read(&broker).await;
    assert_eq!(fetch(&broker, "__group:g", 0).await, Ok(-1));
    set(&broker, "__group:g", 0, 1).await.unwrap();
    assert_eq!(fetch(&broker, "__group:g", 0).await, Ok(-1), "no member reads the new stream: this is for the old one");
    let epoch = broker.groups().describe_group(&Authorized::internal(()), "g").unwrap().epoch;
    subscribe_as("a", epoch, &broker, 0).await.unwrap().next().await.unwrap();
    set(&broker, "__group:g", 0, 1).await.unwrap();
    assert_eq!(fetch(&broker, "__group:g", 0).await, Ok(1));
    stop(broker).await;
}

#[tokio::test]
async fn a_late_commit_does_not_count_in_the_next_stream_of_that_name() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    create_read(&broker).await;
    join(&broker, "a", &["orders"]).await.unwrap();
    let read = find(&broker, "__group:g", 0).await.unwrap().stream;
    let commit = async |position, stream| {
        let name = name("__group:g", 0);
        broker
            .cursors()
            .set_cursor(Authorized::internal(SetCursor {
                name,
                position,
                stream,
                reset: false,
                member: None,
                connection_id: None,
                owner: None,
                transaction: None,
                copy: None,
            }))
            .await
            .unwrap();
        fetch(&broker, "__group:g", 0).await
    };
    assert_eq!(commit(3, read).await, Ok(3));
    delete(&broker, "orders").await.unwrap();
    assert_eq!(commit(4, read).await, Ok(3), "the stream is deleted, so no member reads it");
    assert_eq!(commit(4, None).await, Ok(3), "there is nothing to have read");
    create(&broker, stream("orders")).await;
    assert_eq!(commit(5, read).await, Ok(-1));
    assert_eq!(commit(6, None).await, Ok(-1), "the new stream is empty, so no member can have read so far");
    publish_ok(&broker, "orders", 0, "x").await;
    assert_eq!(commit(5, read).await, Ok(-1));
    stop(broker).await;
}

/// The group's position is stored, but the files of the partition are gone.
#[tokio::test]
async fn a_group_that_was_further_than_the_partition_goes_begins_with_what_is_really_there() {
    let volume = MemoryVolume::new();
    let broker = start_keeping_cursors(&volume).await;
    create_read(&broker).await;
    set(&broker, "__group:g", 0, 9).await.unwrap();
    let directory = directories::of_partition(
        broker.node.replicas.streams.get("orders").unwrap().id,
        &StreamName::new("orders").unwrap(),
        PartitionId::default(),
    );
    stop(broker).await;
    volume.remove_directory(&directory).unwrap();
    let broker = start_keeping_cursors(&volume).await;
    for text in ["new 0", "new 1", "new 2"] {
        publish_ok(&broker, "orders", 0, text).await;
    }
    let epoch = join(&broker, "a", &["orders"]).await.unwrap().epoch;
    let position = fetch(&broker, "__group:g", 0).await.unwrap();
    assert_eq!(position, 9);
    let mut reader = subscribe_as("a", epoch, &broker, position + 1).await.unwrap();
    assert_eq!(reader.moved_to(), Some(Offset::ZERO));
    assert_eq!(reader.next().await.unwrap()[0].value, "new 0");
    assert_eq!(fetch(&broker, "__group:g", 0).await, Ok(-2), "the next member begins there, too");
    set(&broker, "__group:g", 0, 1).await.unwrap();
    assert_eq!(fetch(&broker, "__group:g", 0).await, Ok(1), "what is committed now counts");
    // A member that has read everything begins at the end. Its position is not corrected.
    let caught_up = subscribe_as("a", epoch, &broker, 3).await.unwrap();
    assert_eq!((caught_up.moved_to(), fetch(&broker, "__group:g", 0).await), (None, Ok(1)));
    stop(broker).await;
    // The group begins where the present leadership began: it has read the messages before that.
    let broker = start_keeping_cursors(&volume).await;
    publish_ok(&broker, "orders", 0, "new 3").await;
    plant(&broker, 0, broker.node.replicas.streams.get("orders").unwrap().id, 8).await;
    let lost = subscribe_as("a", epoch, &broker, 9).await.unwrap();
    assert_eq!((lost.moved_to(), fetch(&broker, "__group:g", 0).await), (Some(Offset::new(3)), Ok(2)));
    // Only the offset that the reader asked for is wrong. The stored position is right and stays.
    let astray = subscribe_as("a", epoch, &broker, i64::MAX).await.unwrap();
    assert_eq!((astray.moved_to(), fetch(&broker, "__group:g", 0).await), (Some(Offset::new(3)), Ok(2)));
    stop(broker).await;
}

#[tokio::test]
async fn cursors_are_read_however_many_subscriptions_there_are() {
    let volume = MemoryVolume::new();
    let broker = start_keeping_cursors(&volume).await;
    set(&broker, "c", 0, 4).await.unwrap();
    stop(broker).await;
    let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
    let broker = Broker::start(BrokerConfig { cursors: KEPT, subscriptions_max: 0, ..config }).await.unwrap();
    assert_eq!(fetch(&broker, "c", 0).await, Ok(4));
    stop(broker).await;
}

/// The server is alone, so no other replica has the damaged records.
#[tokio::test]
async fn damage_costs_the_cursors_that_stood_there_and_no_others() {
    let volume = FaultyVolume::new(1);
    let start = async || {
        let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
        let cursors = CursorsConfig { partitions: 1, replicas: 1 };
        Broker::start(BrokerConfig { cursors, ..config }).await.unwrap()
    };
    let broker = start().await;
    for (cursor, position) in [("a", 1), ("b", 1), ("a", 2), ("b", 2)] {
        set(&broker, cursor, 0, position).await.unwrap();
    }
    let id = broker.node.replicas.streams.get("__cursors").unwrap().id;
    stop(broker).await;
    let directory = directories::of_partition(id, &StreamName::new("__cursors").unwrap(), PartitionId::default());
    let segment = "00000000000000000000.log";
    let file = volume.directory(&directory).open(segment).unwrap();
    let mut bytes = vec![0; usize::try_from(file.bytes().unwrap()).unwrap()];
    file.read_at(&mut bytes, 0).unwrap();
    let key = b"a,orders,0";
    let newest = bytes.windows(key.len()).rposition(|window| window == key).unwrap();
    volume.flip_bit(&format!("{directory}/{segment}"), newest as u64, 1).unwrap();
    let broker = start().await;
    assert_eq!(fetch(&broker, "a", 0).await, Ok(1), "the one before");
    assert_eq!(fetch(&broker, "b", 0).await, Ok(2));
    assert_eq!(fetch(&broker, "never set", 0).await, Ok(-1));
    set(&broker, "a", 0, 3).await.unwrap();
    assert_eq!(fetch(&broker, "a", 0).await, Ok(3));
    stop(broker).await;
}

#[tokio::test]
async fn a_paused_partition_is_resumed_for_its_cursors() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    set(&broker, "c", 0, 4).await.unwrap();
    pause(&broker, "__cursors", &[], true).await.unwrap();
    assert_eq!(fetch(&broker, "c", 0).await, Ok(4));
    pause(&broker, "__cursors", &[], true).await.unwrap();
    set(&broker, "c", 0, 5).await.unwrap();
    assert_eq!(fetch(&broker, "c", 0).await, Ok(5));
    stop(broker).await;
}

#[tokio::test]
async fn cursors_can_be_read_while_the_disk_is_full() {
    let volume = FaultyVolume::new(1);
    let broker = start_keeping_cursors(&volume).await;
    set(&broker, "c", 0, 0).await.unwrap();
    volume.limit_free_bytes(Some(0));
    // The log's last file has some room left.
    let mut stored = 0;
    while set(&broker, "c", 0, stored + 1).await.is_ok() {
        stored += 1;
    }
    assert_eq!(fetch(&broker, "c", 0).await, Ok(stored));
    volume.limit_free_bytes(None);
    stop(broker).await;
}

#[tokio::test]
async fn a_server_that_keeps_no_cursors_says_so() {
    let broker = start(&MemoryVolume::new()).await;
    assert_eq!(set(&broker, "c", 0, 1).await, Err(CursorError::NoStream));
    assert_eq!(fetch(&broker, "c", 0).await, Err(CursorError::NoStream));
    stop(broker).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_set_and_look_up_cursors_at_once_do_not_disturb_each_other() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    let consumers = (0..50).map(|partition| {
        let broker = broker.clone();
        tokio::spawn(async move {
            for position in 0..20 {
                set(&broker, "c", partition, position).await.unwrap();
                assert_eq!(fetch(&broker, "c", partition).await, Ok(position));
            }
        })
    });
    for consumer in consumers.collect::<Vec<_>>() {
        consumer.await.unwrap();
    }
    stop(broker).await;
}

#[tokio::test]
async fn clients_cannot_write_cursors_by_publishing_on_their_subject() {
    let broker = start_keeping_cursors(&MemoryVolume::new()).await;
    let cursors = broker.node.replicas.streams.get("__cursors").unwrap();
    for partition in &cursors.partitions {
        assert!(broker.node.replicas.subjects.route(partition.subject(), |_| true).is_empty());
    }
    assert!(broker.publishing().subject_subscribers().of(cursors.id).is_empty());
    stop(broker).await;
}
