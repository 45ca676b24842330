//! What links need to know of schemas: the subjects for which clients need rights, and whose ids a message has.

use std::collections::BTreeSet;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Record;
use liftbridge_schemas::{Deleted, View};

use crate::{LinkCalls, LinkError};

/// The subjects of a registry.
#[derive(Debug, Default)]
pub struct RegistrySubjects {
    /// Each subject with a version that is not deleted.
    pub all: BTreeSet<String>,
    /// Those that other schemas refer to.
    pub referenced: BTreeSet<String>,
}

impl LinkCalls<'_> {
    /// The subjects that the checks of a stream use in place of its own ones.
    pub fn chosen_subjects(self, stream: &str) -> Vec<String> {
        let Some(stream) = self.node.replicas.streams.get(stream) else { return Vec::new() };
        stream.schemas.as_ref().map(|rules| rules.chosen_subjects.clone()).unwrap_or_default()
    }

    /// A message of `stream` as another stream has to store it, so that ids of another registry are not misread there.
    pub fn marked_for_copy(self, stream: &str, record: &Record) -> Record {
        self.broker.schemas().marked_for_copy(stream, record).into_owned()
    }

    /// A message as a cluster with another registry has to store it.
    pub fn marked_for_other_registry(self, record: &Record) -> Record {
        self.broker.schemas().marked_for_other_registry(record).into_owned()
    }

    /// The subjects of the cluster's registry.
    ///
    /// # Errors
    /// When the registry does not answer.
    #[boxed]
    pub async fn subjects(self) -> Result<RegistrySubjects, LinkError> {
        let registry = self.broker.schemas().registry(&Authorized::internal(())).await;
        let view = View::new(registry.map_err(LinkError::unavailable)?, |_| true);
        let mut subjects = RegistrySubjects::default();
        for entry in view.all_after("", false) {
            subjects.all.insert(entry.at.subject.to_string());
            if !view.referenced_by(&entry, Deleted::Excluded).is_empty() {
                subjects.referenced.insert(entry.at.subject.to_string());
            }
        }
        Ok(subjects)
    }
}
