//! Rules, users and tokens on several servers.

use liftbridge_tests::cluster::Cluster;
use rustix::process::Signal;

use super::logins::{bearer, salt};
use super::*;

const READ: &str = "allow ada read,write stream:orders";

#[tokio::test]
async fn a_revocation_is_complete_when_it_is_answered_or_names_the_server_that_lacks_it() {
    let cluster = Cluster::start(3, &enforcing()).await;
    let mut root = Client::of(cluster.members[0].running(), "root").await;
    root.put_user("ada", &password("ada")).await;
    root.api().create_stream(requests::stream("orders")).await.unwrap();
    let leader = wire::FetchMetadataRequest { streams: vec!["orders".into()], groups: Vec::new() };
    let leader =
        root.api().fetch_metadata(leader).await.unwrap().into_inner().stream_metadata[0].partitions[&0].leader.clone();
    let server = cluster.members.iter().find(|member| member.id == leader).unwrap().running();
    root = Client::of(cluster.other_than(&leader), "root").await;
    assert_eq!(root.add(&[READ]).await.behind, [""; 0]);
    let ada = Client::of(server, "ada").await;
    let mut reading = ada.subscribe("orders").await.unwrap();
    assert_eq!(root.revoke(&[READ]).await.behind, [""; 0]);
    assert_eq!([ada.publish("orders").await, root.publish("orders").await], [Code::PermissionDenied, Code::Ok]);
    assert_eq!(code(within("the end", reading.message()).await), Code::PermissionDenied);

    server.signal(Signal::STOP);
    // The frozen server may be the controller. Then the first attempts find none.
    let added = async {
        loop {
            if let Ok(changed) = root.access().add_policy(policies(&[READ])).await {
                return changed.into_inner();
            }
        }
    };
    assert_eq!(within("a change without the frozen server", added).await.behind, [leader]);
}

#[tokio::test]
async fn a_token_outlives_its_server_and_a_server_alone_keeps_its_rules() {
    // These servers would be open without the agreed mode.
    let options = Options::default().with_config("auth.superusers: [\"user:root\"]");
    let mut cluster = Cluster::start(3, &options).await;
    let anonymous = Client::with(cluster.members[0].running(), "").await;
    anonymous.put_user("root", &password("root")).await;
    let remove = v1::RemoveNamedRequest { name: "root".into() };
    assert_eq!(code(anonymous.access().remove_user(remove).await), Code::PermissionDenied, "also in `open`");
    let token = bearer(cluster.members[0].running(), "root").await;
    anonymous.access().set_access_mode(v1::SetAccessModeRequest { mode: "enforce".into() }).await.unwrap();
    assert_eq!(salt(cluster.members[1].running(), "eve").await, salt(cluster.members[2].running(), "eve").await);
    cluster.members[0].kill().await;
    cluster.members[0].restart().await;
    let ask = async |server: &Server, authorization: &str| {
        Client::with(server, authorization).await.call("/proto.API/FetchMetadata", Vec::new()).await
    };
    for member in &cluster.members {
        assert_eq!(ask(member.running(), &token).await, Code::Ok, "{}", member.id);
    }
    for member in &mut cluster.members {
        member.kill().await;
    }
    cluster.members[2].restart_alone().await;
    let alone = cluster.members[2].running();
    assert_eq!([ask(alone, "").await, ask(alone, &token).await], [Code::Unauthenticated, Code::Ok]);
}

#[tokio::test]
async fn a_change_waits_for_the_feature_level_and_names_the_server_that_holds_it() {
    let mut cluster = Cluster::start(1, &Options::default().with_config("clustering.upgrade.finalize: manual")).await;
    cluster.grow(&Options::default()).await;
    let refusal =
        Client::with(cluster.members[1].running(), "").await.access().add_policy(policies(&[READ])).await.unwrap_err();
    assert_eq!(refusal.code(), Code::FailedPrecondition);
    assert!(refusal.message().contains(&format!("upgrade `{}`,", cluster.members[0].id)), "{refusal}");
}
