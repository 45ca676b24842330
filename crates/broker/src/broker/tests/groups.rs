use liftbridge_metadata_raft as metadata;
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId};

use super::*;
use crate::config::GroupTimeouts;
use crate::peers::calls::AskReport;
use crate::reports::ReportTopic;
use crate::{
    FetchAssignments, FetchAssignmentsError, GroupDescription, JoinGroup, JoinGroupError, LeaveGroup, LeaveGroupError,
    ReportCoordinator, ReportCoordinatorError,
};

/// Long enough that a member that asks all the time does not fall silent on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(3);

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

fn consumer(id: &str) -> ConsumerId {
    ConsumerId::new(id).unwrap()
}

pub(super) async fn join(broker: &Broker, id: &str, streams: &[&str]) -> Result<GroupDescription, JoinGroupError> {
    let streams = streams.iter().map(|name| (*name).to_owned()).collect();
    let join = JoinGroup { group: group(), consumer: consumer(id), streams, replaces: false };
    broker.groups().join_group(Authorized::internal(join)).await
}

pub(super) async fn leave(broker: &Broker, id: &str) -> Result<(), LeaveGroupError> {
    broker
        .groups()
        .leave_group(Authorized::internal(LeaveGroup { group: group(), consumer: consumer(id), joined_at: None }))
        .await
}

/// Removes a member from the group, as if it had been silent for too long.
pub(super) async fn put_out(broker: &Broker, id: &str) {
    let silent_at = known(broker).map(|group| group.epoch);
    let leave = metadata::LeaveGroup { group: group(), consumer: consumer(id), silent_at, joined_at: None };
    broker.node.member.agreement.reach(metadata::Command::LeaveGroup(leave)).await.unwrap();
}

/// Makes a member read partition 0 of `orders` from an offset.
pub(super) async fn subscribe_as(
    id: &str,
    epoch: GroupEpoch,
    broker: &Broker,
    start: i64,
) -> Result<Subscription, SubscribeError> {
    let group = Some(GroupReader { group: group(), consumer: consumer(id), epoch });
    let (start, stop) = (StartPosition::Offset(start), StopPosition::OnCancel);
    broker.reading().subscribe(Authorized::internal(Subscribe { start, stop, group, ..reading("orders", 0) })).await
}

/// The partitions assigned to a member, as `orders0 orders1`.
pub(super) async fn assigned(broker: &Broker, id: &str, epoch: GroupEpoch) -> Result<String, FetchAssignmentsError> {
    let fetch = FetchAssignments { group: group(), consumer: consumer(id), epoch, joined_at: None };
    let assigned = broker.groups().fetch_assignments(Authorized::internal(fetch)).await?;
    let partitions =
        assigned.partitions.iter().flat_map(|(stream, ids)| ids.iter().map(move |id| format!("{stream}{id}")));
    Ok(partitions.collect::<Vec<_>>().join(" "))
}

fn known(broker: &Broker) -> Option<GroupDescription> {
    broker.groups().describe_group(&Authorized::internal(()), "g")
}

async fn start_with_orders(timeouts: GroupTimeouts) -> Broker {
    let config = BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap());
    let broker = Broker::start(BrokerConfig { group_timeouts: timeouts, ..config }).await.unwrap();
    create(&broker, CreateStream { partitions: 4, ..stream("orders") }).await;
    broker
}

/// A client joins again if it has lost the answer or has crashed.
#[tokio::test]
async fn a_member_takes_its_own_place_if_it_says_so() {
    let broker = start_with_orders(GroupTimeouts::default()).await;
    let before = join(&broker, "a", &["orders"]).await.unwrap();
    let again =
        JoinGroup { group: group(), consumer: consumer("a"), streams: vec!["orders".to_owned()], replaces: true };
    let after = broker.groups().join_group(Authorized::internal(again)).await.unwrap();
    assert!(after.epoch > before.epoch);
    assert_eq!(assigned(&broker, "a", after.epoch).await.unwrap(), "orders0 orders1 orders2 orders3");
    assert!(subscribe_as("a", before.epoch, &broker, 0).await.is_err(), "the one before reads nothing more");
    for (joined_at, is_member) in [(before.epoch, false), (after.epoch, true)] {
        let (group, consumer, joined_at) = (group(), consumer("a"), Some(joined_at));
        let fetch = FetchAssignments { group, consumer, epoch: after.epoch, joined_at };
        assert_eq!(broker.groups().fetch_assignments(Authorized::internal(fetch)).await.is_ok(), is_member);
    }
    stop(broker).await;
}

#[tokio::test]
async fn members_share_the_partitions_and_hear_of_changes_by_the_epoch() {
    let broker = start_with_orders(GroupTimeouts::default()).await;
    assert_eq!(join(&broker, "c1", &["bills"]).await, Err(JoinGroupError::StreamNotFound));
    let alone = join(&broker, "c1", &["orders"]).await.unwrap();
    assert_eq!(alone.coordinator.as_ref(), Some(broker.id()));
    assert_eq!(assigned(&broker, "c1", alone.epoch).await.unwrap(), "orders0 orders1 orders2 orders3");
    assert_eq!(join(&broker, "c1", &["orders"]).await, Err(JoinGroupError::AlreadyInGroup));
    let both = join(&broker, "c2", &["orders"]).await.unwrap();
    assert_eq!(assigned(&broker, "c1", alone.epoch).await, Err(FetchAssignmentsError::OtherEpoch));
    assert_eq!(known(&broker), Some(both.clone()));
    assert_eq!(assigned(&broker, "c1", both.epoch).await.unwrap(), "orders0 orders1");
    assert_eq!(assigned(&broker, "c2", both.epoch).await.unwrap(), "orders2 orders3");
    assert_eq!(assigned(&broker, "c3", both.epoch).await, Err(FetchAssignmentsError::NotInGroup));
    leave(&broker, "c1").await.unwrap();
    assert_eq!(leave(&broker, "c1").await, Err(LeaveGroupError::NotInGroup));
    leave(&broker, "c2").await.unwrap();
    assert_eq!(assigned(&broker, "c2", both.epoch).await, Err(FetchAssignmentsError::GroupNotFound));
    assert_eq!(leave(&broker, "c2").await, Err(LeaveGroupError::GroupNotFound));
    stop(broker).await;
}

#[tokio::test]
async fn a_member_that_is_silent_for_too_long_leaves_its_partitions_to_the_others() {
    let broker = start_with_orders(GroupTimeouts { consumer: TIMEOUT, ..GroupTimeouts::default() }).await;
    join(&broker, "silent", &["orders"]).await.unwrap();
    let both = join(&broker, "lively", &["orders"]).await.unwrap();
    let begun = Instant::now();
    let has_all = async {
        let mut epoch = both.epoch;
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        loop {
            match assigned(&broker, "lively", epoch).await {
                Ok(all) if all == "orders0 orders1 orders2 orders3" => return,
                Ok(_) => _ = looks.tick().await,
                Err(FetchAssignmentsError::OtherEpoch) => epoch = known(&broker).unwrap().epoch,
                Err(error) => panic!("{error}"),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), has_all).await.expect("the silent one is put out");
    assert!(begun.elapsed() >= TIMEOUT, "not before its time: {:?}", begun.elapsed());
    stop(broker).await;
}

/// Existing clients do not join again by themselves.
#[tokio::test]
async fn an_existing_client_that_was_put_out_is_a_member_again_when_it_asks_what_to_read() {
    let broker = start_with_orders(GroupTimeouts::default()).await;
    let before = join(&broker, "a", &["orders"]).await.unwrap().epoch;
    put_out(&broker, "a").await;
    assert_eq!(known(&broker), None);
    let fetch = FetchAssignments { group: group(), consumer: consumer("a"), epoch: before, joined_at: Some(before) };
    let told = broker.groups().fetch_assignments(Authorized::internal(fetch)).await;
    assert_eq!(told, Err(FetchAssignmentsError::GroupNotFound), "it joins again by itself");
    assert_eq!(assigned(&broker, "a", before).await, Err(FetchAssignmentsError::OtherEpoch));
    let epoch = known(&broker).unwrap().epoch;
    assert_eq!(assigned(&broker, "a", epoch).await.unwrap(), "orders0 orders1 orders2 orders3");
    put_out(&broker, "a").await;
    leave(&broker, "a").await.unwrap();
    assert_eq!(assigned(&broker, "a", epoch).await, Err(FetchAssignmentsError::GroupNotFound), "it has gone for good");
    stop(broker).await;
}

/// A frozen member does not know that it was put out, and another member may come late or never.
#[tokio::test]
async fn a_member_that_was_put_out_reads_nothing_more() {
    let broker = start_with_orders(GroupTimeouts::default()).await;
    let epoch = join(&broker, "a", &["orders"]).await.unwrap().epoch;
    let mut reader = subscribe_as("a", epoch, &broker, 0).await.unwrap();
    let waiting = tokio::spawn(async move { reader.next().await });
    put_out(&broker, "a").await;
    assert_eq!(waiting.await.unwrap().unwrap_err(), SubscriptionEnd::NotAssigned);
    // Clients that have lost their server subscribe again with the epoch that they knew before.
    assert_eq!(assigned(&broker, "a", epoch).await, Err(FetchAssignmentsError::OtherEpoch));
    assert_eq!(subscribe_as("a", epoch, &broker, 0).await.unwrap_err(), SubscribeError::NotAssigned);
    stop(broker).await;
}

#[tokio::test]
async fn a_member_that_asks_by_an_old_epoch_is_not_silent() {
    let broker = start_with_orders(GroupTimeouts { consumer: TIMEOUT, ..GroupTimeouts::default() }).await;
    let old = join(&broker, "behind", &["orders"]).await.unwrap().epoch;
    join(&broker, "silent", &["orders"]).await.unwrap();
    let put_out = async {
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        while known(&broker).is_some_and(|group| group.member_count == 2) {
            assert_eq!(assigned(&broker, "behind", old).await, Err(FetchAssignmentsError::OtherEpoch));
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), put_out).await.expect("the silent one is put out");
    leave(&broker, "behind").await.expect("it is still a member");
    stop(broker).await;
}

/// Existing clients do not subscribe again after their subscription has ended, until the partition is assigned to
/// them anew.
#[tokio::test]
async fn a_partition_that_its_member_does_not_read_is_taken_from_it_and_given_back() {
    let broker = start_with_orders(GroupTimeouts { consumer: TIMEOUT, ..GroupTimeouts::default() }).await;
    let epoch = join(&broker, "a", &["orders"]).await.unwrap().epoch;
    let _reader = subscribe_as("a", epoch, &broker, 0).await.unwrap();
    let all = "orders0 orders1 orders2 orders3";
    let taken = async {
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        loop {
            let assigned = assigned(&broker, "a", epoch).await.unwrap();
            if assigned != all {
                return assigned;
            }
            looks.tick().await;
        }
    };
    let left = tokio::time::timeout(Duration::from_secs(60), taken).await.expect("the member reads only one of them");
    assert_eq!(left, "orders0");
    assert_eq!(assigned(&broker, "a", epoch).await.unwrap(), all);
    stop(broker).await;
}

#[tokio::test]
async fn the_only_broker_is_reported_in_vain() {
    let broker = start_with_orders(GroupTimeouts::default()).await;
    let joined = join(&broker, "c1", &["orders"]).await.unwrap();
    let report = |coordinator: &str, epoch| {
        let coordinator = BrokerId::new(coordinator).unwrap();
        let report = ReportCoordinator { group: group(), consumer: consumer("c1"), coordinator, epoch };
        broker.groups().report_coordinator(Authorized::internal(report))
    };
    assert_eq!(report("a", joined.epoch).await, Err(ReportCoordinatorError::NoCoordinator));
    let mismatch = report("b", GroupEpoch::new(1)).await.unwrap_err().to_string();
    let expected = format!(
        "Coordinator generation mismatch, current coordinator: a epoch: {}, got coordinator: b epoch: 1",
        joined.epoch
    );
    assert_eq!(mismatch, expected);
    stop(broker).await;
}

#[tokio::test]
async fn a_partition_is_read_by_the_member_that_it_is_assigned_to() {
    let broker = start_with_orders(GroupTimeouts::default()).await;
    let alone = join(&broker, "b", &["orders"]).await.unwrap().epoch;
    let mut first = subscribe_as("b", alone, &broker, 0).await.unwrap();
    let refused = async |id: &str, epoch: GroupEpoch| {
        assert_eq!(subscribe_as(id, epoch, &broker, 0).await.unwrap_err(), SubscribeError::NotAssigned);
    };
    refused("absent", alone).await;
    refused("b", GroupEpoch::new(u64::MAX)).await;
    publish_ok(&broker, "orders", 0, "x").await;
    assert_eq!(first.next().await.unwrap()[0].value, "x", "no other member has taken it over");
    // Partitions 0 and 1 stay with `b` when `a` joins. They go to `a` when `b` leaves.
    let both = join(&broker, "a", &["orders"]).await.unwrap().epoch;
    refused("a", both).await;
    leave(&broker, "b").await.unwrap();
    let epoch = known(&broker).unwrap().epoch;
    refused("b", epoch).await;
    assert_eq!(first.next().await.unwrap_err(), SubscriptionEnd::NotAssigned);
    let mut second = subscribe_as("a", epoch, &broker, 0).await.unwrap();
    assert_eq!(second.next().await.unwrap()[0].value, "x");
    // A subscription that waits for the next message also ends when the same member subscribes again.
    let waiting = tokio::spawn(async move { second.next().await });
    let _third = subscribe_as("a", epoch, &broker, 0).await.unwrap();
    assert_eq!(waiting.await.unwrap().unwrap_err(), SubscriptionEnd::Superseded);
    stop(broker).await;
}

/// Existing clients do not ask to resume a paused partition, and do not subscribe again when a pause has ended
/// their subscription.
#[tokio::test]
async fn a_partition_that_has_paused_itself_is_woken_by_a_group_and_sends_it_back_when_it_does_so_again() {
    let broker = start(&MemoryVolume::new()).await;
    let overrides = SettingOverrides { auto_pause_time: Some(Duration::from_hours(1)), ..SettingOverrides::default() };
    create(&broker, CreateStream { overrides, ..stream("orders") }).await;
    publish_ok(&broker, "orders", 0, "x").await;
    let epoch = join(&broker, "a", &["orders"]).await.unwrap().epoch;
    let pause_itself = async || {
        let (name, at) = (StreamName::new("orders").unwrap(), broker.node.replicas.clock.now());
        let pause = metadata::PauseStream { name, partitions: Vec::new(), resume_all: None, at };
        broker.node.member.agreement.reach(metadata::Command::PauseStream(pause)).await.unwrap();
    };
    for _ in 0..2 {
        pause_itself().await;
        let mut reader = subscribe_as("a", epoch, &broker, 0).await.unwrap();
        assert_eq!(reader.next().await.unwrap()[0].value, "x");
        pause_itself().await;
        assert_eq!(reader.next().await.unwrap_err(), SubscriptionEnd::PausedItself);
    }
    // An operator's pause counts for the group, even if the partition had paused automatically before.
    pause(&broker, "orders", &[], false).await.unwrap();
    assert_eq!(subscribe_as("a", epoch, &broker, 0).await.unwrap_err(), SubscribeError::Paused);
    publish_ok(&broker, "orders", 0, "y").await;
    subscribe_as("a", epoch, &broker, 0).await.unwrap();
    stop(broker).await;
}

#[tokio::test]
async fn the_members_of_one_user_leave_room_for_others_and_show_in_the_report() {
    let volume = MemoryVolume::new();
    let broker = Broker::start(BrokerConfig::new(Arc::new(volume), BrokerId::new("a").unwrap())).await.unwrap();
    *broker.node.memberships.lock() = liftbridge_groups::members::Memberships::of_size(8 * 1024);
    let join_as = async |user: &str, group: usize, replaces: bool| {
        let group = GroupId::new(&format!("{user}{group}")).unwrap();
        let join = JoinGroup { group, consumer: consumer("c"), streams: Vec::new(), replaces };
        broker.groups().join_group(Authorized::by_gate(join, &liftbridge_auth::Owner::user(user))).await.map(drop)
    };
    let outcomes = futures_util::future::join_all((0..8).map(|group| join_as("ada", group, false))).await;
    assert_eq!(outcomes[..4], [const { Ok(()) }; 4]);
    assert_eq!(outcomes[4..], [const { Err(JoinGroupError::Full) }; 4]);
    assert_eq!((join_as("ada", 0, true).await, join_as("bob", 0, false).await), (Ok(()), Ok(())));
    let report =
        || broker.admin().report(AskReport { topic: ReportTopic::Server, index: metadata::LogIndex::default() });
    let troubles = report().await.troubles;
    assert!(troubles.len() == 1 && troubles[0].starts_with("warning: the user `ada`"), "{troubles:?}");
    for group in ["ada0", "ada1"] {
        let leave = LeaveGroup { group: GroupId::new(group).unwrap(), consumer: consumer("c"), joined_at: None };
        broker.groups().leave_group(Authorized::internal(leave)).await.unwrap();
    }
    assert_eq!((report().await.troubles, join_as("ada", 9, false).await), (Vec::new(), Ok(())));
    broker.shutdown(Shutdown::Fast).await;
}
