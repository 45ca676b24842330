//! What a gate does by itself: it sets up a new cluster, registers its key, follows users, and forgets what is idle.

use std::time::Duration;

use liftbridge_audit::{Class, Event};
use liftbridge_auth::{AccessChange, AccessMode, Authorized, Password, Verifiers};
use liftbridge_boxed::boxed;
use liftbridge_broker::ChangeAccessError;

use crate::audit_stream::copy_to_stream;
use crate::gate::Gate;

const UPKEEP_INTERVAL: Duration = Duration::from_secs(10);

impl Gate {
    /// Gives a cluster that this server has just founded its mode and its first user. Otherwise it does nothing.
    ///
    /// # Errors
    /// When the cluster does not agree on that.
    #[boxed]
    pub async fn found(&self, user: Option<(&str, &Password)>) -> Result<(), ChangeAccessError> {
        let config = &self.0.config;
        let is_wanted = config.is_required || user.is_some();
        let Some(broker) = self.0.broker().ok().filter(|broker| is_wanted && broker.access().has_founded()) else {
            return Ok(());
        };
        let mode = if config.is_required { AccessMode::Enforce } else { AccessMode::Open };
        let after = format!("mode={} user={}", mode.name(), user.map(|(name, _)| name).unwrap_or_default());
        let user = user
            .map(|(name, password)| (name.into(), Verifiers::new(password, &rand::random(), config.scram_iterations)));
        broker.access().change_access(Authorized::internal(AccessChange::Found { mode, user })).await?;
        self.0.record(&Event { after: Some(&after), ..Event::new(Class::Change, "FoundCluster") });
        Ok(())
    }

    /// Whether rules are enforced while there is no rule and no superuser.
    pub fn is_locked(&self) -> bool {
        let view = self.0.view();
        let has_no_way = view.file.is_none() && view.state.rules.is_empty() && self.0.config.superusers.is_empty();
        view.mode == AccessMode::Enforce && has_no_way
    }

    /// Runs until it is dropped. `copies_audit` says whether the audit log is copied to its stream.
    #[boxed]
    pub async fn run_upkeep(self, copies_audit: bool) {
        let copying = async {
            if let (Ok(broker), Some(audit)) = (self.0.broker(), self.0.audit().filter(|_| copies_audit)) {
                copy_to_stream(audit.clone(), broker.clone()).await;
            }
        };
        tokio::join!(
            copying,
            self.tend(),
            self.recheck_users(),
            self.0.follow_overlaps(),
            self.0.commit_ends_of_overlaps()
        );
    }

    async fn tend(&self) {
        let mut changes = self.0.changes.subscribe();
        loop {
            // With its key registered early, a server gives tokens even while the cluster has no controller.
            if self.0.knows_users(&self.state())
                && let Err(error) = self.0.register_token_key().await
            {
                tracing::debug!(%error, "the key for tokens is not registered yet");
            }
            self.0.accounts.forget_idle(self.0.uptime());
            self.0.denials.catch_up();
            self.0.connections.advance_rates();
            let _ = tokio::time::timeout(UPKEEP_INTERVAL, changes.changed()).await;
        }
    }
}
