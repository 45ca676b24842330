//! `--throttle` for the commands that move replicas.

use liftbridge_client::{BalancingChange, CallError, Client};

use super::view::limit_text;
use crate::failure::{Failure, warn};
use crate::output::note;
use crate::values;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct ThrottleArguments {
    /// Limit the bytes per second that each server sends and receives for moves, such as 50MiB. The limit holds for all
    /// moves of the cluster, until `cluster moves limit` changes it.
    #[arg(long, value_name = "RATE", value_parser = values::rate_limit)]
    throttle: Option<u64>,
}

impl ThrottleArguments {
    /// Sets the limit before `start` runs, so that no move begins without it. If the cluster refuses `start`, the
    /// former limit is put back.
    pub(crate) async fn limit<T, E: Into<Failure>>(
        self,
        client: &Client,
        start: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let Some(rate) = self.throttle else { return start.await.map_err(Into::into) };
        // Reading the limit needs another right than setting it.
        let before = client.balancing_status().await.map(|status| status.settings.bytes_per_second);
        let limit = limit_text(set_rate(client, rate).await?);
        let outcome = start.await.map_err(Into::into);
        if outcome.as_ref().err().is_none_or(Failure::is_outcome_unknown) {
            note!("note: the limit for all moves is {limit}, until `liftbridge-admin cluster moves limit` changes it");
        } else if let Err(error) = async { set_rate(client, before?.unwrap_or(0)).await }.await {
            warn(&format!("the limit for all moves may still be {limit}: {error}"));
        }
        outcome
    }
}

async fn set_rate(client: &Client, bytes_per_second: u64) -> Result<Option<u64>, CallError> {
    let mut change = BalancingChange::default();
    change.bytes_per_second = Some(bytes_per_second);
    Ok(client.set_balancing(change).await?.bytes_per_second)
}
