//! Consumer groups.

use liftbridge_tests::api::{assert_refused, create, open, publish_values, subscribe, wire};
use tonic::Code::{Cancelled, FailedPrecondition, InvalidArgument, NotFound, Ok as Done};
use tonic::Status;

use super::Fixture;

const GROUP: &str = "my group/1";

impl Fixture {
    async fn join(&mut self, consumer: &str, streams: &[&str]) -> Result<wire::JoinConsumerGroupResponse, Status> {
        let streams = streams.iter().map(|name| (*name).to_owned()).collect();
        let (group_id, consumer_id) = (GROUP.to_owned(), consumer.to_owned());
        let request = wire::JoinConsumerGroupRequest { group_id, consumer_id, streams, replaces: false };
        Ok(self.client.join_consumer_group(request).await?.into_inner())
    }

    async fn leave(&mut self, consumer: &str) -> Result<(), Status> {
        let (group_id, consumer_id) = (GROUP.to_owned(), consumer.to_owned());
        let request = wire::LeaveConsumerGroupRequest { group_id, consumer_id, joined_at: 0 };
        self.client.leave_consumer_group(request).await.map(drop)
    }

    /// What a consumer reads, as `bar 0 1, foo 0`.
    async fn assigned(&mut self, consumer: &str, epoch: u64) -> Result<String, Status> {
        let (group_id, consumer_id) = (GROUP.to_owned(), consumer.to_owned());
        let request = wire::FetchConsumerGroupAssignmentsRequest { group_id, consumer_id, epoch, joined_at: 0 };
        let assigned = self.client.fetch_consumer_group_assignments(request).await?.into_inner();
        assert_eq!(assigned.epoch, epoch);
        let of_stream = |read: &wire::PartitionAssignment| {
            let numbers: String = read.partitions.iter().map(|number| format!(" {number}")).collect();
            format!("{}{numbers}", read.stream)
        };
        Ok(assigned.assignments.iter().map(of_stream).collect::<Vec<_>>().join(", "))
    }

    async fn group(&mut self) -> wire::ConsumerGroupMetadata {
        let request = wire::FetchMetadataRequest { streams: vec!["foo".to_owned()], groups: vec![GROUP.to_owned()] };
        self.client.fetch_metadata(request).await.unwrap().into_inner().group_metadata.remove(0)
    }
}

/// From the first member to the last.
#[tokio::test]
async fn members_come_and_go_and_share_what_they_read() {
    let mut fixture = Fixture::start().await;
    create(&mut fixture.client, "foo", 2).await;
    create(&mut fixture.client, "bar", 2).await;
    let alone = fixture.join("cons1", &["foo", "bar", "foo"]).await.unwrap();
    assert_eq!((alone.consumer_timeout, alone.coordinator_timeout), (15_000_000_000, 15_000_000_000));
    assert_eq!(fixture.assigned("cons1", alone.epoch).await.unwrap(), "bar 0 1, foo 0 1");

    let both = fixture.join("cons2", &["foo"]).await.unwrap();
    assert!(both.epoch > alone.epoch);
    let old = fixture.assigned("cons1", alone.epoch).await;
    assert_refused(old, FailedPrecondition, "client-provided group epoch differs from broker group epoch");
    let told = fixture.group().await;
    assert_eq!((&told.coordinator, told.epoch), (&both.coordinator, both.epoch));
    assert_eq!(fixture.assigned("cons1", both.epoch).await.unwrap(), "bar 0 1");
    assert_eq!(fixture.assigned("cons2", both.epoch).await.unwrap(), "foo 0 1");

    fixture.leave("cons2").await.unwrap();
    let epoch = fixture.group().await.epoch;
    assert_eq!(fixture.assigned("cons1", epoch).await.unwrap(), "bar 0 1, foo 0 1");
    let delete = wire::DeleteStreamRequest { name: "bar".to_owned() };
    fixture.client.delete_stream(delete).await.unwrap();
    let epoch = fixture.group().await.epoch;
    assert_eq!(fixture.assigned("cons1", epoch).await.unwrap(), "foo 0 1");
    fixture.leave("cons1").await.unwrap();
    assert_eq!(fixture.group().await.error(), wire::consumer_group_metadata::Error::UnknownGroup);
}

#[tokio::test]
async fn invalid_requests_are_refused_with_the_codes_and_texts_that_clients_know() {
    let mut fixture = Fixture::start().await;
    create(&mut fixture.client, "foo", 1).await;
    let nothing = fixture.client.join_consumer_group(wire::JoinConsumerGroupRequest::default()).await;
    assert_refused(nothing, InvalidArgument, "No groupId provided");
    assert_refused(fixture.join("", &["foo"]).await, InvalidArgument, "No consumerId provided");
    assert_refused(fixture.join("a", &[]).await, InvalidArgument, "No streams provided");
    assert_refused(fixture.join("a", &["foo", "nope"]).await, FailedPrecondition, "stream does not exist");
    assert_refused(fixture.leave("a").await, NotFound, "consumer group does not exist");
    assert_refused(fixture.assigned("a", 1).await, NotFound, "consumer group does not exist");

    let joined = fixture.join("a", &["foo"]).await.unwrap();
    let twice = "consumer is already a member of the consumer group";
    assert_refused(fixture.join("a", &["foo"]).await, FailedPrecondition, twice);
    let stranger = "consumer is not a member of the consumer group";
    assert_refused(fixture.leave("b").await, FailedPrecondition, stranger);
    assert_refused(fixture.assigned("b", joined.epoch).await, FailedPrecondition, stranger);
    let report = |group: &str, consumer: &str| wire::ReportConsumerGroupCoordinatorRequest {
        group_id: group.to_owned(),
        consumer_id: consumer.to_owned(),
        coordinator: joined.coordinator.clone(),
        epoch: joined.epoch,
    };
    let client = &mut fixture.client;
    let refused = client.report_consumer_group_coordinator(report("g", "a")).await;
    assert_refused(refused, FailedPrecondition, "No such consumer group g");
    let refused = client.report_consumer_group_coordinator(report(GROUP, "b")).await;
    assert_refused(refused, FailedPrecondition, "Consumer b is not a member of consumer group my group/1");
    let refused = client.report_consumer_group_coordinator(report(GROUP, "a")).await;
    assert_refused(refused, FailedPrecondition, "No group coordinator candidates");
}

#[tokio::test]
async fn a_partition_is_read_by_the_member_that_it_is_assigned_to() {
    let mut fixture = Fixture::start().await;
    create(&mut fixture.client, "foo", 1).await;
    publish_values(&mut fixture.client, "foo", 0, &["x"]).await;
    let reading = |consumer_id: &str, group_epoch| {
        let (group_id, consumer_id) = (GROUP.to_owned(), consumer_id.to_owned());
        let consumer = Some(wire::Consumer { group_id, group_epoch, consumer_id });
        wire::SubscribeRequest {
            stop_position: wire::StopPosition::StopOnCancel.into(),
            consumer,
            ..subscribe("foo", 0)
        }
    };
    let nameless = open(&mut fixture.client, reading("", 1)).await;
    let text = "Consumer id cannot be empty when group id is provided";
    assert_refused(nameless.map(drop), InvalidArgument, text);
    let not_assigned = "Consumer is not currently assigned this partition";
    let stranger = open(&mut fixture.client, reading("a", 0)).await.map(drop);
    assert_refused(stranger, FailedPrecondition, not_assigned);
    let alone = fixture.join("a", &["foo"]).await.unwrap().epoch;
    let first = open(&mut fixture.client, reading("a", alone)).await.unwrap();
    let both = fixture.join("b", &["foo"]).await.unwrap().epoch;
    for request in [reading("b", both), reading("b", u64::MAX), reading("a", u64::MAX)] {
        let refused = open(&mut fixture.client, request).await.map(drop);
        assert_refused(refused, FailedPrecondition, not_assigned);
    }
    fixture.leave("a").await.unwrap();
    let epoch = fixture.group().await.epoch;
    let (messages, end) = first.to_end().await;
    assert_eq!((messages.len() <= 1, end.code()), (true, Cancelled));
    let mut second = open(&mut fixture.client, reading("b", epoch)).await.unwrap();
    assert_eq!(second.next().await.unwrap().value, "x");
    let _third = open(&mut fixture.client, reading("b", epoch)).await.unwrap();
    assert_eq!(second.to_end().await.1.code(), Done);
}
