//! Which rights each call needs, and what a denied client learns.

use std::collections::BTreeSet;

use liftbridge_proto::v1::admin_client::AdminClient;
use liftbridge_tests::admin::admin_offline;
use liftbridge_tests::misbehaving::with_store;
use prost::Message as _;

use super::*;

/// A call, its message, and the rights without any of which it is denied.
type Case = (&'static str, Vec<u8>, &'static [&'static str]);

macro_rules! message {
    ($kind:path { $($field:ident: $value:expr),* }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value.into();)*
        message.encode_to_vec()
    }};
}

fn api_cases() -> Vec<Case> {
    let member = Some(wire::Consumer { group_id: "g".into(), group_epoch: 1, consumer_id: "c".into() });
    let of_group = &["JoinConsumerGroup group:g", "Subscribe stream:s"];
    vec![
        ("CreateStream", requests::stream("s").encode_to_vec(), &["CreateStream stream:s", "AttachSubject subject:s"]),
        ("Publish", requests::publish("s", 0, "a").encode_to_vec(), &["Publish stream:s"]),
        (
            "Publish",
            message!(wire::PublishRequest { stream: "s", ack_inbox: "acks" }),
            &["Publish stream:s", "SubscribeToSubject subject:acks"],
        ),
        ("PublishToSubject", message!(wire::PublishToSubjectRequest { subject: "s" }), &["PublishToSubject subject:s"]),
        ("Subscribe", requests::subscribe("s", 0).encode_to_vec(), &["Subscribe stream:s"]),
        ("Subscribe", message!(wire::SubscribeRequest { stream: "s", consumer: member }), of_group),
        (
            "FetchPartitionMetadata",
            message!(wire::FetchPartitionMetadataRequest { stream: "s" }),
            &["Publish stream:s"],
        ),
        ("SetCursor", message!(wire::SetCursorRequest { stream: "s", cursor_id: "c" }), &["SetCursor stream:s"]),
        ("SetCursor", message!(wire::SetCursorRequest { stream: "s", cursor_id: "__group:g" }), of_group),
        ("FetchCursor", message!(wire::FetchCursorRequest { stream: "s", cursor_id: "c" }), &["FetchCursor stream:s"]),
        ("FetchCursor", message!(wire::FetchCursorRequest { stream: "s", cursor_id: "__group:g" }), of_group),
        (
            "JoinConsumerGroup",
            message!(wire::JoinConsumerGroupRequest { group_id: "g", consumer_id: "c", streams: ["s".to_owned()] }),
            of_group,
        ),
        (
            "FetchConsumerGroupAssignments",
            message!(wire::FetchConsumerGroupAssignmentsRequest { group_id: "g", consumer_id: "c" }),
            &["FetchConsumerGroupAssignments group:g"],
        ),
        (
            "ReportConsumerGroupCoordinator",
            message!(wire::ReportConsumerGroupCoordinatorRequest { group_id: "g", consumer_id: "c", coordinator: "a" }),
            &["ReportConsumerGroupCoordinator group:g"],
        ),
        (
            "LeaveConsumerGroup",
            message!(wire::LeaveConsumerGroupRequest { group_id: "g", consumer_id: "c" }),
            &["LeaveConsumerGroup group:g"],
        ),
        ("SetStreamReadonly", message!(wire::SetStreamReadonlyRequest { name: "s" }), &["SetStreamReadonly stream:s"]),
        ("PauseStream", message!(wire::PauseStreamRequest { name: "s" }), &["PauseStream stream:s"]),
        ("DeleteStream", message!(wire::DeleteStreamRequest { name: "s" }), &["DeleteStream stream:s"]),
    ]
}

fn admin_cases() -> Vec<Case> {
    use v1::move_replicas_request::Change;
    let before = Some(v1::trim_partition_request::Before::Offset(0));
    let of_stream = Some(Change::ReplicationFactor(v1::ReplicationFactor { stream: "s".into(), factor: 1 }));
    let (unset, of_all) = (["compression".to_owned()], Some(Change::Rebalance(true)));
    let kafka_group = Some("g".to_owned());
    let kafka_move = |offset| {
        let moves = [v1::KafkaMove { stream: "s".into(), partition: 0, offset }];
        message!(v1::MoveKafkaGroupRequest { group: "g", moves: moves })
    };
    let describe = &["DescribeConsumerGroups group:g"];
    vec![
        ("ClusterStatus", Vec::new(), &["ClusterStatus cluster"]),
        ("RemoveMember", message!(v1::RemoveMemberRequest { id: "none" }), &["RemoveMember cluster"]),
        ("MasterKeys", Vec::new(), &["MasterKeys cluster"]),
        ("ExplainPartition", message!(v1::ExplainPartitionRequest { stream: "s" }), &["ExplainPartition stream:s"]),
        ("AlterStream", message!(v1::AlterStreamRequest { name: "s", unset: unset }), &["AlterStream stream:s"]),
        ("AddPartitions", message!(v1::AddPartitionsRequest { name: "s" }), &["AlterStream stream:s"]),
        ("ListKafkaGroups", message!(v1::ListKafkaGroupsRequest { group: kafka_group }), describe),
        ("MoveKafkaGroup", kafka_move(Some(0)), &["JoinConsumerGroup group:g", "Subscribe stream:s"]),
        ("MoveKafkaGroup", kafka_move(None), &["LeaveConsumerGroup group:g", "Subscribe stream:s"]),
        ("StreamSettings", message!(v1::StreamSettingsRequest { stream: "s" }), &["FetchMetadata stream:s"]),
        (
            "TrimPartition",
            message!(v1::TrimPartitionRequest { stream: "s", before: before }),
            &["TrimPartition stream:s"],
        ),
        ("PreferLeader", message!(v1::PreferLeaderRequest { stream: "s" }), &["PreferLeader stream:s"]),
        ("ElectLeader", message!(v1::ElectLeaderRequest { stream: "s" }), &["ElectLeader stream:s"]),
        ("DiscardCopies", message!(v1::DiscardCopiesRequest { stream: "s" }), &["ElectLeader stream:s"]),
        ("MoveReplicas", message!(v1::MoveReplicasRequest { change: of_stream }), &["MoveReplicas stream:s"]),
        ("MoveReplicas", message!(v1::MoveReplicasRequest { change: of_all }), &["MoveReplicas cluster"]),
        ("DescribeGroup", message!(v1::DescribeGroupRequest { id: "g" }), describe),
        ("ListGroupPositions", message!(v1::ListGroupPositionsRequest { group: "g".to_owned() }), describe),
    ]
}

fn operations_cases() -> Vec<Case> {
    let maintain = &["MaintainCluster cluster"];
    let diagnose = &["Diagnose cluster"];
    let streams = ["orders".to_owned()];
    vec![
        ("DescribeServers", Vec::new(), &["ClusterStatus cluster"]),
        ("FinalizeUpgrade", Vec::new(), maintain),
        ("SetMaintenance", message!(v1::SetMaintenanceRequest { server: "none" }), maintain),
        ("ListMqttSessions", Vec::new(), &["Diagnose cluster"]),
        ("KickMqttSession", Vec::new(), &["MaintainCluster cluster"]),
        ("CloseClient", Vec::new(), maintain),
        ("ListMoves", Vec::new(), &["ClusterStatus cluster"]),
        ("CancelMoves", Vec::new(), &["MoveReplicas cluster"]),
        ("CancelMoves", message!(v1::CancelMovesRequest { stream: "s".to_owned() }), &["MoveReplicas stream:s"]),
        ("DescribeBalancing", Vec::new(), &["ClusterStatus cluster"]),
        ("SetBalancing", Vec::new(), &["MoveReplicas cluster"]),
        ("ListProducerNames", Vec::new(), diagnose),
        ("ReleaseProducerNames", message!(v1::ReleaseProducerNamesRequest { name: "none" }), maintain),
        ("ShowSettings", Vec::new(), diagnose),
        ("SetLogLevels", Vec::new(), diagnose),
        ("Diagnose", Vec::new(), diagnose),
        (
            "SeekGroup",
            message!(v1::SeekGroupRequest { group: "idle", streams: streams, to: "end" }),
            &["DescribeConsumerGroups group:idle", "JoinConsumerGroup group:idle", "Subscribe stream:orders"],
        ),
        ("MeasureLag", message!(v1::MeasureLagRequest { stream: "s" }), &["ExplainPartition stream:s"]),
        ("TrimStream", message!(v1::TrimStreamRequest { stream: "s", before: "end" }), &["TrimPartition stream:s"]),
        ("StreamDefaults", message!(v1::StreamDefaultsRequest { stream: "s" }), &["CreateStream stream:s"]),
    ]
}

fn access_cases() -> Vec<Case> {
    let (manage, view, users, quotas) =
        (&["ManageAccess cluster"], &["ViewAccess cluster"], &["ManageUsers cluster"], &["ManageQuotas cluster"]);
    let (rule, named) = (policies(&["allow eve read cluster"]), message!(v1::RemoveNamedRequest { name: "eve" }));
    let quota = (Holder::User("eve".into()), Quota::from_iter([(Limit::Fetch, 1)])).to_wire();
    let other = v1::AccessClient { name: Some("bob".into()), groups: Vec::new() };
    let rotation = v1::RotatePasswordRequest { name: "eve".into(), verifiers: verifiers("b"), overlap_ms: 1000 };
    vec![
        ("AddPolicy", rule.encode_to_vec(), manage),
        ("RevokePolicy", rule.encode_to_vec(), manage),
        ("SetAccessMode", message!(v1::SetAccessModeRequest { mode: "enforce" }), manage),
        ("PutRole", message!(v1::PutRoleRequest { name: "eve" }), manage),
        ("RemoveRole", named.clone(), manage),
        ("PutUser", message!(v1::PutUserRequest { name: "eve", verifiers: verifiers("a") }), users),
        ("ListSalts", message!(v1::ListSaltsRequest { name: "eve" }), users),
        ("RotatePassword", rotation.encode_to_vec(), users),
        ("EndOverlap", message!(v1::EndOverlapRequest { name: "eve" }), users),
        ("RemoveUser", named, users),
        ("PutQuota", quota.encode_to_vec(), quotas),
        ("RemoveQuota", message!(v1::RemoveQuotaRequest { holder: quota.holder }), quotas),
        (
            "ExplainAccess",
            message!(v1::ExplainAccessRequest { client: other, action: "Publish", resource: "stream:s" }),
            view,
        ),
        ("AccessStatus", Vec::new(), &["ClusterStatus cluster"]),
        ("ListDenied", Vec::new(), view),
        ("ListRoles", Vec::new(), view),
        ("ListUsers", Vec::new(), view),
        ("ListQuotas", Vec::new(), view),
        ("ExplainQuota", Vec::new(), view),
    ]
}

/// The table `t` has the stream `orders`. Its deletion comes last.
fn table_cases() -> Vec<Case> {
    let change = &["AlterStream stream:orders", "Subscribe stream:orders"];
    vec![
        ("CreateTable", message!(v1::CreateTableRequest { stream: "orders", name: "t" }), change),
        ("DescribeTable", message!(v1::DescribeTableRequest { name: "t" }), &["Subscribe stream:orders"]),
        ("AlterTable", message!(v1::AlterTableRequest { name: "t", take_ownership: true }), change),
        ("SeekTable", message!(v1::SeekTableRequest { name: "t", to: "end" }), change),
        ("DeleteTable", message!(v1::DeleteTableRequest { name: "t" }), change),
    ]
}

fn archive_cases() -> Vec<Case> {
    let manage = &["ManageArchive cluster"];
    let stream = requests::stream("imported");
    let mut cases: Vec<Case> = vec![
        ("ArchiveStatus", Vec::new(), &["ClusterStatus cluster"]),
        ("ArchiveStatus", message!(v1::ArchiveStatusRequest { with_partitions: true }), manage),
        ("ExplainArchive", message!(v1::ExplainArchiveRequest { stream: "s" }), &["ExplainPartition stream:s"]),
        ("BeginImport", v1::BeginImportRequest { stream: Some(stream), oldest_time: None }.encode_to_vec(), manage),
    ];
    let backups = ["CreateBackup", "ListBackups", "DeleteBackup", "Restore"];
    let others = ["UploadNow", "SweepArchive", "VerifyArchive", "ImportBatches", "FinishImport"];
    cases.extend(backups.into_iter().chain(others).map(|rpc| (rpc, Vec::new(), &manage[..])));
    cases
}

/// The cases of all services, with their paths. A case without rights needs only a name.
fn cases() -> Vec<(String, Vec<u8>, &'static [&'static str])> {
    let batches: Vec<Case> = vec![
        ("Append", message!(v1::AppendRequest { stream: "orders" }), &["Publish stream:orders"]),
        ("Read", requests::subscribe("orders", 0).encode_to_vec(), &["Subscribe stream:orders"]),
    ];
    let messages = [v1::BatchedMessage::default()];
    let of_orders = |producer_id: Option<u64>| {
        message!(v1::DescribeProducersRequest { stream: "orders", producer_id: producer_id })
    };
    let producers: Vec<Case> = vec![
        ("OpenProducer", Vec::new(), &[]),
        ("OpenProducer", message!(v1::OpenProducerRequest { name: "n" }), &["Publish stream:orders"]),
        ("PublishBatch", message!(v1::PublishBatchRequest { stream: "s", messages: messages }), &["Publish stream:s"]),
        ("DescribeProducers", of_orders(None), &["ExplainPartition stream:orders"]),
        ("DescribeProducers", of_orders(Some(7)), &["Publish stream:orders"]),
    ];
    let named = |rpc| vec![(rpc, Vec::new(), &[][..])];
    let open_in = v1::TransactionPartition { stream: "orders".into(), partition: 0 };
    let last = [v1::LastMessage { stream: "orders".into(), ..Default::default() }];
    let producer = v1::TransactionalProducer { id: 7, epoch: 0 };
    let commit = message!(v1::EndTransactionRequest { producer: producer, commit: true, last_messages: last });
    let transactions: Vec<Case> = vec![
        ("OpenTransactional", message!(v1::OpenTransactionalRequest { name: "n" }), &["Publish stream:orders"]),
        ("EndTransaction", message!(v1::EndTransactionRequest { producer: producer }), &[]),
        ("EndTransaction", commit, &["Publish stream:orders"]),
        ("ListTransactions", Vec::new(), &[]),
        (
            "ListTransactions",
            message!(v1::ListTransactionsRequest { open_in: open_in }),
            &["ExplainPartition stream:orders"],
        ),
        ("AbortTransaction", Vec::new(), &[]),
        ("DeleteTransactionalName", Vec::new(), &[]),
    ];
    let filtered = ["MeasureStreams", "ListAttention", "ListClients", "CheckKeys", "ListTables"];
    let services = [
        ("proto.API", [api_cases(), named("FetchMetadata")].concat()),
        ("liftbridge.v1.Admin", [admin_cases(), named("ListGroups")].concat()),
        ("liftbridge.v1.Access", [access_cases(), named("ListPolicy")].concat()),
        ("liftbridge.v1.Batches", batches),
        ("liftbridge.v1.Producers", producers),
        ("liftbridge.v1.Transactions", transactions),
        ("liftbridge.v1.Operations", [operations_cases(), table_cases(), filtered.map(named).concat()].concat()),
        ("liftbridge.v1.Archive", archive_cases()),
    ];
    let with_paths = |(service, cases): (&'static str, Vec<Case>)| {
        cases.into_iter().map(move |(rpc, message, rights)| (format!("/{service}/{rpc}"), message, rights))
    };
    services.into_iter().flat_map(with_paths).collect()
}

#[test]
fn every_call_has_a_case() {
    let files = [
        include_str!("../../../../proto/api.proto"),
        include_str!("../../../../proto/liftbridge/v1/admin.proto"),
        include_str!("../../../../proto/liftbridge/v1/access.proto"),
        include_str!("../../../../proto/liftbridge/v1/batches.proto"),
        include_str!("../../../../proto/liftbridge/v1/producers.proto"),
        include_str!("../../../../proto/liftbridge/v1/transactions.proto"),
        include_str!("../../../../proto/liftbridge/v1/operations.proto"),
        include_str!("../../../../proto/liftbridge/v1/archive.proto"),
    ];
    let lines = files.iter().flat_map(|file| file.lines());
    let declared: BTreeSet<&str> =
        lines.filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next()).collect();
    let cases = cases();
    // The first has a test of its own below, and the others need no right.
    let others = ["PublishAsync", "Authenticate", "ChangePassword", "WhoAmI"];
    assert_eq!(declared, cases.iter().filter_map(|(path, ..)| path.rsplit('/').next()).chain(others).collect());
}

#[tokio::test]
async fn each_call_passes_with_its_rights_and_is_denied_without_any_of_them() {
    let store = tempfile::TempDir::new().unwrap();
    let (server, root, _data) = guarded(with_store(enforcing(), store.path())).await;
    let (ada, anonymous) = (Client::of(&server, "ada").await, Client::with(&server, "").await);
    for (path, message, rights) in cases() {
        assert_eq!(anonymous.call(&path, message.clone()).await, Code::Unauthenticated, "{path}");
        let rules: Vec<String> = rights.iter().map(|right| format!("allow ada {right}")).collect();
        let rules: Vec<&str> = rules.iter().map(String::as_str).collect();
        root.add(&rules).await;
        for rule in &rules {
            root.revoke(&[rule]).await;
            assert_eq!(ada.call(&path, message.clone()).await, Code::PermissionDenied, "{path} without {rule}");
            root.add(&[rule]).await;
        }
        let code = ada.call(&path, message).await;
        assert!(
            ![Code::PermissionDenied, Code::Unauthenticated, Code::Unimplemented].contains(&code),
            "{path}: {code}"
        );
        root.revoke(&rules).await;
    }
}

#[tokio::test]
async fn the_name_of_a_producer_belongs_to_the_user_who_opened_it_first() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow ada write stream:orders"]).await;
    let (ada, path) = (Client::of(&server, "ada").await, "/liftbridge.v1.Producers/OpenProducer");
    let billing = message!(v1::OpenProducerRequest { name: "billing" });
    for (client, expected) in [(&ada, Code::Ok), (&root, Code::PermissionDenied), (&ada, Code::Ok)] {
        assert_eq!(client.call(path, billing.clone()).await, expected);
    }
}

#[tokio::test]
async fn a_pipelined_call_outlives_its_denied_messages_and_follows_the_rules() {
    let (server, root, _data) = guarded(enforcing()).await;
    root.add(&["allow ada write stream:orders"]).await;
    let (sender, messages) = tokio::sync::mpsc::unbounded_channel();
    let messages = tokio_stream::wrappers::UnboundedReceiverStream::new(messages);
    let mut answers = Client::of(&server, "ada").await.api().publish_async(messages).await.unwrap().into_inner();
    let mut denials_of = async |streams: &[&str]| {
        streams.iter().for_each(|stream| sender.send(requests::publish(stream, 0, "a")).unwrap());
        let mut codes = Vec::new();
        for _ in streams {
            codes.extend(answers.message().await.unwrap().unwrap().async_error.map(|error| error.code));
        }
        assert!(codes.iter().all(|code| *code == 7), "{codes:?}");
        codes.len()
    };
    assert_eq!(denials_of(&["orders", "secret"].repeat(500)).await, 500);
    assert_eq!(denials_of(&["orders"]).await, 0);
    root.revoke(&["allow ada write stream:orders"]).await;
    assert_eq!(denials_of(&["orders"]).await, 1);
    let request = wire::FetchPartitionMetadataRequest { stream: "secret".into(), partition: 0 };
    assert_eq!(
        root.api().fetch_partition_metadata(request).await.unwrap().into_inner().metadata.unwrap().newest_offset,
        -1
    );
}

#[tokio::test]
async fn a_hidden_stream_or_group_looks_like_a_missing_one() {
    let (server, root, _data) = guarded(enforcing().with_config("cursors.stream.partitions: 1")).await;
    root.add(&["allow ada read stream:ord*"]).await;
    let join = wire::JoinConsumerGroupRequest {
        group_id: "g".into(),
        consumer_id: "c".into(),
        streams: vec!["secret".into()],
        ..Default::default()
    };
    root.api().join_consumer_group(join).await.unwrap();
    let ada = Client::of(&server, "ada").await;
    let all = ada.api().fetch_metadata(wire::FetchMetadataRequest::default()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(all.stream_metadata.iter().map(|it| it.name.as_str())), ["__cursors", "orders"]);
    let describe = async |stream: &str, group: &str| {
        let request = wire::FetchMetadataRequest { streams: vec![stream.into()], groups: vec![group.into()] };
        format!("{:?}", ada.api().fetch_metadata(request).await.unwrap().into_inner())
            .replace(stream, "")
            .replace(&format!("{group:?}"), "")
    };
    assert_eq!(describe("secret", "g").await, describe("missing", "h").await);
    let refusal = async |stream| ada.subscribe(stream).await.unwrap_err().message().replace(stream, "NAME");
    assert_eq!(
        [refusal("secret").await, refusal("missing").await],
        ["The client is not authorized to call Subscribe on resource NAME"; 2]
    );
    let groups = async |client: &Client| {
        AdminClient::new(client.0.clone())
            .list_groups(v1::ListGroupsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .groups
            .len()
    };
    assert_eq!((groups(&ada).await, groups(&root).await), (0, 1));
    root.add(&["allow ada all stream:*"]).await;
    assert_eq!(code(ada.subscribe("__cursors").await), Code::PermissionDenied);
    assert_eq!(root.publish("__cursors").await, Code::PermissionDenied);
}

#[tokio::test]
async fn only_a_superuser_changes_a_superuser_and_the_local_socket_needs_no_user() {
    let (server, root, data) = guarded(enforcing()).await;
    root.add(&["allow ada all cluster"]).await;
    let ada = Client::of(&server, "ada").await;
    let remove = v1::RemoveNamedRequest { name: "root".into() };
    assert_eq!(code(ada.access().remove_user(remove.clone()).await), Code::PermissionDenied);
    assert_eq!(
        code(ada.access().list_users(v1::ListUsersRequest { with_verifiers: true }).await),
        Code::PermissionDenied
    );
    root.add(&["deny everybody all cluster"]).await;
    root.access().remove_user(remove).await.unwrap();
    assert_eq!(root.publish("orders").await, Code::Unauthenticated);
    let directory = data.path().to_str().unwrap();
    admin_offline(&["--local", directory, "acl", "add", "ada", "--allow", "write", "--stream", "orders"])
        .await
        .succeeded();
    assert_eq!(ada.publish("orders").await, Code::Ok);
}

#[tokio::test]
async fn an_open_server_is_observed_and_then_enforced() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let (anonymous, ada) = (Client::with(&server, "").await, Client::of(&server, "ada").await);
    ada.api().create_stream(requests::stream("orders")).await.expect("a server without users ignores credentials");
    anonymous.put_user("ada", "another").await;
    assert_eq!(ada.publish("orders").await, Code::Unauthenticated);
    anonymous.put_user("ada", &password("ada")).await;
    let set_mode =
        async |mode: &str| code(ada.access().set_access_mode(v1::SetAccessModeRequest { mode: mode.into() }).await);
    assert_eq!(set_mode("enforce").await, Code::FailedPrecondition, "no client could change the rules");
    ada.add(&["allow ada all cluster"]).await;
    assert_eq!([set_mode("observe").await, ada.publish("orders").await, ada.publish("orders").await], [Code::Ok; 3]);
    let denied = ada.access().list_denied(v1::ListDeniedRequest::default()).await.unwrap().into_inner().denied;
    let denied =
        Vec::from_iter(denied.iter().map(|it| format!("{} {} {} {}", it.user, it.action, it.resource, it.count)));
    assert_eq!(denied, ["ada Publish stream:orders 2"]);
    let mut reading = anonymous.subscribe("orders").await.unwrap();
    assert_eq!([set_mode("enforce").await, ada.publish("orders").await], [Code::Ok, Code::PermissionDenied]);
    while reading.message().await.is_ok_and(|message| message.is_some()) {}
    server.kill().await;
    let server = Server::start(data.path()).await;
    assert_eq!(Client::with(&server, "").await.publish("orders").await, Code::Unauthenticated);
}
