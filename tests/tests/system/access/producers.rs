//! A producer belongs to its user, in every call that takes a stamp and on every server.

use std::path::Path;

use liftbridge_commitlog::{BatchBuilder, ProducerStamp};
use liftbridge_proto::v1::batches_client::BatchesClient;
use liftbridge_proto::v1::producers_client::ProducersClient;
use liftbridge_tests::admin::admin_offline;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage;
use liftbridge_tests::server::next_check;
use wire::publish_async_error::Code as AsyncCode;

use super::*;

const SHARED: [&str; 2] = ["allow ada read,write stream:orders", "allow bob read,write stream:orders"];
const DENIED: [Code; 4] = [Code::PermissionDenied; 4];

type Producer = v1::OpenProducerResponse;

fn stamp(Producer { id, epoch }: Producer, sequence: u32) -> wire::ProducerStamp {
    wire::ProducerStamp { id, epoch, sequence, after: None, first: false, transactional: false }
}

fn stamped(producer: Producer, sequence: u32) -> wire::PublishRequest {
    wire::PublishRequest { producer: Some(stamp(producer, sequence)), ..requests::publish("orders", 0, "v") }
}

impl Client {
    async fn open(&self, name: &str) -> Result<Producer, Status> {
        let request = v1::OpenProducerRequest { name: name.into() };
        ProducersClient::new(self.0.clone()).open_producer(request).await.map(tonic::Response::into_inner)
    }

    /// The offset of a message that is new.
    async fn store(&self, producer: Producer, sequence: u32) -> Result<i64, Code> {
        let answer = self.api().publish(stamped(producer, sequence)).await.map_err(|status| status.code())?;
        let answer = answer.into_inner();
        assert_eq!(answer.async_error, None);
        Ok(answer.ack.unwrap().offset)
    }

    /// The answers of `Publish`, `PublishAsync`, `PublishBatch` and `Append` to a stamp that they must refuse.
    async fn refusals(&self, producer: Producer, sequence: u32) -> [Code; 4] {
        let one = self.store(producer, sequence).await.unwrap_err();
        let mut answers = self.api().publish_async(futures_util::stream::iter([stamped(producer, sequence)])).await;
        let answer = answers.as_mut().unwrap().get_mut().message().await.unwrap().unwrap();
        let pipelined = match answer.async_error.unwrap().code() {
            AsyncCode::PermissionDenied => Code::PermissionDenied,
            AsyncCode::BadRequest => Code::InvalidArgument,
            AsyncCode::Internal => Code::Unavailable,
            other => panic!("{other:?}"),
        };
        let (stream, ack_policy) = ("orders".to_owned(), wire::AckPolicy::All.into());
        let atomic = v1::PublishBatchRequest {
            stream: stream.clone(),
            ack_policy,
            producer: Some(stamp(producer, sequence)),
            messages: vec![v1::BatchedMessage::default()],
            ..Default::default()
        };
        let atomic = code(ProducersClient::new(self.0.clone()).publish_batch(atomic).await);
        let (mut builder, epoch) = (BatchBuilder::new(), producer.epoch.try_into().unwrap());
        builder.push(None, b"v", &[]).unwrap();
        builder.stamp_with(Some(ProducerStamp { id: producer.id, epoch, base_sequence: sequence }));
        let batch = v1::AppendRequest { stream, ack_policy, batch: builder.encode().unwrap(), ..Default::default() };
        let appended = match BatchesClient::new(self.0.clone()).append(futures_util::stream::iter([batch])).await {
            Ok(mut answers) => code(answers.get_mut().message().await),
            Err(status) => status.code(),
        };
        [one, pipelined, atomic, appended]
    }
}

async fn local(data: &Path, line: &str) -> String {
    let arguments = Vec::from_iter(["--local", data.to_str().unwrap()].into_iter().chain(line.split(' ')));
    admin_offline(&arguments).await.succeeded()
}

#[tokio::test]
async fn no_call_takes_the_stamp_of_another_user_or_an_epoch_that_was_not_given_out() {
    let (server, root, data) = guarded(enforcing()).await;
    root.add(&SHARED).await;
    let (ada, bob) = (Client::of(&server, "ada").await, Client::of(&server, "bob").await);
    let (unnamed, named) = (bob.open("").await.unwrap(), bob.open("billing").await.unwrap());
    for (producer, of_epoch, offset) in [(unnamed, Code::InvalidArgument, 0), (named, Code::Unavailable, 2)] {
        let last_epoch = Producer { epoch: 32_766, ..producer };
        assert_eq!(bob.store(producer, 0).await, Ok(offset));
        assert_eq!([ada.refusals(producer, 1).await, ada.refusals(last_epoch, 0).await], [DENIED; 2]);
        assert_eq!(bob.refusals(last_epoch, 0).await, [of_epoch; 4]);
        assert_eq!(bob.store(producer, 1).await, Ok(offset + 1));
    }

    assert_eq!(code(ada.open("billing").await), Code::PermissionDenied);
    assert_eq!(local(data.path(), "producers give billing --to ada").await, "gave 1 name\n");
    assert_eq!(bob.refusals(named, 2).await, DENIED);
    let taken_over = ada.open("billing").await.unwrap();
    assert_eq!((taken_over.id, ada.store(taken_over, 2).await), (named.id, Ok(4)));
    assert!(local(data.path(), "producers list").await.contains("user:ada"));
    local(data.path(), "producers free --all-of user:ada --yes").await;
    assert_ne!(bob.open("billing").await.unwrap().id, named.id);
}

#[tokio::test]
async fn a_client_keeps_its_producers_when_it_gets_a_login() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let stranger = Client::with(&server, "").await;
    stranger.api().create_stream(requests::stream("orders")).await.unwrap();
    stranger.put_user("bob", &password("bob")).await;
    let producers = [stranger.open("").await.unwrap(), stranger.open("billing").await.unwrap()];
    let bob = Client::of(&server, "bob").await;
    for (producer, offset) in producers.into_iter().zip([0, 2]) {
        assert_eq!([stranger.store(producer, 0).await, bob.store(producer, 1).await], [Ok(offset), Ok(offset + 1)]);
    }
    let own = bob.open("billing").await.unwrap();
    assert_eq!((own.id, stranger.refusals(own, 2).await), (producers[1].id, DENIED));
}

#[tokio::test]
async fn every_server_knows_whose_a_producer_is_and_takes_a_new_epoch_at_once() {
    let cluster = Cluster::start(3, &enforcing()).await;
    let root = Client::of(cluster.members[0].running(), "root").await;
    for user in ["ada", "bob"] {
        root.put_user(user, &password(user)).await;
    }
    root.api().create_stream(requests::stream("orders")).await.unwrap();
    root.add(&SHARED).await;
    let first = Client::of(cluster.members[0].running(), "bob").await;
    let unnamed = first.open("").await.unwrap();
    for (member, round) in cluster.members.iter().zip(0..) {
        let (ada, bob) = (Client::of(member.running(), "ada").await, Client::of(member.running(), "bob").await);
        let reaches_the_leader = async {
            while bob.publish("orders").await != Code::Ok {
                next_check().await;
            }
        };
        within("a publish through this server", reaches_the_leader).await;
        for producer in [first.open("billing").await.unwrap(), unnamed] {
            let sequence = if producer == unnamed { round } else { 0 };
            bob.store(producer, sequence).await.unwrap();
            assert_eq!(ada.refusals(producer, sequence + 1).await, DENIED, "{}", member.id);
        }
    }
}

#[tokio::test]
async fn owners_of_producers_of_level_10_can_be_read() {
    let data = TempDir::new().unwrap();
    damage::copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/owners-v10"), data.path());
    let server = Server::start(data.path()).await;
    let listed = local(data.path(), "producers list").await;
    let rows = Vec::from_iter(listed.lines().skip(1).map(|row| Vec::from_iter(row.split_whitespace().take(2))));
    assert_eq!(rows, [["billing", "user:bob"], ["in-log", "address:127.0.0.1"], ["in-snapshot", "address:127.0.0.1"]]);
    let (ada, bob) = (Client::of(&server, "ada").await, Client::of(&server, "bob").await);
    let of_ada = Producer { id: 8_656_439_743_041_035_204, epoch: 0 };
    assert_eq!((bob.refusals(of_ada, 1).await, ada.store(of_ada, 1).await), (DENIED, Ok(1)));
}
