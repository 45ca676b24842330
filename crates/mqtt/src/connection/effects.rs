//! Does what the machine of a connection wants.

use liftbridge_auth::Limit;

use super::Connection;
use crate::machine::{Effect, Event};
use crate::refusal::Refusal;

impl Connection {
    /// It waits only for the steps of a SUBSCRIBE, and after the server has stood still.
    pub(super) async fn carry_out_effects(&mut self) -> Result<(), Refusal> {
        while let Some(effect) = self.machine.next_effect() {
            match effect {
                Effect::Append(append) => {
                    self.resources.session.check_may_publish(&self.machine.client().key).await?;
                    self.begin_append(append)?;
                }
                Effect::Save => self.begin_save(),
                Effect::AwaitChangesQuota(count) => {
                    self.resources.changes_delay = self.resources.caller.meter(Limit::Changes).take_turn(count as u64);
                    if self.resources.changes_delay.is_none() {
                        self.machine.on_changes_allowed();
                    }
                }
                Effect::AddFilters(filters) => {
                    let ends = Box::pin(self.resources.add_filters(filters, &mut self.machine)).await;
                    self.machine.on_filters_added(ends)?;
                }
                Effect::RemoveFilters(filters) => self.resources.remove_filters(&filters),
                Effect::JoinShares(filters) => {
                    let outcome =
                        Box::pin(self.resources.join_shares(filters, self.machine.client().receive_max)).await;
                    self.machine.on_shares_joined(outcome)?;
                }
                Effect::ReadRetained { filter, after } => {
                    self.resources.read_retained(filter, after, self.machine.state())
                }
                Effect::ReadAgain(stale) => self.resources.read_again(stale, self.machine.state()),
                Effect::SettleShared { packet_id, code } => self.resources.deliveries.settle(packet_id, code),
                Effect::Announce { subject, payload } => {
                    self.resources.context.broker.mqtt().announce(&subject, payload)
                }
                Effect::Count(event) => self.count(event),
            }
        }
        Ok(())
    }

    fn count(&mut self, event: Event) {
        let metrics = &self.resources.context.metrics;
        let client = &self.machine.client().key.client_id;
        match event {
            Event::Request { bytes } => self.resources.appends.spend_quota(bytes),
            Event::Delivered { bytes } => {
                metrics.delivered.increment(1);
                self.resources.deliveries.spend_quota(bytes);
            }
            Event::Skipped(skipped) => metrics.on_skipped(skipped),
            Event::Withheld(subject) => metrics.on_withheld(client, &subject),
            Event::Missed(count) => metrics.missed.increment(count),
            Event::MessageRefused(refusal) => metrics.on_refused(client, &refusal),
            Event::FilterRefused(refusal) => metrics.on_filter_refused(client, &refusal),
            Event::ForeignFeature(hint) => metrics.on_foreign_feature(client, hint),
        }
    }
}
