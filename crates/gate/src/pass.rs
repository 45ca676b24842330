//! The gate for a call with many messages. A message to the same stream as the one before costs one comparison.

use std::sync::Arc;

use liftbridge_auth::{Action, Authorized, Limit};
use liftbridge_types::internal_streams::has_reserved_prefix;

use crate::caller::{Caller, RequestCounters};
use crate::meter::{Delay, Meter};
use crate::needs::{NeedsRights, shortened};
use crate::permissions::Permissions;
use crate::refusal::Refusal;

/// Decides and meters the messages of one call.
#[derive(Debug)]
pub struct Pass {
    caller: Caller,
    permissions: Arc<Permissions>,
    /// The action and the counters of the last message that has passed under these permissions.
    last: Option<(Action, RequestCounters)>,
    /// The name of its resource.
    name: String,
    bytes: Meter,
    messages: Meter,
}

impl Caller {
    /// A pass for one call.
    pub fn pass(&self) -> Pass {
        let (bytes, messages) = (self.meter(Limit::Produce), self.meter(Limit::Requests));
        Pass { caller: self.clone(), permissions: self.permissions(), last: None, name: String::new(), bytes, messages }
    }
}

impl Pass {
    /// The client.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Like [`Caller::admit`], for requests that need one right.
    ///
    /// # Errors
    /// When the login has ended, or the client lacks the right.
    #[inline]
    pub fn admit<T: NeedsRights>(&mut self, request: T) -> Result<Authorized<T>, Refusal> {
        let need = request.need();
        let is_current = self.permissions.view.generation >= self.caller.gate().generation();
        match &self.last {
            Some((action, counters)) if is_current && *action == need.action && self.name == need.resource.name => {
                self.caller.check_login(&self.permissions)?;
                counters.count();
            }
            _ => self.decide(&request)?,
        }
        Ok(Authorized::by_gate(request, self.caller.owner()))
    }

    fn decide(&mut self, request: &impl NeedsRights) -> Result<(), Refusal> {
        (self.permissions, self.last) = (self.caller.permissions(), None);
        let need = request.need();
        let counters = self.caller.decide(&self.permissions, request)?;
        counters.count();
        // The servers may create `__audit` while the call runs, so a decision about such a name is not kept.
        if !has_reserved_prefix(need.resource.name) {
            self.name.replace_range(.., shortened(need.resource.name));
            self.last = Some((need.action, counters));
        }
        Ok(())
    }

    /// Counts a message of this size. The call must take no further message until the delay is over.
    #[inline]
    pub fn spend(&mut self, bytes: usize) -> Option<Delay> {
        Delay::both(self.bytes.spend(bytes as u64), self.messages.spend(1))
    }

    /// Counts a batch of this size. It may pass only after the delay.
    pub fn take_turn(&mut self, bytes: usize) -> Option<Delay> {
        Delay::both(self.bytes.take_turn(bytes as u64), self.messages.take_turn(1))
    }

    /// Counts the bytes of input that was refused. The client's next message or call waits for them.
    pub fn count_refused(&mut self, bytes: usize) {
        self.bytes.owe(bytes as u64);
        drop(self.bytes.settle());
    }

    /// The delay before the first message. Without it, a client could leave its debt behind by opening a new call.
    pub fn first_delay(&mut self) -> Option<Delay> {
        Delay::both(self.bytes.settle(), self.messages.settle())
    }
}
