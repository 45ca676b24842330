//! Applies a stream's rules for delays to the messages of this server's clients, before they are forwarded.

use liftbridge_metadata_raft::DELAYS_LEVEL;
use liftbridge_partition::{DelayRules, IfBadDelay, Publish, PublishError, PublishReply, StreamPolicy};
use liftbridge_types::{AckPolicy, InvalidDelay, Message};

use crate::broker::{LinkCalls, PublishCalls};

impl PublishCalls<'_> {
    /// Checks the delay of a message in advance, for a listener that must know all bad messages before it stores one.
    ///
    /// # Errors
    /// When a publish would be refused for its delay now.
    #[inline]
    pub fn dry_run_delay(self, stream: &str, message: &Message) -> Result<(), InvalidDelay> {
        if !DelayRules::concern(message) {
            return Ok(());
        }
        self.delay_rules_of(stream).map_or(Ok(()), |rules| rules.check(message.into()))
    }

    /// `None` if there is no such stream.
    fn delay_rules_of(self, stream: &str) -> Option<DelayRules> {
        Some(self.delay_rules(&self.node.replicas.streams.get(stream)?.policy))
    }

    pub(super) fn delay_rules(self, policy: &StreamPolicy) -> DelayRules {
        let level = self.node.member.metadata.state().feature_level();
        DelayRules {
            now: self.node.replicas.clock.now(),
            retention: policy.retention(),
            missing_level: (level < DELAYS_LEVEL).then_some(DELAYS_LEVEL),
        }
    }

    /// Refuses a bad delay if the publisher would hear of that. Otherwise the delay is ignored and counted.
    pub(super) fn check_delays(self, request: &mut Publish, reply: &PublishReply) -> Result<(), PublishError> {
        if !request.asks_for_delay() {
            return Ok(());
        }
        // The partition of a deleted stream refuses the message itself.
        let Some(rules) = self.delay_rules_of(&request.stream) else { return Ok(()) };
        let is_unheard = request.ack_policy == AckPolicy::None || reply.is_unheard();
        let ignored_count = rules.apply(request, if is_unheard { IfBadDelay::Ignore } else { IfBadDelay::Refuse })?;
        self.count_ignored_delays(ignored_count);
        Ok(())
    }

    pub(super) fn count_ignored_delays(self, count: u64) {
        if count > 0 {
            self.node.replicas.host.metrics().bad_delays.increment(count);
        }
    }
}

impl LinkCalls<'_> {
    /// Checks a message that a link stores anew. Copies keep their headers, so only retention is a reason to refuse.
    ///
    /// # Errors
    /// When retention could remove the message before it is due.
    pub fn check_delay_of_copy(self, stream: &str, message: &Message) -> Result<(), InvalidDelay> {
        match self.broker.publishing().delay_rules_of(stream).map(|rules| rules.check(message.into())) {
            Some(Err(error @ InvalidDelay::BeyondRetention { .. })) => Err(error),
            _ => Ok(()),
        }
    }
}
