use super::*;
use crate::{AccessChange, DecoyKey, Password, ScramClient, ScramStart, UserWrite, salted_verifiers};

const BEFORE_END: Timestamp = Timestamp::from_nanos(99);
const END: Timestamp = Timestamp::from_nanos(100);
const FORMER: Option<Validity> = Some(Validity::Former);

/// The verifiers that our tools make for `ada`.
fn next(state: &AccessState, password: &str, seed: u8) -> Verifiers {
    salted_verifiers(&Password::new(password).unwrap(), &state.passwords_of("ada", END).salts(), &[seed; 16], 4096)
}

fn put(state: &mut AccessState, index: u8, password: &str) {
    let verifiers = next(state, password, index);
    state.apply(index.into(), AccessChange::PutUser { name: "ada".into(), verifiers, write: UserWrite::Any }).unwrap();
}

fn rotate(state: &mut AccessState, index: u64, verifiers: Verifiers, ends_at: Timestamp) -> Result<(), RejectionKind> {
    let change = AccessChange::RotatePassword { name: "ada".into(), verifiers, ends_at };
    state.apply(index, change).map_err(|rejection| rejection.kind)
}

/// What the password itself and both SCRAM mechanisms agree on.
fn validity(state: &AccessState, password: &str, now: Timestamp) -> Option<Validity> {
    let known = state.passwords_of("ada", now);
    let password = Password::new(password).unwrap();
    let decoys = ScramHash::ALL.map(|hash| DecoyKey([1; 32]).verifier("ada", hash, 4096));
    let validity = known.check_password(&password, &decoys);
    for (hash, decoy) in ScramHash::ALL.into_iter().zip(decoys) {
        let (mut client, first) = ScramClient::begin(hash, "ada", "a");
        let verifier = known.newest(hash).cloned().unwrap_or(decoy);
        let (server, challenge) = ScramStart::read(first.as_bytes()).unwrap().challenge(verifier, "b");
        let proof = client.prove(&password, challenge.as_bytes()).unwrap();
        let checked = known.check_proof(&server, proof.as_bytes()).ok();
        assert_eq!(checked.as_ref().map(|(validity, _)| *validity), validity);
        if let Some((_, answer)) = checked {
            client.finish(answer.as_bytes()).unwrap();
        }
    }
    validity
}

#[test]
fn the_last_former_passwords_are_recognized_also_after_their_user_was_removed() {
    let mut state = AccessState::default();
    (1..=10).for_each(|index| put(&mut state, index, &index.to_string()));
    let valid = Some(Validity::Valid { version: 10 });
    assert_eq!(["1", "2", "9", "10", "typo"].map(|it| validity(&state, it, END)), [None, FORMER, FORMER, valid, None]);
    state.apply(11, AccessChange::RemoveUser("ada".into())).unwrap();
    assert_eq!(validity(&state, "10", END), FORMER);
    put(&mut state, 12, "9");
    assert_eq!(["9", "10"].map(|it| validity(&state, it, END)), [Some(Validity::Valid { version: 12 }), FORMER]);
}

#[test]
fn a_new_salt_erases_the_former_passwords() {
    let mut state = AccessState::default();
    (1..=2).for_each(|index| put(&mut state, index, &index.to_string()));
    let verifiers = next(&AccessState::default(), "new", 3);
    assert_eq!(rotate(&mut state, 3, verifiers.clone(), END), Err(RejectionKind::Outdated));
    state.apply(3, AccessChange::PutUser { name: "ada".into(), verifiers, write: UserWrite::Any }).unwrap();
    assert!(state.former_passwords.is_empty());
}

#[test]
fn the_oldest_former_password_of_all_names_makes_room() {
    let mut state = AccessState::default();
    put(&mut state, 1, "old");
    let verifiers = &state.users["ada"].verifiers;
    let former = |number: usize| FormerPassword { name: number.to_string().into(), verifiers: verifiers.clone() };
    state.former_passwords = Arc::new((0..FORMER_MAX).map(former).map(Arc::new).collect());
    put(&mut state, 2, "new");
    assert_eq!((state.former_passwords.len(), &*state.former_passwords[0].name), (FORMER_MAX, "1"));
}

#[test]
fn both_passwords_are_valid_until_the_overlap_ends() {
    let mut state = AccessState::default();
    put(&mut state, 1, "old");
    let [new, third] = ["new", "third"].map(|password| next(&state, password, 2));
    rotate(&mut state, 2, new.clone(), BEFORE_END).unwrap();
    assert_eq!(rotate(&mut state, 3, third, END), Err(RejectionKind::Exists));
    rotate(&mut state, 3, new, END).unwrap();
    let [first, second] = [1, 2].map(|version| Some(Validity::Valid { version }));
    assert_eq!(["old", "new"].map(|it| validity(&state, it, BEFORE_END)), [first, second]);
    assert_eq!(["old", "new"].map(|it| validity(&state, it, END)), [FORMER, second]);
    assert_eq!([BEFORE_END, END].map(|now| state.users["ada"].accepts_version(1, now)), [true, false]);

    let mut replaced = state.clone();
    put(&mut replaced, 4, "third");
    assert_eq!(["old", "new"].map(|it| validity(&replaced, it, BEFORE_END)), [FORMER, FORMER]);

    let end = |if_over_at| AccessChange::EndOverlap { name: "ada".into(), if_over_at };
    state.apply(4, end(Some(BEFORE_END))).unwrap_err();
    for (if_over_at, version) in [(None, 4), (Some(END), 3)] {
        let mut ended = state.clone();
        ended.apply(4, end(if_over_at)).unwrap();
        assert_eq!((validity(&ended, "old", BEFORE_END), ended.version), (FORMER, version));
    }
}
