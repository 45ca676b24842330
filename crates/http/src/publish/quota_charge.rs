//! Counts one body for its client's quota `produce`.

use liftbridge_auth::Limit;
use liftbridge_gate::{Delay, Meter};
use liftbridge_ingest_formats::WHOLE_BODY_BYTES_MAX;

use crate::context::{Caller, DELAY_MAX};
use crate::refusal::Refusal;

/// What a request has paid. All sizes count from the start of its body.
pub(super) struct QuotaCharge {
    meter: Meter,
    paid_bytes: u64,
    /// A small body passes at once. Its sender would otherwise time out and send it again.
    passes_whole: bool,
}

impl QuotaCharge {
    pub(super) fn new(caller: &Caller) -> Self {
        Self { meter: caller.gate.meter(Limit::Produce), paid_bytes: 0, passes_whole: false }
    }

    /// Waits for the turn of a body whose size is known. So bodies that begin together pass one by one. A body that
    /// expands to more than 16 MiB pays for each part instead.
    pub(super) async fn pay_whole(&mut self, caller: &Caller, bytes: u64) -> Result<(), Refusal> {
        if bytes <= WHOLE_BODY_BYTES_MAX as u64 {
            caller.gate.wait_for_turn(Limit::Produce, bytes, Some(DELAY_MAX)).await?;
            (self.paid_bytes, self.passes_whole) = (bytes, true);
        }
        Ok(())
    }

    pub(super) fn unpaid(&self, bytes: u64) -> u64 {
        bytes.saturating_sub(self.paid_bytes)
    }

    /// Pays up to this size. The new part may pass after the delay.
    pub(super) fn pay(&mut self, bytes: u64) -> Option<Delay> {
        let unpaid = Some(self.unpaid(bytes)).filter(|unpaid| *unpaid > 0)?;
        self.paid_bytes = bytes;
        self.meter.take_turn(unpaid).filter(|_| !self.passes_whole)
    }

    /// Pays for a body that is refused. It has cost the server as much, and the client's next request waits for that.
    pub(super) fn pay_refused(&mut self, bytes: u64) {
        drop(self.pay(bytes));
    }
}
