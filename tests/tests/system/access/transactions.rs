//! A transactional name belongs to its user, and operators reach all names.

use liftbridge_proto::v1::transactions_client::TransactionsClient;
use serde_json::Value;

use super::*;
use crate::exactly_once::transactions::message;

impl Client {
    fn transactions(&self) -> TransactionsClient<Connection> {
        TransactionsClient::new(self.0.clone())
    }

    async fn open_name(&self, name: &str) -> Result<v1::TransactionalProducer, Status> {
        let request = v1::OpenTransactionalRequest { name: name.into(), timeout_ms: 0 };
        self.transactions().open_transactional(request).await.map(tonic::Response::into_inner)
    }

    async fn names(&self, open_in: Option<&str>) -> Vec<String> {
        let open_in = open_in.map(|stream| v1::TransactionPartition { stream: stream.into(), partition: 0 });
        let request = v1::ListTransactionsRequest { open_in, ..Default::default() };
        let listed = self.transactions().list_transactions(request).await.unwrap().into_inner();
        listed.transactions.into_iter().map(|it| it.name).collect()
    }
}

#[tokio::test]
async fn another_user_reaches_a_name_only_with_the_rights_of_an_operator() {
    let (server, root, data) = guarded(enforcing()).await;
    root.add(&["allow ada all stream:orders", "allow bob all stream:orders"]).await;
    let (ada, bob) = (Client::of(&server, "ada").await, Client::of(&server, "bob").await);
    let producer = ada.open_name("billing").await.unwrap();
    bob.open_name("mail").await.unwrap();
    ada.api().publish(message("orders", producer, 0, "v")).await.unwrap();
    let name = || v1::TransactionalNameRequest { name: "billing".into() };
    let end = v1::EndTransactionRequest { name: name().name, producer: Some(producer), ..Default::default() };
    let attempts = [
        code(bob.open_name("billing").await),
        code(bob.api().publish(message("orders", producer, 1, "v")).await),
        code(bob.transactions().end_transaction(end.clone()).await),
        code(bob.transactions().abort_transaction(name()).await),
        code(bob.transactions().delete_transactional_name(name()).await),
        root.publish("__transactions").await,
    ];
    assert_eq!(attempts, [Code::PermissionDenied; 6]);
    assert_eq!([bob.names(None).await, bob.names(Some("orders")).await], [["mail"], [""]]);

    root.add(&["allow bob ClusterStatus,MaintainCluster cluster"]).await;
    assert_eq!(bob.names(None).await, ["billing", "mail"]);
    bob.transactions().abort_transaction(name()).await.unwrap();
    let ended = ada.transactions().end_transaction(end).await.unwrap().into_inner();
    assert_eq!((ended.committed, ended.cause()), (false, v1::AbortCause::Operator));
    ada.transactions().delete_transactional_name(name()).await.unwrap();
    server.stop().await;

    let files = std::fs::read_dir(data.path().join("audit")).unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|path| path.extension().is_some_and(|it| it == "jsonl"));
    let text: String = files.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let records: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (class, call, user) in [
        ("data", "OpenTransactional", "ada"),
        ("data", "EndTransaction", "ada"),
        ("change", "AbortTransaction", "bob"),
        ("change", "DeleteTransactionalName", "ada"),
    ] {
        assert!(records.iter().any(|it| it["class"] == class && it["call"] == call && it["user"] == user), "{call}");
    }
}
