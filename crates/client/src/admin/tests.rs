//! Tests which servers get the requests of administrators, and what their answers mean.

use liftbridge_types::Offset;
use tonic::Status;

use super::*;
use crate::error::{ExplainError, PartitionName, RouteError};
use crate::testing::MockBroker;

fn first() -> PartitionId {
    PartitionId::default()
}

/// Sets what this broker answers about a partition.
fn says(broker: &MockBroker, waits_for: &str) {
    let told = wire::ExplainPartitionResponse {
        stream: "foo".to_owned(),
        answered_by: broker.id(),
        waits_for: vec![waits_for.to_owned()],
        ..wire::ExplainPartitionResponse::default()
    };
    broker.script().admin.explanations.push_back(Ok(told));
}

fn refuses(broker: &MockBroker, status: Status) {
    broker.script().admin.explanations.push_back(Err(status));
}

/// For each request about a partition, whether it asked only for what the metadata log says.
fn asked(broker: &MockBroker) -> Vec<bool> {
    broker.script().admin.explain_asked.iter().map(|request| request.agreed_only).collect()
}

#[tokio::test]
async fn a_page_of_the_status_is_asked_for_and_read() {
    let broker = MockBroker::start().await;
    let member = wire::ClusterMember {
        id: "a".to_owned(),
        state: wire::MemberState::Fenced.into(),
        vote: 77,
        port: 70_000,
        rack: "r1".to_owned(),
        ..wire::ClusterMember::default()
    };
    let troubled = |partition| wire::TroubledPartition { partition, ..wire::TroubledPartition::default() };
    broker.script().admin.status = wire::ClusterStatusResponse {
        members: vec![member],
        troubled: vec![troubled(-1), troubled(3)],
        ..Default::default()
    };
    let status = broker.client().await.cluster_status(TroubledPage { skipped: 5, max: 7 }).await.unwrap();
    let page = wire::ClusterStatusRequest { troubled_max: 7, troubled_skipped: 5 };
    assert_eq!(broker.script().admin.pages_asked, [page]);
    assert_eq!((status.controller, status.counts), (None, PartitionCounts::default()));
    let member = &status.members[0];
    assert_eq!((member.state, member.vote, member.port), (MemberState::Fenced, MemberVote::Unknown, 0));
    assert_eq!((member.rack.as_deref(), member.peer_address.as_deref()), (Some("r1"), None));
    assert_eq!(status.troubled.iter().map(|partition| partition.partition.get()).collect::<Vec<_>>(), [3]);
}

/// The description of this broker as a member of the cluster: its id and address.
fn member(broker: &MockBroker) -> wire::ClusterMember {
    wire::ClusterMember {
        id: broker.id(),
        host: broker.address.ip().to_string(),
        port: broker.address.port().into(),
        ..wire::ClusterMember::default()
    }
}

#[tokio::test]
async fn every_member_is_asked_how_its_own_files_are() {
    let (broker, other, away) = {
        let broker = MockBroker::start().await;
        (broker.clone(), broker.start_another().await, broker.start_another().await)
    };
    let client = broker.client().await;
    let unreachable = wire::ClusterMember { id: "joining".to_owned(), ..wire::ClusterMember::default() };
    let says = |of: &MockBroker, storage| wire::ClusterStatusResponse {
        answered_by: of.id(),
        members: vec![member(&broker), member(&other), member(&away), unreachable.clone()],
        storage,
        ..wire::ClusterStatusResponse::default()
    };
    broker.script().admin.status = says(&broker, None);
    let replica = |partition| wire::TroubledReplica { partition, ..wire::TroubledReplica::default() };
    let troubles = wire::StorageTroubles {
        metadata_failure: Some("disk gone".to_owned()),
        offline: 7,
        replicas: vec![replica(-1), replica(3)],
        ..wire::StorageTroubles::default()
    };
    other.script().admin.status = says(&other, Some(troubles));
    // The first server that the client asks gets one request, or two if it is this one.
    away.script().refusals.extend([Status::unavailable("away"), Status::unavailable("away")]);

    let survey = client.survey_cluster(TroubledPage { skipped: 1, max: 2 }).await.unwrap();
    let page = wire::ClusterStatusRequest { troubled_max: 2, troubled_skipped: 1 };
    for asked in [&broker, &other, &away] {
        let pages_asked = asked.script().admin.pages_asked.clone();
        assert!(!pages_asked.is_empty() && pages_asked.iter().all(|asked| *asked == page), "{pages_asked:?}");
    }
    let [first, second, third] = &survey.servers[..] else { panic!("{:?}", survey.servers) };
    assert_eq!((&first.id, &first.storage), (&broker.id(), &Ok(StorageTroubles::default())), "it is too old to say");
    let told = second.storage.as_ref().unwrap();
    assert_eq!((told.metadata_failure.as_deref(), told.offline, told.damaged), (Some("disk gone"), 7, 0));
    assert_eq!(told.replicas.iter().map(|replica| replica.partition.get()).collect::<Vec<_>>(), [3]);
    assert_eq!(third.storage.as_ref().unwrap_err().message, "away");
}

#[tokio::test]
async fn a_survey_has_the_status_of_a_member_that_is_not_cut_off() {
    let broker = MockBroker::start().await;
    let other = broker.start_another().await;
    for (of, cut_off) in [(&broker, true), (&other, false)] {
        of.script().admin.status = wire::ClusterStatusResponse {
            answered_by: of.id(),
            controller: other.id(),
            cut_off,
            members: vec![member(&broker), member(&other)],
            findings: Some(wire::HealthFindings::default()),
            ..wire::ClusterStatusResponse::default()
        };
    }
    let health = broker.client().await.survey_health(TroubledPage { skipped: 0, max: 1 }).await.unwrap();
    assert_eq!(health.survey.status.answered_by, other.id());
    assert_eq!([&broker, &other].map(|of| health.findings[&of.id()].is_cut_off), [true, false]);
}

#[tokio::test]
async fn during_an_upgrade_a_survey_has_the_status_of_a_member_with_findings() {
    let broker = MockBroker::start().await;
    let other = broker.start_another().await;
    for (of, findings) in [(&broker, None), (&other, Some(wire::HealthFindings::default()))] {
        of.script().admin.status = wire::ClusterStatusResponse {
            answered_by: of.id(),
            controller: broker.id(),
            members: vec![member(&broker), member(&other)],
            findings,
            ..wire::ClusterStatusResponse::default()
        };
    }
    let health = broker.client().await.survey_health(TroubledPage { skipped: 0, max: 1 }).await.unwrap();
    assert_eq!(health.survey.status.answered_by, other.id());
}

#[tokio::test]
async fn a_member_that_cannot_be_removed_says_why() {
    let broker = MockBroker::start().await;
    let client = broker.client().await;
    broker.script().refusals.extend([Status::not_found("no member `b`"), Status::failed_precondition("it runs")]);
    let missing = client.remove_member("b", false).await.unwrap_err();
    assert_eq!(missing, RemoveMemberError::NotFound { id: "b".to_owned() });
    let refused = client.remove_member("b", true).await.unwrap_err();
    assert_eq!(refused.to_string(), "cannot remove `b`: it runs");
    client.remove_member("b", true).await.unwrap();
    let forced: Vec<bool> = broker.script().admin.removed.iter().map(|request| request.force).collect();
    assert_eq!(forced, [false, true, true]);
}

#[tokio::test]
async fn a_partition_is_explained_by_its_leader() {
    let broker = MockBroker::start().await;
    let leader = broker.start_another().await;
    broker.has_stream_led_by("foo", 1, &leader);
    says(&leader, "its own disk");
    let told = broker.client().await.explain_partition("foo", first()).await.unwrap();
    assert_eq!((told.answered_by, told.waits_for), (leader.id(), vec!["its own disk".to_owned()]));
    assert_eq!((asked(&broker), asked(&leader)), (vec![], vec![false]));
}

/// A replica that refuses the records of its leader does not tell the leader why.
#[tokio::test]
async fn a_replica_that_is_out_of_sync_says_how_its_files_are() {
    let broker = MockBroker::start().await;
    let other = broker.start_another().await;
    broker.has_stream("foo", 1);
    let replica = |id: String, in_sync| wire::ExplainedReplica { id, in_sync, ..wire::ExplainedReplica::default() };
    let told = wire::ExplainPartitionResponse {
        stream: "foo".to_owned(),
        answered_by: broker.id(),
        replicas: vec![replica(broker.id(), true), replica(other.id(), false), replica("away".to_owned(), false)],
        log: Some(wire::ExplainedLog::default()),
        ..wire::ExplainPartitionResponse::default()
    };
    broker.script().admin.explanations.push_back(Ok(told));
    let storage = wire::ReplicaStorage { offline: Some("sync failed".to_owned()), ..wire::ReplicaStorage::default() };
    let of_other = wire::ExplainPartitionResponse {
        stream: "foo".to_owned(),
        answered_by: other.id(),
        storage: Some(storage),
        own_log_end: Some(7),
        ..wire::ExplainPartitionResponse::default()
    };
    other.script().admin.explanations.push_back(Ok(of_other));
    let told = broker.client().await.explain_partition("foo", first()).await.unwrap();
    let said = told.replicas.into_iter().map(|replica| {
        let reason = replica.storage.and_then(|storage| storage.offline);
        reason.zip(replica.durable_end)
    });
    assert_eq!(said.collect::<Vec<_>>(), [None, Some(("sync failed".to_owned(), Offset::new(7))), None]);
    assert_eq!((asked(&broker), asked(&other)), (vec![false], vec![true]));
}

#[tokio::test]
async fn a_leader_that_has_changed_is_looked_for() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    refuses(&broker, Status::failed_precondition("partition is led by `b`"));
    says(&broker, "nothing");
    let told = broker.client().await.explain_partition("foo", first()).await.unwrap();
    assert_eq!((told.answered_by, told.leader_failure), (broker.id(), None));
    assert_eq!(asked(&broker), [false, false]);
}

#[tokio::test]
async fn when_the_leader_does_not_answer_another_broker_says_what_is_agreed_on() {
    let broker = MockBroker::start().await;
    let leader = broker.start_another().await;
    broker.has_stream_led_by("foo", 1, &leader);
    refuses(&leader, Status::unavailable("away"));
    says(&broker, "too few");
    let told = broker.client().await.explain_partition("foo", first()).await.unwrap();
    assert_eq!((told.answered_by, told.leader_failure.unwrap().message), (broker.id(), "away".to_owned()));
    assert_eq!((asked(&broker), asked(&leader)), (vec![true], vec![false]));
}

#[tokio::test]
async fn a_partition_without_a_leader_is_explained_by_any_broker() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    broker.edit_partition("foo", 0, |partition| partition.leader = String::new());
    says(&broker, "no server leads it");
    let told = broker.client().await.explain_partition("foo", first()).await.unwrap();
    assert_eq!((told.waits_for, told.leader_failure), (vec!["no server leads it".to_owned()], None));
    assert_eq!(asked(&broker), [true]);
}

#[tokio::test]
async fn unknown_partitions_are_not_explained() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    let client = broker.client().await;
    let error = client.explain_partition("bar", first()).await.unwrap_err();
    assert!(matches!(error, ExplainError::Route(RouteError::UnknownStream { .. })), "{error}");
    let error = client.explain_partition("foo", first()).await.unwrap_err();
    assert_eq!(error, ExplainError::NotFound(PartitionName::new("foo", first())));
}

#[tokio::test]
async fn a_leader_is_chosen_through_any_broker_and_a_refusal_names_the_other_candidates() {
    let broker = MockBroker::start().await;
    let client = broker.client().await;
    client.prefer_leader("foo", first(), "b").await.unwrap();
    let asked = wire::PreferLeaderRequest { stream: "foo".to_owned(), partition: 0, leader: "b".to_owned() };
    assert_eq!(broker.script().admin.preferred, [asked]);
    broker.script().refusals.extend([Status::failed_precondition("choose one of `a`"), Status::not_found("gone")]);
    let refused = client.prefer_leader("foo", first(), "b").await.unwrap_err();
    let (partition, reason) = (PartitionName::new("foo", first()), "choose one of `a`".to_owned());
    assert_eq!(refused, PreferLeaderError::Refused { partition: partition.clone(), reason });
    let missing = client.prefer_leader("foo", first(), "b").await.unwrap_err();
    assert_eq!(missing, PreferLeaderError::NotFound(partition));
}

#[tokio::test]
async fn a_leader_is_elected_through_any_broker_and_a_refusal_says_why() {
    let broker = MockBroker::start().await;
    let client = broker.client().await;
    assert_eq!(client.elect_leader("foo", first(), Some("b")).await, Ok(Some("b".to_owned())));
    assert_eq!(client.elect_leader("foo", first(), None).await, Ok(None), "it is gone again");
    let asked = [Some("b".to_owned()), None];
    let asked = asked.map(|leader| wire::ElectLeaderRequest { stream: "foo".to_owned(), partition: 0, leader });
    assert_eq!(broker.script().admin.elected, asked);
    broker.script().refusals.extend([Status::failed_precondition("it has a leader"), Status::not_found("gone")]);
    let refused = client.elect_leader("foo", first(), None).await.unwrap_err();
    let (partition, reason) = (PartitionName::new("foo", first()), "it has a leader".to_owned());
    assert_eq!(refused, ElectLeaderError::Refused { partition: partition.clone(), reason });
    let missing = client.elect_leader("foo", first(), None).await.unwrap_err();
    assert_eq!(missing, ElectLeaderError::NotFound(partition));
}
