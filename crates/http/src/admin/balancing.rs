//! The switch of automatic balancing, and the limits of all moves.

use std::num::NonZero;

use liftbridge_auth::Action;
use liftbridge_broker::SetBalancing;
use liftbridge_gate::Need;
use serde::{Deserialize, Serialize};

use crate::context::Caller;
use crate::refusal::{Code, Refusal};

#[derive(Serialize)]
pub(super) struct Description {
    automatic: bool,
    /// 0 means no limit.
    bytes_per_second: u64,
    moves_per_server: NonZero<u32>,
    waits_for: Option<String>,
}

#[derive(Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub(super) struct Alteration {
    automatic: Option<bool>,
    bytes_per_second: Option<u64>,
    moves_per_server: Option<NonZero<u32>>,
}

pub(super) fn describe(Caller { broker, gate }: &Caller) -> Result<Description, Refusal> {
    gate.ask(Need::on_cluster(Action::ClusterStatus))?;
    let status = broker.admin().balancing_status();
    Ok(Description {
        automatic: status.settings.is_on,
        bytes_per_second: status.settings.bytes_per_second.map_or(0, NonZero::get),
        moves_per_server: status.settings.moves_per_server,
        waits_for: status.waits_for,
    })
}

pub(super) async fn alter(Caller { broker, gate }: &Caller, wanted: Alteration) -> Result<(), Refusal> {
    if wanted == Alteration::default() {
        let error = "name a change: `automatic`, `bytes_per_second` (0 for no limit) or `moves_per_server`";
        return Err(Refusal::new(Code::BadBody, error));
    }
    let request = SetBalancing {
        is_on: wanted.automatic,
        bytes_per_second: wanted.bytes_per_second,
        moves_per_server: wanted.moves_per_server.map(NonZero::get),
    };
    let outcome = gate.change(request, |it| broker.admin().set_balancing(it)).await?;
    outcome.map(drop).map_err(|error| Refusal::of_change(&error))
}
