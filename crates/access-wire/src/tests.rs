use std::time::Duration;

use liftbridge_auth::*;
use liftbridge_proto::v1;
use liftbridge_types::Timestamp;
use prost::Message;

use super::*;

fn changes() -> Vec<AccessChange> {
    let rules = ["allow ada read,Publish stream:a*", "deny role:r all subject:a.>", "allow anonymous read group:g"];
    let rules: Vec<Rule> = rules.iter().map(|rule| rule.parse().unwrap()).collect();
    let verifiers = Verifiers::new(&Password::new("secret").unwrap(), &[1; SALT_BYTES], 4096);
    let key = TokenKey { server: "a".into(), key: PublicKey([2; 32]), lifetime: Duration::from_secs(9), until: None };
    let quota = Quota::from_iter([(Limit::Produce, 7), (Limit::Connections, 2)]);
    let members = vec![Member::User("group:x".into()), Member::Group("x".into())];
    vec![
        AccessChange::Found { mode: AccessMode::Observe, user: Some(("root".into(), verifiers.clone())) },
        AccessChange::AddRules { rules: rules.clone(), if_version: Some(1) },
        AccessChange::PutRole { name: "r".into(), added: members, removed: Vec::new() },
        AccessChange::PutUser { name: "ada".into(), verifiers, write: UserWrite::Create },
        AccessChange::PutQuota(Holder::UserClient("ada".into(), "app".into()), quota),
        AccessChange::PutQuota(Holder::Network("10.0.0.0/8".parse().unwrap()), quota),
        AccessChange::PutQuota(Holder::Default, quota),
        AccessChange::PutTokenKey { key, decoy_key: DecoyKey([3; 32]), at: Timestamp::from_nanos(5) },
        AccessChange::SetMode(AccessMode::Enforce),
        AccessChange::RevokeRules { rules, if_version: None },
        AccessChange::RemoveQuota(Holder::Default, vec![Limit::Produce]),
        AccessChange::RemoveRole("r".into()),
        AccessChange::RemoveUser("ada".into()),
    ]
}

#[test]
fn every_change_and_every_state_comes_out_as_it_went_in() {
    let mut state = AccessState::default();
    for (index, change) in (1..).zip(changes()) {
        assert_eq!(AccessChange::from_wire(change.to_wire()).as_ref(), Ok(&change));
        state.apply(index, change).unwrap();
        assert_eq!(AccessState::from_wire(state.to_wire()).as_ref(), Ok(&state));
    }
    let rejection = state.apply(99, AccessChange::RemoveUser("ada".into())).unwrap_err();
    assert_eq!(AccessRejection::from_wire(rejection.to_wire()), Ok(rejection));
}

#[test]
fn a_rule_keeps_its_bytes() {
    let rule: Rule = "deny ada read,Publish stream:a*".parse().unwrap();
    assert_eq!(rule.to_wire().encode_to_vec(), b"\x0a\x03ada\x28\x01\x32\x04read\x32\x07Publish\x3a\x03\x12\x01a");
}

#[test]
fn a_flag_that_is_false_names_no_target() {
    let mut policy = "allow everybody read cluster".parse::<Rule>().unwrap().to_wire();
    policy.to = Some(v1::policy::To::Everybody(false));
    assert_eq!(Rule::from_wire(policy).unwrap_err().to_string(), "`to`: it is missing");
}
