//! The subjects of schemas for which the clients of linked streams need rights.

use std::collections::BTreeSet;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_schemas::View;

use crate::{LinkCalls, LinkError};

impl LinkCalls<'_> {
    /// The subjects that the checks of a stream use in place of its own ones.
    pub fn chosen_subjects(self, stream: &str) -> Vec<String> {
        let Some(stream) = self.node.replicas.streams.get(stream) else { return Vec::new() };
        stream.schemas.as_ref().map(|rules| rules.chosen_subjects.clone()).unwrap_or_default()
    }

    /// All subjects of the cluster's registry.
    ///
    /// # Errors
    /// When the registry does not answer.
    #[boxed]
    pub async fn subjects(self) -> Result<BTreeSet<String>, LinkError> {
        let registry = self.broker.schemas().registry(&Authorized::internal(())).await;
        let view = View::new(registry.map_err(LinkError::unavailable)?, |_| true);
        Ok(view.all_after("", false).map(|entry| entry.at.subject.to_string()).collect())
    }
}
