//! `DescribeClientQuotas` and `AlterClientQuotas`, on the quotas of all listeners.

use liftbridge_auth::{Action, Holder, Kind, Limit, Quota, check_name};
use liftbridge_gate::{Need, QuotaChanges};
use liftbridge_kafka_codec::messages::alter_client_quotas::{self, EntryResult, Op};
use liftbridge_kafka_codec::messages::describe_client_quotas::{self, Component, Entity, Entry, Value};
use liftbridge_kafka_codec::{Double, ErrorCode};
use tokio::task::consume_budget;

use crate::failure::Failure;
use crate::session::Client;

// The types of entities.
const USER: &str = "user";
const CLIENT: &str = "client-id";
const ADDRESS: &str = "ip";
// How a filter matches an entity's name.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;
/// The most entities that one request changes. Each is a change of the metadata.
const ENTRIES_MAX: usize = 1000;

/// Kafka's name for a limit, or ours if Kafka has no such limit.
const fn key_of(limit: Limit) -> &'static str {
    match limit {
        Limit::Produce => "producer_byte_rate",
        Limit::Fetch => "consumer_byte_rate",
        Limit::Changes => "controller_mutation_rate",
        Limit::Requests => "liftbridge.requests",
        Limit::Connections => "liftbridge.connections",
        Limit::Subscriptions => "liftbridge.subscriptions",
    }
}

fn invalid(text: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, text)
}

/// An entity without a name is Kafka's default.
fn entities_of(holder: &Holder) -> Vec<Entity> {
    let named = |kind: &str, name: &str| Entity { entity_type: kind.to_owned(), entity_name: Some(name.to_owned()) };
    match holder {
        Holder::UserClient(user, client) => vec![named(USER, user), named(CLIENT, client)],
        Holder::User(user) => vec![named(USER, user)],
        Holder::Client(client) => vec![named(CLIENT, client)],
        Holder::Network(network) => {
            let text = network.to_string();
            vec![named(ADDRESS, text.trim_end_matches(if text.contains(':') { "/128" } else { "/32" }))]
        }
        Holder::Default => vec![Entity { entity_type: USER.to_owned(), entity_name: None }],
    }
}

fn holder_of(entities: &[Entity]) -> Result<Holder, Failure> {
    let mut parts = Vec::from_iter(entities.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref())));
    parts.sort_unstable();
    let name = |name| check_name(name).map_err(invalid);
    Ok(match parts[..] {
        [(CLIENT, Some(client)), (USER, Some(user))] => Holder::UserClient(name(user)?, name(client)?),
        [(USER, Some(user))] => Holder::User(name(user)?),
        [(CLIENT, Some(client))] => Holder::Client(name(client)?),
        [(ADDRESS, Some(address))] => Holder::Network(address.parse().map_err(invalid)?),
        [(USER, None)] => Holder::Default,
        _ => {
            return Err(invalid(
                "a quota is for a user, a client id, both of them, an address, or the default user, which also holds \
                 for clients without a login",
            ));
        }
    })
}

fn matches(component: &Component, entity: &Entity) -> bool {
    component.entity_type == entity.entity_type
        && match component.match_type {
            EXACT => entity.entity_name.is_some() && entity.entity_name == component.match_name,
            DEFAULT => entity.entity_name.is_none(),
            _ => true,
        }
}

fn check_filter(components: &[Component]) -> Result<(), Failure> {
    for (position, Component { entity_type, match_type, .. }) in components.iter().enumerate() {
        if ![USER, CLIENT, ADDRESS].contains(&entity_type.as_str()) {
            return Err(Failure::new(
                ErrorCode::UNSUPPORTED_VERSION,
                "an entity is a `user`, a `client-id` or an `ip`",
            ));
        }
        if !(EXACT..=ANY).contains(match_type) || components[..position].iter().any(|it| it.entity_type == *entity_type)
        {
            return Err(invalid("a filter has an unknown match type, or one type of entity twice"));
        }
    }
    Ok(())
}

pub(super) async fn describe(
    client: &Client,
    describe_client_quotas::Request { components, strict }: describe_client_quotas::Request,
    _version: i16,
) -> describe_client_quotas::Response {
    let state = client.caller.view_access().map_err(|refusal| Failure::refused(Kind::Cluster, &refusal));
    let state = state.and_then(|state| check_filter(&components).map(|()| state));
    let entry = |(holder, quota): (&Holder, &Quota)| {
        let entity = entities_of(holder);
        let passes = components.iter().all(|component| entity.iter().any(|it| matches(component, it)));
        #[expect(clippy::cast_precision_loss, reason = "Kafka's quotas are floating-point numbers")]
        let value =
            |(limit, value): (Limit, u64)| Value { key: key_of(limit).to_owned(), value: Double::new(value as f64) };
        let is_wanted = passes && (!strict || entity.len() == components.len());
        is_wanted.then(|| Entry { entity, values: quota.limits().map(value).collect() })
    };
    let (error_code, error_message) = Failure::fields(&state);
    let entries = state.ok().map(|state| state.quotas.iter().filter_map(entry).collect());
    describe_client_quotas::Response { throttle_time_ms: 0, error_code, error_message, entries }
}

pub(super) async fn alter(
    client: &Client,
    request: alter_client_quotas::Request,
    _version: i16,
) -> alter_client_quotas::Response {
    let (mut entries, is_too_long) = (Vec::new(), request.entries.len() > ENTRIES_MAX);
    for alter_client_quotas::Entry { entity, ops } in request.entries {
        consume_budget().await;
        let altering = async {
            client.ask_for(Need::on_cluster(Action::ManageQuotas))?;
            if is_too_long {
                return Err(invalid(format!("a request may change {ENTRIES_MAX} quotas")));
            }
            let holder = holder_of(&entity)?;
            let changes = changes_of(&ops)?;
            if !request.validate_only {
                client.caller.change_quota(client.broker(), holder, changes).await?;
            }
            Ok(())
        };
        let (error_code, error_message) = Failure::fields(&altering.await);
        entries.push(EntryResult { error_code, error_message, entity });
    }
    alter_client_quotas::Response { throttle_time_ms: 0, entries }
}

/// Checks all operations before any change is made.
fn changes_of(ops: &[Op]) -> Result<QuotaChanges, Failure> {
    let mut changes = QuotaChanges::default();
    let mut seen = Vec::new();
    for Op { key, value, remove } in ops {
        let Some(limit) = Limit::ALL.into_iter().find(|limit| key_of(*limit) == key) else {
            // Operators for Kubernetes remove each limit that their user does not have.
            if *remove {
                continue;
            }
            let known = Limit::ALL.map(key_of).join("`, `");
            return Err(invalid(format!("there is no quota `{key:.100}` here, only `{known}`")));
        };
        if seen.contains(&limit) {
            return Err(invalid(format!("`{key}` is given twice")));
        }
        seen.push(limit);
        if *remove {
            changes.removed.push(limit);
        } else {
            changes.set.set(
                limit,
                Some(whole(value.get()).ok_or_else(|| invalid(format!("`{key}` is a whole number above 0")))?),
            );
        }
    }
    Ok(changes)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a larger number becomes the largest limit"
)]
fn whole(value: f64) -> Option<u64> {
    (value >= 1.0 && value.fract() == 0.0).then_some(value as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_holder_is_found_again_by_its_entities() {
        let networks =
            ["10.1.2.3", "10.0.0.0/8", "2001:db8::/32", "::1"].map(|it| Holder::Network(it.parse().unwrap()));
        let named =
            [Holder::UserClient("ada".into(), "app".into()), Holder::User("ada".into()), Holder::Client("app".into())];
        for holder in networks.into_iter().chain(named).chain([Holder::Default]) {
            assert_eq!(holder_of(&entities_of(&holder)), Ok(holder));
        }
    }

    #[test]
    fn a_limit_is_a_whole_number_above_zero() {
        let values = [1024.0, 0.0, -1.0, 1.5, f64::NAN, f64::INFINITY];
        assert_eq!(values.map(whole), [Some(1024), None, None, None, None, None]);
    }
}
