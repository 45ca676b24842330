//! A member needs the queue's name and its streams. The server copies messages only for a user who could.

use futures_util::StreamExt as _;
use liftbridge_proto::v1::queues_client::QueuesClient;

use super::*;

impl Client {
    fn queues(&self) -> QueuesClient<Connection> {
        QueuesClient::new(self.0.clone())
    }

    async fn put_queue(&self, streams: &[&str], exists: bool) -> Code {
        let streams = streams.iter().map(|name| (*name).to_owned()).collect();
        let request = v1::PutQueueRequest { queue: "billing".into(), streams, creates: !exists, ..Default::default() };
        code(self.queues().put_queue(request).await)
    }

    async fn take(&self, queue: &str) -> Result<Vec<v1::TakenMessage>, Status> {
        let request = v1::TakeRequest { queue: queue.into(), limit: 1, wait_ms: 20_000 };
        self.queues().take(request).await.map(|answer| answer.into_inner().messages)
    }

    async fn ack(&self, ticket: &str) -> Code {
        let outcome = v1::QueueOutcome::Ack.into();
        let outcomes = vec![v1::TicketOutcome { ticket: ticket.into(), outcome, ..Default::default() }];
        code(self.queues().settle(v1::SettleRequest { queue: "billing".into(), outcomes }).await)
    }
}

#[tokio::test]
async fn a_queue_is_made_only_by_a_user_who_may_read_its_streams_and_write_its_dead_letters() {
    let (server, root, _data) = guarded(enforcing()).await;
    let ada = Client::of(&server, "ada").await;
    for rule in [
        "allow ada JoinConsumerGroup group:billing",
        "allow ada Subscribe stream:orders",
        "allow ada Publish stream:billing.dead",
        "allow ada CreateStream stream:billing.dead",
    ] {
        assert_eq!(ada.put_queue(&["orders"], false).await, Code::PermissionDenied, "before `{rule}`");
        root.add(&[rule]).await;
    }
    assert_eq!(ada.put_queue(&["orders"], false).await, Code::Ok);
    assert_eq!(ada.put_queue(&["orders", "secret"], true).await, Code::PermissionDenied);
    assert_eq!(root.publish("__queues").await, Code::PermissionDenied);
}

#[tokio::test]
async fn a_queue_takes_reports_only_with_streams_that_its_maker_may_read() {
    let (server, root, _data) = guarded(enforcing()).await;
    for stream in ["billing.failed", "billing.retry"] {
        root.api().create_stream(requests::stream(stream)).await.unwrap();
    }
    let rules = ["allow ada all group:billing", "allow ada all stream:orders", "allow ada write stream:billing.*"];
    root.add(&rules).await;
    let settings = [("reports", "true"), ("dead-letter", "drop")].map(|(name, text)| (name.into(), text.into()));
    let (queue, streams) = ("billing".into(), vec!["orders".into()]);
    let request = v1::PutQueueRequest { queue, streams, creates: true, settings: settings.into() };
    let ada = Client::of(&server, "ada").await;
    let reads = ["allow ada Subscribe stream:billing.failed", "allow ada Subscribe stream:billing.retry"];
    for read in reads {
        root.add(&[read]).await;
        assert_eq!(code(ada.queues().put_queue(request.clone()).await), Code::PermissionDenied, "only `{read}`");
        root.revoke(&[read]).await;
    }
    root.add(&reads).await;
    assert_eq!(code(ada.queues().put_queue(request).await), Code::Ok);
}

#[tokio::test]
async fn a_ticket_proves_no_right_and_a_new_stream_ends_the_work_of_a_member_who_may_not_read_it() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow ada JoinConsumerGroup group:billing", "allow ada Subscribe stream:orders"]).await;
    let (ada, bob) = (Client::of(&server, "ada").await, Client::of(&server, "bob").await);
    assert_eq!([root.put_queue(&["orders"], false).await, root.publish("orders").await], [Code::Ok; 2]);
    assert_eq!([code(bob.take("billing").await), code(bob.take("missing").await)], [Code::PermissionDenied; 2]);
    let ticket = ada.take("billing").await.unwrap().remove(0).ticket;
    assert_eq!([bob.ack(&ticket).await, ada.ack(&ticket).await], [Code::PermissionDenied, Code::Ok]);

    for revokes in [true, false] {
        let first = v1::WorkRequest { queue: "billing".into(), ..Default::default() };
        let ask = v1::WorkRequest { ask: Some(v1::WorkAsk { limit: 1, waits: true }), ..Default::default() };
        let requests = futures_util::stream::iter([first, ask]).chain(futures_util::stream::pending());
        let mut answers = ada.queues().work(requests).await.unwrap().into_inner();
        match revokes {
            true => drop(root.revoke(&["allow ada Subscribe stream:orders"]).await),
            false => assert_eq!(root.put_queue(&["orders", "secret"], true).await, Code::Ok),
        }
        let ended = within("the end of the call", async {
            loop {
                if let Err(status) = answers.message().await {
                    return status.code();
                }
            }
        });
        assert_eq!(ended.await, Code::PermissionDenied);
        root.add(&["allow ada Subscribe stream:orders"]).await;
    }
}

#[tokio::test]
async fn discarding_needs_the_rights_of_a_worker_and_the_right_to_read_the_letters() {
    let (server, root, _data) = guarded(enforcing()).await;
    let ada = Client::of(&server, "ada").await;
    assert_eq!(root.put_queue(&["orders"], false).await, Code::Ok);
    let request = v1::DeadLettersRequest { queue: "billing".into(), ..Default::default() };
    let rules = [
        "allow ada JoinConsumerGroup group:billing",
        "allow ada Subscribe stream:orders",
        "allow ada Subscribe stream:billing.dead",
    ];
    root.add(&rules).await;
    for rule in rules {
        root.revoke(&[rule]).await;
        assert_eq!(code(ada.queues().discard_dead_letters(request.clone()).await), Code::PermissionDenied, "{rule}");
        root.add(&[rule]).await;
    }
    assert_eq!(code(ada.queues().discard_dead_letters(request).await), Code::Ok);
}
