use super::*;
use crate::{Limit, Password, SigningKey};

fn rules(numbers: std::ops::Range<u32>) -> Vec<Rule> {
    numbers.map(|number| format!("allow ada read stream:s{number}").parse().unwrap()).collect()
}

fn put_user(write: UserWrite) -> AccessChange {
    let verifiers = Verifiers::new(&Password::new("secret").unwrap(), &[1; 16], 4096);
    AccessChange::PutUser { name: "ada".into(), verifiers, write }
}

#[track_caller]
fn assert_rejected(state: &mut AccessState, change: AccessChange, kind: RejectionKind) {
    let before = state.clone();
    assert_eq!(state.apply(1000, change).unwrap_err().kind, kind);
    assert_eq!(*state, before);
}

#[test]
fn rules_change_as_a_whole_or_not_at_all() {
    let mut state = AccessState::default();
    let add = |rules, if_version| AccessChange::AddRules { rules, if_version };
    assert_rejected(&mut state, add(rules(0..1001), None), RejectionKind::TooMany);
    for step in 0..10 {
        state.apply(u64::from(step) + 1, add(rules(step * 1000..(step + 1) * 1000), Some(step.into()))).unwrap();
    }
    assert_rejected(&mut state, add(rules(9999..10_001), None), RejectionKind::TooMany);
    assert_rejected(&mut state, add(rules(0..1), Some(9)), RejectionKind::Outdated);
    state.apply(11, add(rules(0..1), None)).unwrap();
    let revoke = |rules| AccessChange::RevokeRules { rules, if_version: None };
    assert_rejected(&mut state, revoke(rules(9999..10_001)), RejectionKind::NotFound);
    state.apply(12, revoke(rules(0..2))).unwrap();
    assert_eq!((state.rules.len(), state.version), (9998, 12));
}

#[test]
fn a_password_is_set_only_if_the_user_is_as_expected() {
    let mut state = AccessState::default();
    assert_rejected(&mut state, put_user(UserWrite::Replace), RejectionKind::NotFound);
    state.apply(5, put_user(UserWrite::Create)).unwrap();
    assert_rejected(&mut state, put_user(UserWrite::Create), RejectionKind::Exists);
    assert_rejected(&mut state, put_user(UserWrite::ReplaceVersion(4)), RejectionKind::Outdated);
    state.apply(6, put_user(UserWrite::ReplaceVersion(5))).unwrap();
    assert_eq!(state.users["ada"].version, 6);
    let found = AccessChange::Found { mode: AccessMode::Enforce, user: None };
    assert_rejected(&mut state, found, RejectionKind::Outdated);
}

#[test]
fn a_quota_keeps_its_other_limits_and_goes_with_its_last_one() {
    let mut state = AccessState::default();
    for limit in [Limit::Produce, Limit::Fetch] {
        state.apply(1, AccessChange::PutQuota(Holder::Default, Quota::from_iter([(limit, 5)]))).unwrap();
    }
    let remove = |limit| AccessChange::RemoveQuota(Holder::Default, vec![limit]);
    assert_rejected(&mut state, remove(Limit::Requests), RejectionKind::NotFound);
    state.apply(2, remove(Limit::Fetch)).unwrap();
    assert_eq!(state.quotas[&Holder::Default], Quota::from_iter([(Limit::Produce, 5)]));
    state.apply(3, remove(Limit::Produce)).unwrap();
    assert!(state.quotas.is_empty());
}

#[test]
fn a_key_stays_until_its_last_token_has_expired() {
    let mut state = AccessState::default();
    let mut put = |server: &str, seed: u8, seconds: i64| {
        let (key, lifetime) = (SigningKey::new(&[seed; 32]).public(), Duration::from_secs(10));
        let key = TokenKey { server: server.into(), key, lifetime, until: None };
        let (decoy_key, at) = (DecoyKey([seed; 32]), Timestamp::from_nanos(seconds * 1_000_000_000));
        state.apply(seed.into(), AccessChange::PutTokenKey { key, decoy_key, at }).unwrap();
        state.token_keys.len()
    };
    assert_eq!([put("a", 1, 0), put("a", 2, 100), put("b", 3, 109), put("b", 3, 110)], [1, 2, 3, 2]);
    assert_eq!((state.version, state.revision, &state.decoy_key), (0, 3, &Some(DecoyKey([1; 32]))));
    state.forget_server(9, "a");
    assert_eq!((state.token_keys.len(), state.revision), (1, 9));
}
