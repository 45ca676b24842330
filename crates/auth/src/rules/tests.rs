use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::{AccessState, Identity, Member, Source};

fn policy(rules: impl IntoIterator<Item = Rule>) -> Policy {
    let members = [Member::User("ada".into()), Member::Group("staff".into())];
    let roles = Arc::new([("writers".into(), members.into())].into());
    Policy::new(&AccessState { rules: Arc::new(rules.into_iter().collect()), roles, ..AccessState::default() })
}

fn rights_of(identity: &Identity, rules: &[&str]) -> Rights {
    policy(rules.iter().map(|rule| rule.parse().unwrap())).rights_of(identity)
}

fn ada(rules: &[&str]) -> Rights {
    rights_of(&Identity::new(Source::Agreed, "ada"), rules)
}

#[test]
fn every_prefix_counts_and_deny_wins() {
    let rights =
        ada(&["allow ada Publish stream:f*", "allow ada Subscribe stream:fooa", "deny ada read stream:foobar*"]);
    assert!(rights.allows(Action::Publish, Resource::stream("foobar")));
    assert!(rights.allows(Action::Publish, Resource::stream("fü")));
    let rights = ada(&["allow ada all stream:foo1", "deny everybody Publish stream:foo*"]);
    assert!(!rights.allows(Action::Publish, Resource::stream("foo1")));
    assert!(rights.allows(Action::Subscribe, Resource::stream("foo1")));
}

#[test]
fn only_a_full_name_for_a_user_or_a_role_reaches_the_streams_of_the_servers() {
    let audit = Resource::stream("__audit");
    let wide = ["allow ada all stream:*", "allow ada all stream:__*", "allow everybody read stream:__audit"];
    assert!(!ada(&wide).sees(audit));
    assert!(ada(&["allow role:writers read stream:__audit"]).allows(Action::Subscribe, audit));
}

#[test]
fn manage_leaves_out_what_can_lose_messages_or_give_rights() {
    let rights = ada(&["allow ada read,write,manage stream:*", "allow ada read,manage cluster"]);
    let lacks = |action: &&Action| match action.kinds()[0] {
        Kind::Stream => !rights.allows(**action, Resource::stream("a")),
        Kind::Cluster => !rights.allows(**action, Resource::CLUSTER),
        Kind::Group | Kind::Subject => false,
    };
    let lacking: Vec<&str> = Action::ALL.iter().filter(lacks).map(|action| action.name()).collect();
    assert_eq!(lacking, ["ElectLeader", "ManageUsers", "ManageAccess", "ManageArchive"]);
}

#[test]
fn a_client_gets_the_rules_of_its_name_and_roles_and_an_anonymous_one_only_its_own() {
    let rules =
        ["allow role:writers write stream:a", "allow everybody write stream:b", "allow anonymous write stream:c"];
    let seen = |identity| ["a", "b", "c"].map(|name| rights_of(&identity, &rules).sees(Resource::stream(name)));
    assert_eq!(seen(Identity::new(Source::Certificate, "ada")), [true, true, false]);
    assert_eq!(seen(Identity::new(Source::Certificate, "anonymous")), [false, true, false]);
    assert_eq!(seen(Identity::new(Source::Certificate, "role:writers")), [false, true, false]);
    assert_eq!(seen(Identity::new(Source::Certificate, "staff")), [false, true, false]);
    let in_group = Identity { groups: ["staff".to_owned()].into(), ..Identity::new(Source::Ldap, "bob") };
    assert_eq!(seen(in_group), [true, true, false]);
    assert_eq!(seen(Identity::anonymous()), [false, false, true]);
}

#[test]
fn an_explanation_names_the_deciding_rule_or_the_nearest() {
    let (read, deny) = ("allow ada read stream:orders-*", "deny ada all stream:orders-secret");
    let explain = |action, name| ada(&[read, deny]).explain(action, Resource::stream(name));
    assert_eq!(explain(Action::Subscribe, "orders-eu"), Explanation::Allowed(read.parse().unwrap()));
    assert_eq!(explain(Action::Subscribe, "orders-secret"), Explanation::Denied(deny.parse().unwrap()));
    assert_eq!(explain(Action::Publish, "orders-eu"), Explanation::NoRule { nearest: read.parse().ok() });
    assert_eq!(explain(Action::Publish, "other"), Explanation::NoRule { nearest: None });
}

#[test]
fn a_rule_can_name_any_subject_of_schemas() {
    for scope in ["stream:shop/money.proto", "stream:shop/*"] {
        let text = format!("allow ada read {scope}");
        assert!(ada(&[&text]).allows(Action::FetchMetadata, Resource::stream("shop/money.proto")));
        assert!(text.parse::<Rule>().unwrap().scope.fits_only_schemas());
    }
    assert!(!"allow ada read stream:*".parse::<Rule>().unwrap().scope.fits_only_schemas());
}

#[test]
fn a_rule_that_could_never_match_is_refused_with_the_reason() {
    for (rule, reason) in [
        ("allow ada read stream:*-public", "has a `*` before its end"),
        ("allow ada Publish group:g", "`Publish` does not apply to a group"),
        ("allow ada write cluster", "`write` does not apply to a cluster"),
        ("allow ada publish stream:a", "`publish` is no action"),
        ("allow ada read subject:a.>.b", "it is no subject"),
        ("allow ada read stream:a\tb", "is not valid"),
        ("allow role: read stream:a", "is not valid"),
    ] {
        let error = rule.parse::<Rule>().unwrap_err().to_string();
        assert!(error.contains(reason), "{rule}: {error}");
    }
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let text = "(allow|deny) (ada|user:everybody|everybody|role:writers) (read|write|all|Publish|Subscribe|read,manage) \
                (stream:(__audit|(__)?[ab]{0,3})\\*?|group:[ab]{1,2}\\*?|subject:([ab*]\\.){0,2}([ab*>]|a\\*)|cluster)";
    proptest::string::string_regex(text).unwrap().prop_filter_map("no rule", |text| text.parse().ok())
}

proptest! {
    #[test]
    fn masks_decide_like_a_loop_over_all_rules(
        rules in prop::collection::vec(any_rule(), 0..20),
        resource in "stream:(__audit|(__)?[ab]{1,3})|group:[ab]{1,3}|subject:([ab*]\\.){0,2}([ab*>]|ab)|cluster",
    ) {
        let resource = Resource::parse(&resource).unwrap();
        let rights = policy(rules.clone()).rights_of(&Identity::new(Source::Agreed, "ada"));
        let own = rules.iter().filter(|rule| rule.target != Target::User("everybody".into()) && rule.reaches(resource));
        let has = |action, denies| own.clone().any(|rule| rule.denies == denies && rule.actions.includes(action));
        let holds = |action: &Action| has(*action, false) && !has(*action, true);
        for action in Action::ALL.iter().filter(|action| action.kinds().contains(&resource.kind)) {
            let is_implied = *action == Action::FetchPartitionMetadata && [Action::Publish, Action::Subscribe].iter().any(holds);
            let is_allowed = holds(action) || is_implied;
            prop_assert_eq!(rights.allows(*action, resource), is_allowed, "{}", action);
            prop_assert_eq!(matches!(rights.explain(*action, resource), Explanation::Allowed(_)), is_allowed);
        }
    }

    #[test]
    fn a_rule_is_read_as_it_is_written(rule in any_rule()) {
        prop_assert_eq!(rule.to_string().parse(), Ok(rule));
    }
}

#[test]
fn a_prefix_reaches_every_stream_but_those_of_the_servers() {
    let rule: Rule = "allow ada all stream:__*".parse().unwrap();
    assert!(rule.reaches(Resource::stream("__debezium-heartbeat.cdc")));
    for name in ["__activity", "__audit", "__cursors", "__kafka_groups"] {
        assert!(!rule.reaches(Resource::stream(name)), "{name}");
    }
}

#[test]
fn the_user_token_gives_each_client_only_its_own_subjects() {
    let rules = ["everybody", "anonymous"]
        .map(|target| format!("allow {target} PublishToSubject subject:sensors.{{user}}.>").parse::<Rule>().unwrap());
    let policy = Policy::new(&crate::AccessState { rules: std::sync::Arc::new(rules.into()), ..Default::default() });
    let may = |client: &Identity, subject| {
        policy.rights_of(client).allows(Action::PublishToSubject, Resource::subject(subject))
    };
    let user = |name| Identity::new(Source::Agreed, name);

    assert!(may(&user("oslo"), "sensors.oslo.temp"));
    assert!(may(&user("oslo.example"), "sensors.oslo//example.temp"));
    for other in ["bergen", "*", ">", "oslo.temp", "{user}"] {
        assert!(!may(&user(other), "sensors.oslo.temp.max"), "{other}");
    }
    assert!(!may(&user("oslo"), "sensors.{user}.temp"));
    for subject in ["sensors.{user}.temp", "sensors.anonymous.temp", "sensors./.temp"] {
        assert!(!may(&Identity::anonymous(), subject), "{subject}");
    }
}

#[test]
fn the_client_placeholder_holds_only_for_an_mqtt_client_with_that_id() {
    let policy = policy(["allow ada PublishToSubject subject:d.{user}.{client}.>".parse().unwrap()]);
    let may = |client_id, subject| {
        let rights = policy.rights_of_client(&Identity::new(Source::Agreed, "ada"), client_id);
        rights.allows(Action::PublishToSubject, Resource::subject(subject))
    };
    assert!(may(Some("oslo"), "d.ada.oslo.temp"));
    for other in [None, Some("bergen"), Some("*"), Some(">"), Some("oslo.temp"), Some("{user}")] {
        assert!(!may(other, "d.ada.oslo.temp.max") && !may(other, "d.ada.ada.temp"), "{other:?}");
    }
    assert!(!may(None, "d.ada.{client}.temp"));
}
