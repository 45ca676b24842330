//! `quotas`: limits for users, client ids and addresses. Each server applies them by itself.

use std::net::IpAddr;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Subcommand, ValueEnum};
use liftbridge_auth::{Holder, Limit, Quota, check_name};
use liftbridge_client::{AppliedLimit, Client};
use liftbridge_types::size_text;
use serde::Serialize;

use super::changed;
use crate::arguments::ConnectionArguments;
use crate::confirmation::optional_yes;
use crate::failure::{Failure, warn};
use crate::output::{Output, table};
use crate::values;

/// Below this rate, the messages in the window of one call wait more than 2 seconds.
const SLOW_BYTES: u64 = 512 * 1024;

#[derive(Debug, Subcommand)]
pub(crate) enum QuotasCommand {
    /// Set limits for each server. Rates delay a client, counts refuse it. Other limits of the holder stay.
    Set {
        #[command(flatten)]
        holder: HolderArguments,
        #[command(flatten)]
        limits: LimitArguments,
    },
    /// Remove limits of a holder.
    #[command(arg = optional_yes())]
    Remove {
        #[command(flatten)]
        holder: HolderArguments,
        /// Only these limits. Without it, all.
        #[arg(long = "limit", value_name = "LIMIT", value_delimiter = ',',
            value_parser = PossibleValuesParser::new(Limit::ALL.map(Limit::name)).try_map(|name| Limit::named(&name).ok_or("no limit")))]
        limits: Vec<Limit>,
    },
    /// Show all quotas.
    List,
    /// Show which limits apply to a client, and how much of them it uses on one server.
    Explain {
        /// Its user. Without it, the client is anonymous.
        #[arg(value_name = "USER")]
        name: Option<String>,
        /// Its client id.
        #[arg(long, value_name = "ID")]
        client: Option<String>,
        /// Its IP address.
        #[arg(long, value_name = "IP")]
        from: Option<IpAddr>,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum HolderKind {
    /// All clients of one user together.
    User,
    /// The clients of each user with one client id. Clients choose their ids, so an id can only lower a limit.
    Client,
    /// The clients at an IP address or in a network, such as 10.0.0.0/8.
    Address,
    /// Each user without a more specific quota, and each address of anonymous clients.
    Default,
}

#[derive(Debug, clap::Args)]
pub(crate) struct HolderArguments {
    /// Whom the quota is for.
    kind: HolderKind,
    /// The user, client id or address.
    name: Option<String>,
    /// Only the user's clients with this client id. They keep the user's own limits, too.
    #[arg(long, value_name = "ID")]
    client: Option<String>,
}

impl HolderArguments {
    fn holder(&self) -> Result<Holder, Failure> {
        let checked = |name| check_name(name).map_err(Failure::usage);
        Ok(match (self.kind, self.name.as_deref(), self.client.as_deref()) {
            (HolderKind::User, Some(user), Some(client)) => Holder::UserClient(checked(user)?, checked(client)?),
            (HolderKind::User, Some(user), None) => Holder::User(checked(user)?),
            (HolderKind::Client, Some(client), None) => Holder::Client(checked(client)?),
            (HolderKind::Address, Some(address), None) => Holder::Network(address.parse().map_err(Failure::usage)?),
            (HolderKind::Default, None, None) => Holder::Default,
            _ => {
                return Err(Failure::usage(
                    "a quota is for `user NAME`, `user NAME --client ID`, `client ID`, `address IP` or `default`",
                ));
            }
        })
    }
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub(crate) struct LimitArguments {
    /// Published bytes per second, such as 10MB.
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    produce: Option<u64>,
    /// Delivered bytes per second.
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    fetch: Option<u64>,
    /// Calls and pipelined messages per second.
    #[arg(long, value_name = "COUNT")]
    requests: Option<u64>,
    /// Changes of streams per second.
    #[arg(long, value_name = "COUNT")]
    changes: Option<u64>,
    /// Open connections.
    #[arg(long, value_name = "COUNT")]
    connections: Option<u64>,
    /// Open subscriptions.
    #[arg(long, value_name = "COUNT")]
    subscriptions: Option<u64>,
}

impl LimitArguments {
    fn quota(&self) -> Result<Quota, Failure> {
        let values = [self.produce, self.fetch, self.requests, self.changes, self.connections, self.subscriptions];
        if values.contains(&Some(0)) {
            return Err(Failure::usage(
                "a limit is above 0: `quotas remove` lifts it, and a rule can deny a client everything",
            ));
        }
        Ok(Limit::ALL.into_iter().zip(values).filter_map(|(limit, value)| Some((limit, value?))).collect())
    }
}

pub(crate) async fn run(
    command: &QuotasCommand,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        QuotasCommand::Set { holder, limits } => {
            let (holder, quota) = (holder.holder()?, limits.quota()?);
            let client = connection.connect().await?;
            let changed = client.access().put_quota(&holder, quota).await?;
            let line =
                |(limit, value): (Limit, u64)| format!("set: {holder}, {} {}", limit.name(), amount(limit, value));
            changed::report(&changed, &quota.limits().map(line).collect::<Vec<_>>(), output)?;
            warn_of_higher_limits(&client, &holder, quota).await;
            if quota.get(Limit::Produce).is_some_and(|bytes| bytes < SLOW_BYTES) {
                warn(&format!(
                    "below {}, publishers may wait for acks longer than their timeout: raise it, in Go clients with `AckWaitTime`",
                    amount(Limit::Produce, SLOW_BYTES)
                ));
            }
            Ok(())
        }
        QuotasCommand::Remove { holder, limits } => {
            let holder = holder.holder()?;
            let changed = connection.connect().await?.access().remove_quota(&holder, limits).await?;
            let names: Vec<&str> = limits.iter().map(|limit| limit.name()).collect();
            let names = if names.is_empty() { "all limits".to_owned() } else { names.join(", ") };
            changed::report(&changed, &[format!("removed: {holder}, {names}")], output)
        }
        QuotasCommand::List => list(&connection.connect().await?, output).await,
        QuotasCommand::Explain { name, client, from } => {
            let access = connection.connect().await?.access();
            let limits = AppliedView::all(&access.explain_quota(name.as_deref(), client.as_deref(), *from).await?);
            output.result(&limits, || AppliedView::text(&limits))
        }
    }
}

/// Points out the limits of a client id that are above those of its user or the default.
async fn warn_of_higher_limits(client: &Client, holder: &Holder, quota: Quota) {
    let user = match holder {
        Holder::UserClient(user, _) => Some(&**user),
        Holder::Client(_) => None,
        Holder::User(_) | Holder::Network(_) | Holder::Default => return,
    };
    // Setting a quota needs no right to see the others.
    for applied in client.access().explain_quota(user, None, None).await.unwrap_or_default() {
        if quota.get(applied.limit).is_some_and(|value| value > applied.value) {
            let (limit, most) = (applied.limit.name(), amount(applied.limit, applied.value));
            warn(&format!("a client id cannot lift a limit: `{}` still holds `{limit}` to {most}", applied.holder));
        }
    }
}

#[derive(Debug, Serialize)]
struct QuotaView {
    holder: String,
    #[serde(serialize_with = "limit_name")]
    limit: Limit,
    per_server: u64,
    /// The sum over the servers that are up.
    all_servers: u64,
}

async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    // A request without a stream name would return all streams.
    let server_count = client.fetch_metadata(&["__cursors"]).await?.brokers.len() as u64;
    let views_of = |(holder, quota): (Holder, Quota)| {
        quota.limits().map(move |(limit, per_server)| QuotaView {
            holder: holder.to_string(),
            limit,
            per_server,
            all_servers: per_server.saturating_mul(server_count),
        })
    };
    let views: Vec<QuotaView> = client.access().quotas().await?.into_iter().flat_map(views_of).collect();
    let cells = |it: &QuotaView| {
        vec![
            it.holder.clone(),
            it.limit.name().to_owned(),
            amount(it.limit, it.per_server),
            amount(it.limit, it.all_servers),
        ]
    };
    output.result(&views, || table(&["HOLDER", "LIMIT", "PER SERVER", "ALL SERVERS"], views.iter().map(cells)))
}

/// A limit that applies to one client.
#[derive(Debug, Serialize)]
pub(super) struct AppliedView {
    #[serde(serialize_with = "limit_name")]
    limit: Limit,
    per_server: u64,
    holder: String,
    used: u64,
    delay_ms: u128,
}

impl AppliedView {
    pub(super) fn all(limits: &[AppliedLimit]) -> Vec<Self> {
        let view = |it: &AppliedLimit| Self {
            limit: it.limit,
            per_server: it.value,
            holder: it.holder.to_string(),
            used: it.used,
            delay_ms: it.delay.as_millis(),
        };
        limits.iter().map(view).collect()
    }

    pub(super) fn text(limits: &[Self]) -> String {
        if limits.is_empty() {
            return "no quota applies".to_owned();
        }
        let cells = |Self { limit, per_server, holder, used, delay_ms }: &Self| {
            vec![
                limit.name().to_owned(),
                amount(*limit, *per_server),
                amount(*limit, *used),
                format!("{delay_ms}ms"),
                holder.clone(),
            ]
        };
        table(&["LIMIT", "PER SERVER", "USED", "DELAY", "SET FOR"], limits.iter().map(cells))
    }
}

fn limit_name<S: serde::Serializer>(limit: &Limit, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(limit.name())
}

/// The value with its unit. A round size looks as it was typed.
fn amount(limit: Limit, value: u64) -> String {
    let decimal = [("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000)]
        .into_iter()
        .find(|(_, unit)| value.is_multiple_of(*unit));
    match limit {
        Limit::Produce | Limit::Fetch if value > 0 => {
            let texts =
                decimal.map(|(name, unit)| format!("{}{name}", value / unit)).into_iter().chain([size_text(value)]);
            texts.min_by_key(String::len).unwrap_or_default() + "/s"
        }
        _ if limit.is_rate() => format!("{value}/s"),
        _ => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::Command;

    fn set(line: &str) -> Option<String> {
        let arguments = crate::Arguments::try_parse_from(format!("admin quotas set {line}").split(' ')).ok()?;
        let Command::Quotas(QuotasCommand::Set { holder, limits }) = arguments.command else { return None };
        Some(format!("{}: {}", holder.holder().ok()?, limits.quota().ok()?))
    }

    #[test]
    fn each_kind_of_holder_and_each_limit_can_be_set() {
        assert_eq!(
            set("user ada --produce 10MB --connections 50").unwrap(),
            "user ada: produce=10000000 connections=50"
        );
        assert_eq!(set("default --fetch 1KiB --requests 5000").unwrap(), "default: fetch=1024 requests=5000");
        assert_eq!(set("user ada --client etl --changes 1").unwrap(), "user ada client etl: changes=1");
        assert_eq!(set("address 10.0.0.1/8 --subscriptions 2").unwrap(), "address 10.0.0.0/8: subscriptions=2");
        for wrong in ["user ada", "user --changes 1", "default x --changes 1", "client x --changes 0"] {
            assert_eq!(set(wrong), None, "{wrong}");
        }
        assert_eq!([10_000_000, SLOW_BYTES].map(|it| amount(Limit::Produce, it)), ["10MB/s", "512KiB/s"]);
    }
}
