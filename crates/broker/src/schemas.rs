//! The registry of schemas, and the checks of messages.
//!
//! # One checked message
//!
//! 1. A burst and a batch publisher take only a [`Checked`] request, which `checker` makes. So no listener can forget
//!    the check. It runs on the server that has the client, before any other receiver gets the message.
//! 2. A [`Validator`](liftbridge_schemas::Validator) decides with the cached schemas, which `lookups` shows to it. It
//!    never waits: if it lacks a schema, it names that schema.
//! 3. `resolving` gets the schema from this server's copy of `__schemas` or from an outside registry, and compiles it.
//!    Then the check runs again. The connection waits meanwhile, so its messages keep their order.
//! 4. A large or costly request is checked in the compute pool, in several passes. `progress` has how far it has come.
//!
//! `rights` says which schemas a publisher may use. `decoding` uses the same lookups to turn messages into JSON.
//!
//! # One change of the registry
//!
//! `following` keeps this server's copy of `__schemas`. `changing` decides each change on that copy, and appends it
//! at the copy's end. There is no coordinator. `docs/internals/schemas.md` has the protocol.

mod changing;
mod checker;
mod decoding;
mod following;
mod lookups;
mod progress;
mod resolving;
mod rights;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::SCHEMAS_LEVEL;
use liftbridge_schemas::{Code, Registry, RegistryError};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SchemaSettings, StreamName, TopicConfigs};

pub use self::changing::ChangeSchemas;
pub(crate) use self::checker::NotPassed;
pub use self::checker::{Checked, SchemaChecker};
pub use self::decoding::{Decoding, MessagePart, NotDecoded};
pub(crate) use self::following::follow_schemas;
pub(crate) use self::progress::CheckProgress;
pub use self::resolving::SubjectVersions;
use crate::broker::SchemaCalls;
use crate::node::Node;
use crate::schema_state::{RegistrySource, SchemasConfig};

const TAKEN: &str = "the registry is off, because a user's stream has the name `__schemas`: delete that stream. \
                     But if it was the internal stream until its replicas were changed, keep it and finalize the upgrade";

/// A fixed subject that a stream has in place of its own.
#[derive(Clone, Debug)]
pub struct ChosenSubject {
    /// The stream that checks its messages.
    pub stream: StreamName,
    /// The subject, with the stream's name in place of `%`.
    pub subject: String,
}

impl<'a> SchemaCalls<'a> {
    /// The settings of this server.
    pub fn config(self) -> &'a SchemasConfig {
        &self.node.schemas.config
    }

    /// This server's copy of the registry as it is. It may lack what another server has just stored.
    ///
    /// # Errors
    /// When the cluster's own registry is not in use.
    pub fn local_registry(self, _request: &Authorized<()>) -> Result<Arc<Registry>, RegistryError> {
        self.check_internal()?;
        Ok(Arc::clone(&self.node.schemas.copy.followed.lock().registry))
    }

    /// The registry with every change that was answered before this call, by any server.
    ///
    /// # Errors
    /// Also when that cannot be known now.
    #[boxed]
    pub async fn registry(self, request: &Authorized<()>) -> Result<Arc<Registry>, RegistryError> {
        self.catch_up().await?;
        self.local_registry(request)
    }

    /// The topic configs about checks that a stream has. `None` if there is no such stream.
    pub fn checks_of(self, _request: &Authorized<()>, stream: &str) -> Option<TopicConfigs> {
        let stream = self.broker.agreed(stream)?;
        let is_wanted = |name: &str| SchemaSettings::has_config(name) || name == SchemaSettings::OTHER_REGISTRIES;
        let own = stream.overrides.topic_configs.iter().filter(|(name, _)| is_wanted(name));
        Some(own.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The chosen subjects of all streams.
    pub fn chosen_subjects(self, _request: &Authorized<()>) -> Vec<ChosenSubject> {
        let mut chosen = Vec::new();
        for rules in self.node.replicas.streams.all().iter().filter_map(|stream| stream.schemas.as_ref()) {
            for subject in &rules.chosen_subjects {
                chosen.push(ChosenSubject { stream: rules.stream.clone(), subject: subject.clone() });
            }
        }
        chosen
    }

    /// Compiles, compares or lists schemas as one job of the [compute pool](crate::Broker::compute).
    ///
    /// # Errors
    /// Those of `work`.
    pub async fn compute<T: Send + 'static>(
        self,
        owner: Option<&Owner>,
        work: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        // The libraries that compile schemas trust their input more than a server can.
        let done = self.node.compute.run(owner, || catch_unwind(AssertUnwindSafe(work))).await;
        done.unwrap_or_else(|_| Err(Code::BadSchema.because("the schema cannot be processed: see the server's log")))
    }

    /// Fails unless the cluster's own registry is in use. A user's stream with its name must never be read as one.
    pub(crate) fn check_internal(self) -> Result<(), RegistryError> {
        match &self.config().source {
            RegistrySource::Internal if self.broker.is_servers_stream(SCHEMAS.name) => {
                self.broker.check_level(SCHEMAS_LEVEL).map_err(|error| Code::Unavailable.because(error))
            }
            RegistrySource::Internal => Err(Code::Elsewhere.because(TAKEN)),
            RegistrySource::Off => Err(Code::Elsewhere.because("the registry is off: see `schemas.registry`")),
            RegistrySource::Outside(registry) => {
                Err(Code::Elsewhere.because(format_args!("this cluster uses the registry at {}", registry.url())))
            }
        }
    }
}

impl Node {
    /// What operators should know about the registry.
    pub(crate) fn schema_trouble(&self) -> Option<String> {
        let state = &self.schemas;
        let is_taken = matches!(state.config.source, RegistrySource::Internal) && !self.member.owns(SCHEMAS.name);
        let damage = state.copy.followed.lock().registry.damage().map(str::to_owned);
        let outage = state.outage.lock().as_ref().map(|reason| format!("new schemas cannot be checked: {reason}"));
        damage.or(is_taken.then(|| TAKEN.to_owned())).or(outage).or_else(|| state.disagreement.lock().clone())
    }
}
