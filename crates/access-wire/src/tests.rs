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
        AccessChange::PutUser { name: "ada".into(), verifiers: verifiers.clone(), write: UserWrite::Create },
        AccessChange::RotatePassword { name: "ada".into(), verifiers, ends_at: Timestamp::from_nanos(5) },
        AccessChange::EndOverlap { name: "ada".into(), if_over_at: Some(Timestamp::from_nanos(6)) },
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

/// A verifier whose text has 113 bytes.
fn verifier_text() -> String {
    let key = "A".repeat(43);
    format!("SCRAM-SHA-256$4096:AA==${key}=:{key}=")
}

#[test]
fn rotations_and_former_passwords_keep_their_bytes() {
    let text = verifier_text();
    let verifiers: Verifiers = text.parse().unwrap();
    let with_text = |parts: &[&[u8]]| parts.join(text.as_bytes());
    let bytes_of = |change: &AccessChange| v1::AccessCommand { change: Some(change.to_wire()) }.encode_to_vec();
    let ends_at = Timestamp::from_nanos(5);
    let rotate = AccessChange::RotatePassword { name: "a".into(), verifiers: verifiers.clone(), ends_at };
    assert_eq!(bytes_of(&rotate), with_text(&[b"\x62\x78\x0a\x01a\x12\x71", b"\x18\x05"]));
    let end = AccessChange::EndOverlap { name: "a".into(), if_over_at: Some(ends_at) };
    assert_eq!(bytes_of(&end), b"\x6a\x05\x0a\x01a\x10\x05");

    let mut state = AccessState::default();
    let put = AccessChange::PutUser { name: "a".into(), verifiers, write: UserWrite::Any };
    (1..).zip([put.clone(), put, rotate]).for_each(|(index, change)| state.apply(index, change).unwrap());
    let user = b"\x08\x03\x10\x03\x1a\x04open\x32\xf1\x01\x0a\x01a\x10\x03\x1a\x71";
    let golden = with_text(&[user, b"\x22\x77\x08\x05\x10\x02\x1a\x71", b"\x52\x76\x0a\x01a\x12\x71", b""]);
    assert_eq!(state.to_wire().encode_to_vec(), golden);
}

#[test]
fn an_overlap_has_bounds() {
    let request = |overlap_ms| v1::RotatePasswordRequest { name: "a".into(), verifiers: verifier_text(), overlap_ms };
    let is_valid = [999, 1000, 604_800_000, 604_800_001].map(|ms| Rotation::from_wire(request(ms)).is_ok());
    assert_eq!(is_valid, [false, true, true, false]);
}

#[test]
fn a_flag_that_is_false_names_no_target() {
    let mut policy = "allow everybody read cluster".parse::<Rule>().unwrap().to_wire();
    policy.to = Some(v1::policy::To::Everybody(false));
    assert_eq!(Rule::from_wire(policy).unwrap_err().to_string(), "`to`: it is missing");
}
