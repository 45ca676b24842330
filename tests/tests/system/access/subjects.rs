//! The subjects of partitions, and the ways by which subjects lead around the rules for a stream.

use liftbridge_proto::v1::admin_client::AdminClient;

use super::*;

fn stream(name: &str, subject: &str, partitions: i32) -> wire::CreateStreamRequest {
    wire::CreateStreamRequest { subject: subject.to_owned(), partitions, ..requests::stream(name) }
}

#[tokio::test]
async fn no_partition_and_no_stream_takes_the_subject_of_another_without_the_right() {
    let (server, root, _data) = guarded(enforcing()).await;
    let (ada, bob) = (Client::of(&server, "ada").await, Client::of(&server, "bob").await);
    root.add(&["allow everybody manage stream:*", "allow ada manage subject:site", "allow bob manage subject:site.*"])
        .await;
    let grow = |partitions| v1::AddPartitionsRequest { name: "a".to_owned(), partitions };
    let mut admin = AdminClient::new(ada.0.clone());

    bob.api().create_stream(stream("b", "site.3", 1)).await.unwrap();
    assert_eq!(code(ada.api().create_stream(stream("a", "site", 4)).await), Code::PermissionDenied);
    ada.api().create_stream(stream("a", "site", 2)).await.unwrap();
    admin.add_partitions(grow(3)).await.unwrap();
    let refused = admin.add_partitions(grow(4)).await.unwrap_err();
    assert!(refused.message().contains("another stream listens on `site.3`"), "{refused}");

    let refused = bob.api().create_stream(stream("c", "site.1", 1)).await.unwrap_err();
    assert!(refused.message().contains("AttachSubject on resource site: another stream"), "{refused}");

    root.add(&["allow ada AttachSubject subject:site.3"]).await;
    admin.add_partitions(grow(4)).await.unwrap();
}

#[tokio::test]
async fn an_explanation_names_each_way_by_a_subject() {
    let (_server, root, _data) = guarded(enforcing()).await;
    for (name, subject, partitions) in [("a", "site", 3), ("b", "site.2", 1), ("all", "site.*", 1), ("w", "w.*.t", 1)] {
        root.api().create_stream(stream(name, subject, partitions)).await.unwrap();
    }
    for (rule, action, stream, expected) in [
        ("read stream:a", "Subscribe", "b", "read `a`, which gets the same messages as `b` by the subject `site.2`"),
        ("read stream:b", "Subscribe", "a", "read `b`, which gets the same messages as `a` by the subject `site.2`"),
        ("read stream:all", "Subscribe", "a", "read `all`, which gets the same messages as `a`"),
        ("read stream:b", "Subscribe", "b", "read `b`, which gets the same messages as `all`"),
        ("write stream:a", "Publish", "b", "publish to `a`: with NATS, `b` gets a copy by the subject `site.2`"),
        ("write stream:b", "Publish", "a", "publish to `b`: with NATS, `a` gets a copy by the subject `site.2`"),
        ("write stream:a", "Publish", "all", "publish to `a`: with NATS, `all` gets a copy"),
        ("write stream:all", "Publish", "a", ""),
        ("write subject:site.1", "Publish", "a", "`PublishToSubject` on the stream's subject `site.1`"),
        ("manage subject:site.9", "Publish", "all", "`AttachSubject` on the stream's subject `site.9`"),
        ("read subject:w.eu.>", "Subscribe", "w", "`SubscribeToSubject` on the stream's subject `w.eu.t`"),
        ("read subject:w.e*", "Subscribe", "w", "`SubscribeToSubject` on the stream's subject `w.e.t`"),
        ("read subject:site.3", "Subscribe", "a", ""),
        ("read stream:a", "Subscribe", "w", ""),
    ] {
        let rule = format!("allow ada {rule}");
        root.add(&[&rule]).await;
        let client = Some(v1::AccessClient { name: Some("ada".to_owned()), groups: Vec::new() });
        let request = v1::ExplainAccessRequest { client, action: action.into(), resource: format!("stream:{stream}") };
        let notes = root.access().explain_access(request).await.unwrap().into_inner().notes.join("\n");
        assert!(notes.contains(expected) && notes.is_empty() == expected.is_empty(), "{rule}, {stream}: {notes}");
        root.revoke(&[&rule]).await;
    }
}
