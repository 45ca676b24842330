//! What programs read in the answers about links: the reasons of refusals, and the fields beside the sentences.

use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::links_client::LinksClient;
use liftbridge_proto::v1::{ChangeLinkRequest, LinkAddress, LinkPattern, TakeoverTerms};
use serde_json::{Value, json};
use tonic::Code;
use tonic::transport::Endpoint;

use super::{Site, mirrored};

async fn reason(site: &Site, name: &str, change: Change) -> String {
    reason_of_request(site, ChangeLinkRequest { name: name.to_owned(), is_trial: false, change: Some(change) }).await
}

async fn reason_of_request(site: &Site, request: ChangeLinkRequest) -> String {
    let channel = Endpoint::from_shared(format!("http://{}", site.server.grpc)).unwrap().connect().await.unwrap();
    let status = LinksClient::new(channel).change_link(request).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    status.metadata().get(liftbridge_proto::REASON).unwrap().to_str().unwrap().to_owned()
}

async fn json_of(site: &Site, line: &str) -> Value {
    serde_json::from_str(&site.run(&format!("{line} --format json")).await).unwrap()
}

/// Checks that one of the facts has all these fields.
#[track_caller]
fn assert_fact(answer: &Value, wanted: &Value) {
    let has_fields = |fact: &Value| wanted.as_object().unwrap().iter().all(|(name, value)| fact[name] == *value);
    assert!(answer["facts"].as_array().unwrap().iter().any(has_fields), "{wanted} is not in {answer}");
}

#[tokio::test]
async fn each_kind_of_refusal_has_its_own_reason() {
    let (eu, us) = mirrored("").await;
    eu.run("streams create taken").await;
    us.run("streams create taken").await;
    let add = |site: &Site| {
        Change::Add(LinkAddress { servers: vec![site.proxy.address.to_string()], ..LinkAddress::default() })
    };
    let mirror = |pattern: &str| Change::Mirror(LinkPattern { pattern: pattern.to_owned(), ..LinkPattern::default() });

    for (name, change, wanted) in [
        ("asia", mirror("orders"), "no-link"),
        ("eu", mirror("taken"), "name-taken"),
        ("odrers", Change::Strays(false), "no-stream"),
        ("eu", Change::Remove("other".to_owned()), "no-pattern"),
        ("a/b", add(&eu), "bad-name"),
        ("again", add(&eu), "exists"),
        ("own", add(&us), "wrong-cluster"),
        ("taken", Change::SwitchWithinMs(1000), "not-a-mirror"),
        ("orders", Change::Takeover(TakeoverTerms { skip_offsets: Some(u64::MAX) }), "invalid"),
        ("orders", Change::Accept(true), "nothing-to-accept"),
        ("orders", Change::Rejoin(true), "not-taken-over"),
    ] {
        assert_eq!(reason(&us, name, change).await, wanted);
    }
    assert_eq!(reason(&us, "eu", mirror(&"x*".repeat(300))).await, "too-many", "the source's reason is passed on");
}

#[tokio::test]
async fn a_dry_run_of_a_removal_is_refused_and_removes_nothing() {
    let (eu, us) = mirrored("").await;
    for pattern in ["orders", ""] {
        let change = Some(Change::Remove(pattern.to_owned()));
        let request = ChangeLinkRequest { name: "eu".to_owned(), is_trial: true, change };
        assert_eq!(reason_of_request(&us, request).await, "unsupported");
    }

    eu.publish("orders", "a b").await;
    us.until_values("orders", "a b").await;
    // This fails if the link or its pattern is gone.
    us.run("links remove eu orders").await;
}

#[tokio::test]
async fn the_figures_of_a_takeover_and_its_strays_are_fields() {
    let (eu, us) = mirrored("").await;
    eu.link("us", &us).await;
    let linked = json_of(&us, "links mirror eu orders").await;
    assert_eq!(linked["lines"], json!(["eu/orders -> orders"]));
    assert_fact(&linked, &json!({ "kind": "linked", "link": "eu", "stream": "orders", "source_stream": "orders" }));

    eu.publish("orders", "a b").await;
    us.until_values("orders", "a b").await;
    eu.proxy.cut(true);
    eu.publish("orders", "c d").await;
    let planned = us.client.links().plan_takeover("orders").await.unwrap();
    assert_eq!(planned.facts[0].kind, "would-take-over");
    assert_eq!(planned.facts[0].text, planned.lines[0]);
    let taken = json_of(&us, "links takeover orders --skip-offsets 100 --yes").await;
    assert_fact(&taken, &json!({ "kind": "writable", "stream": "orders" }));
    assert_fact(&taken, &json!({ "kind": "taken-over", "partition": 0, "last_offset": 1, "next_offset": 102 }));

    eu.proxy.cut(false);
    eu.until_output("links strays orders", "2 to 3").await;
    let status = json_of(&eu, "links status").await;
    let row = status.as_array().unwrap().iter().find(|row| row["stream"] == "orders").unwrap();
    assert_fact(row, &json!({ "kind": "has-strays", "stream": "orders", "partition": 0, "count": 2 }));
    let published = json_of(&eu, "links strays orders --publish").await;
    assert_fact(&published, &json!({ "kind": "strays-published", "first_offset": 2, "last_offset": 3, "count": 2 }));
}
