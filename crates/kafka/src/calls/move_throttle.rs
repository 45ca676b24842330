//! The broker configs that throttle reassignments. All of them, on every broker, stand for the cluster's one limit
//! for moves.

use liftbridge_auth::{Action, Kind};
use liftbridge_broker::SetBalancing;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;

use crate::failure::Failure;
use crate::session::Client;

pub(super) const RATES: [&str; 2] = ["follower.replication.throttled.rate", "leader.replication.throttled.rate"];
/// How [`SetBalancing`] says that there is no limit.
const NO_LIMIT: u64 = 0;

/// A change of one config of a broker.
pub(super) enum BrokerChange<'a> {
    Set { name: &'a str, value: &'a str },
    Delete { name: &'a str },
}

/// The limit in bytes per second, if there is one.
pub(super) fn limit(client: &Client) -> Option<u64> {
    client.broker().kafka().balancing().bytes_per_second.map(u64::from)
}

/// The request that these changes mean, if they change anything and the client may make it.
pub(super) fn check(client: &Client, changes: &[BrokerChange<'_>]) -> Result<Option<SetBalancing>, Failure> {
    let bytes_per_second = wanted_limit(changes)?;
    // Kafka's tool deletes the throttles after every reassignment, also for a user with rights only on the topic.
    let can_lift = limit(client).is_some() && client.caller.may(Need::on_cluster(Action::MoveReplicas));
    if bytes_per_second.is_none_or(|wanted| wanted == NO_LIMIT && !can_lift) {
        return Ok(None);
    }
    let request = SetBalancing { bytes_per_second, ..Default::default() };
    client.caller.confirm(&request).map_err(|refusal| Failure::refused(Kind::Cluster, &refusal))?;
    Ok(Some(request))
}

pub(super) async fn set(client: &Client, request: SetBalancing) -> Result<(), Failure> {
    let outcome = client.caller.change(request, |it| client.broker().admin().set_balancing(it)).await;
    outcome.map_err(|refusal| Failure::refused(Kind::Cluster, &refusal))??;
    Ok(())
}

/// Of two rates the lower one counts, so that neither is exceeded.
fn wanted_limit(changes: &[BrokerChange<'_>]) -> Result<Option<u64>, Failure> {
    let mut rates = Vec::new();
    let mut without_rates = None;
    for change in changes {
        match change {
            BrokerChange::Set { name, value } if RATES.contains(name) => rates.push(parse_rate(name, value)?),
            BrokerChange::Set { .. } => return Err(fixed_config()),
            BrokerChange::Delete { name } if RATES.contains(name) => without_rates = Some(NO_LIMIT),
            // No other config can have been set.
            BrokerChange::Delete { .. } => {}
        }
    }
    Ok(rates.into_iter().min().or(without_rates))
}

/// In Kafka a rate of 0 stops the copying. Here it would lift the limit, so it is refused.
fn parse_rate(name: &str, value: &str) -> Result<u64, Failure> {
    let rate = value.trim().parse::<i64>().ok().filter(|rate| *rate > 0).map(i64::cast_unsigned);
    rate.ok_or_else(|| {
        let text = format!("Invalid value for `{name}`: it must be a number from 1 to {}", i64::MAX);
        Failure::new(ErrorCode::INVALID_CONFIG, text)
    })
}

pub(super) fn fixed_config() -> Failure {
    let text = "servers read their configuration file: only `*.replication.throttled.rate` can be set or deleted, \
                with `IncrementalAlterConfigs`";
    Failure::new(ErrorCode::INVALID_REQUEST, text)
}
