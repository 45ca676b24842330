//! `DescribeUserScramCredentials` and `AlterUserScramCredentials`, on the users that the cluster stores.

use std::collections::BTreeMap;

use liftbridge_auth::{Action, ITERATIONS, Identity, Kind, ScramHash, User, Verifier};
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::alter_user_scram_credentials::{self, Deletion, Upsertion};
use liftbridge_kafka_codec::messages::describe_user_scram_credentials::{self, CredentialInfo, UserResult};
use tokio::task::consume_budget;

use crate::failure::Failure;
use crate::session::Client;

/// Kafka's numbers of the mechanisms.
const MECHANISMS: [(i8, ScramHash); 2] = [(1, ScramHash::Sha256), (2, ScramHash::Sha512)];
/// The most users that one request changes. Each is a change of the metadata.
const USERS_MAX: usize = 1000;

pub(super) async fn describe(
    client: &Client,
    request: describe_user_scram_credentials::Request,
    _version: i16,
) -> describe_user_scram_credentials::Response {
    let state = client.caller.view_access().map_err(|refusal| Failure::refused(Kind::Cluster, &refusal));
    let (error_code, error_message) = Failure::fields(&state);
    let (named, mut results) = (request.users.unwrap_or_default(), Vec::new());
    if let Ok(state) = &state {
        let mut counts = BTreeMap::from_iter(state.users.keys().filter(|_| named.is_empty()).map(|name| (&**name, 1)));
        named.iter().for_each(|user| *counts.entry(&user.name).or_default() += 1);
        for (name, count) in counts {
            let found = match state.users.get(name) {
                _ if count > 1 => Err(Failure::new(ErrorCode::DUPLICATE_RESOURCE, "the request names the user twice")),
                Some(user) => Ok(credentials_of(user)),
                None => Err(Failure::new(ErrorCode::RESOURCE_NOT_FOUND, "the cluster stores no such user")),
            };
            let ((error_code, error_message), user) = (Failure::fields(&found), name.to_owned());
            results.push(UserResult { user, error_code, error_message, credential_infos: found.unwrap_or_default() });
        }
    }
    describe_user_scram_credentials::Response { throttle_time_ms: 0, error_code, error_message, results }
}

fn credentials_of(user: &User) -> Vec<CredentialInfo> {
    let info = |(mechanism, hash)| {
        Some(CredentialInfo { mechanism, iterations: user.verifiers.get(hash)?.iterations().cast_signed() })
    };
    MECHANISMS.into_iter().filter_map(info).collect()
}

/// What a request wants for one user.
struct CredentialChange {
    hash: ScramHash,
    /// `None` deletes the password.
    verifier: Option<Verifier>,
}

pub(super) async fn alter(
    client: &Client,
    request: alter_user_scram_credentials::Request,
    _version: i16,
) -> alter_user_scram_credentials::Response {
    let deletion =
        |Deletion { name, mechanism }| (name, hash_of(mechanism).map(|hash| CredentialChange { hash, verifier: None }));
    let upsertion = |it: Upsertion| (it.name.clone(), change_of(&it));
    let mut by_user = BTreeMap::new();
    for (name, requested) in
        request.deletions.into_iter().map(deletion).chain(request.upsertions.into_iter().map(upsertion))
    {
        let twice = || Failure::new(ErrorCode::DUPLICATE_RESOURCE, "a request can change one password of a user");
        by_user.entry(name).and_modify(|earlier| *earlier = Err(twice())).or_insert(requested);
    }
    let mut results = Vec::new();
    let is_too_long = by_user.len() > USERS_MAX;
    for (user, requested) in by_user {
        consume_budget().await;
        let altering = async {
            client.ask_for(Need::on_cluster(Action::ManageUsers))?;
            if is_too_long {
                return Err(Failure::new(
                    ErrorCode::INVALID_REQUEST,
                    format!("a request may change {USERS_MAX} users"),
                ));
            }
            let name = Identity::check_user_name(&user).map_err(unacceptable)?;
            let CredentialChange { hash, verifier } = requested?;
            Ok(client.caller.put_verifier(client.broker(), name, hash, verifier).await?)
        };
        let (error_code, error_message) = Failure::fields(&altering.await);
        results.push(alter_user_scram_credentials::UserResult { user, error_code, error_message });
    }
    alter_user_scram_credentials::Response { throttle_time_ms: 0, results }
}

fn change_of(
    Upsertion { mechanism, iterations, salt, salted_password, .. }: &Upsertion,
) -> Result<CredentialChange, Failure> {
    let hash = hash_of(*mechanism)?;
    let verifier = Verifier::of_salted(hash, salted_password, salt, iterations.cast_unsigned()).ok_or_else(|| {
        let (least, most) = ITERATIONS.into_inner();
        unacceptable(format!("a password needs {least} to {most} iterations, and a salt of 1 to 64 bytes"))
    })?;
    Ok(CredentialChange { hash, verifier: Some(verifier) })
}

fn hash_of(mechanism: i8) -> Result<ScramHash, Failure> {
    let found = MECHANISMS.into_iter().find(|(number, _)| *number == mechanism).map(|(_, hash)| hash);
    found.ok_or_else(|| Failure::new(ErrorCode::UNSUPPORTED_SASL_MECHANISM, "it is no mechanism of SCRAM"))
}

fn unacceptable(reason: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, reason)
}
