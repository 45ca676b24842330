//! Requests about schemas. The subjects `X-value` and `X-key` count as the stream `X`, and any other subject as a
//! stream of its own name. All listeners come here, so they agree.

use std::sync::Arc;

use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Broker, ChangeSchemas, Decoding, Record, SubjectVersions};
use liftbridge_schemas::confluent::ConfigJson;
use liftbridge_schemas::{Change as SchemaChange, Code, Entry, Mode, Outcome, Registration, RegistryError, View};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{RegisteredSchema, SchemaName};

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights, stream_of, to_read};
use crate::refusal::{Refusal, RefusalKind};

/// `None` stands for the whole registry.
fn to_manage(subject: Option<&str>) -> Need<'_> {
    Need::on(Action::AlterStream, subject.map_or(SCHEMAS.name, stream_of))
}

fn to_register<'a>(request: &ChangeSchemas, asked: &'a Registration) -> Need<'a> {
    if request.only_managers_register {
        to_manage(Some(&asked.subject))
    } else {
        Need::on(Action::Publish, stream_of(&asked.subject))
    }
}

impl From<Refusal> for RegistryError {
    fn from(refusal: Refusal) -> Self {
        match refusal.kind() {
            RefusalKind::Unauthenticated => Code::NoLogin,
            RefusalKind::Denied => Code::Denied,
            RefusalKind::Unavailable => Code::Unavailable,
        }
        .because(refusal)
    }
}

impl NeedsRights for ChangeSchemas {
    fn need(&self) -> Need<'_> {
        match &self.change {
            SchemaChange::Register(asked) => to_register(self, asked),
            SchemaChange::AddStray(stray) => to_register(self, stray.registration()),
            SchemaChange::Delete { subject, .. } => to_manage(Some(subject)),
            SchemaChange::Configure { subject, .. } | SchemaChange::SetMode { subject, .. } => {
                to_manage(subject.as_deref())
            }
            SchemaChange::Restore(_) | SchemaChange::SkipIds | SchemaChange::ReserveIds(_) => to_manage(None),
        }
    }

    fn call(&self) -> &'static str {
        match self.change {
            SchemaChange::Register(_) | SchemaChange::AddStray(_) => "RegisterSchema",
            SchemaChange::Delete { .. } => "DeleteSchemas",
            SchemaChange::Configure { .. } | SchemaChange::SetMode { .. } | SchemaChange::ReserveIds(_) => {
                "ConfigureSubject"
            }
            SchemaChange::Restore(_) | SchemaChange::SkipIds => "RestoreSchemas",
        }
    }

    // All subjects share the ids, so a chosen id concerns the whole registry.
    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let asked = match &self.change {
            SchemaChange::Register(asked) => Some(&**asked),
            SchemaChange::AddStray(stray) => Some(stray.registration()),
            _ => None,
        };
        let references = asked.into_iter().flat_map(|it| &it.definition.references);
        let choice = asked.and_then(|it| it.imported).map(|_| to_manage(None));
        std::iter::once(self.need()).chain(choice).chain(references.map(|it| to_read(&it.target.subject)))
    }
}

impl Change for ChangeSchemas {
    fn details(&self) -> String {
        let what = match &self.change {
            SchemaChange::Register(asked) => {
                let id = asked.imported.map(|imported| format!(" id={}", imported.id)).unwrap_or_default();
                format!("type={}{id}", asked.definition.schema_type.name())
            }
            SchemaChange::Delete { version, is_permanent, .. } => {
                let version = version.map_or_else(|| "all".to_owned(), |version| version.to_string());
                format!("version={version} permanent={is_permanent}")
            }
            SchemaChange::Configure { config, .. } => {
                let json = config.clone().map(ConfigJson::of).unwrap_or_default();
                let unset = if config.is_some() { "same" } else { "default" };
                let level = json.compatibility_level.as_deref().unwrap_or(unset);
                let policy = json.compatibility_policy.as_deref().unwrap_or(unset);
                let normalize = json.normalize.map_or_else(|| unset.to_owned(), |flag| flag.to_string());
                let others: String = json.others.keys().flat_map(|name| [" ", name, "=changed"]).collect();
                format!("level={level} policy={policy} normalize={normalize}{others}")
            }
            SchemaChange::SetMode { mode, .. } => format!("mode={}", mode.map_or("default", Mode::name)),
            SchemaChange::Restore(registry) => format!("schemas={}", registry.schema_count()),
            SchemaChange::ReserveIds(last) => format!("last_reserved_id={last}"),
            SchemaChange::SkipIds => "skip ids".to_owned(),
            SchemaChange::AddStray(stray) => format!("stray id={}", stray.id()),
        };
        format!("subject={:.255} {what}", self.change.subject().unwrap_or("*"))
    }
}

impl Caller {
    fn may_read_subject(&self) -> impl Fn(&str) -> bool + Send + Sync + use<> {
        let caller = self.clone();
        move |subject| caller.may(to_read(subject))
    }

    /// Without a subject the answer is filtered. A client without any right is still refused: one that lacks its
    /// password must not hear "no such schema".
    fn ask_about(&self, subject: Option<&str>) -> Result<Authorized<()>, Refusal> {
        self.ask(subject.map_or(Need::on_cluster(Action::FetchMetadata), to_read))
    }

    /// What the client may see of the cluster's registry, with every change that was answered before. `subject` is the
    /// one that the request names.
    ///
    /// # Errors
    /// When the client may not read that subject, or the registry does not answer.
    #[boxed]
    pub async fn registry(&self, broker: &Broker, subject: Option<&str>) -> Result<View, RegistryError> {
        let registry = broker.schemas().registry(&self.ask_about(subject)?).await?;
        Ok(View::new(registry, self.may_read_subject()))
    }

    /// The same for a question about one schema. A known id needs no leader, because its text never changes.
    ///
    /// # Errors
    /// See [`Self::registry`].
    #[boxed]
    pub async fn registry_with(&self, broker: &Broker, name: &SchemaName) -> Result<View, RegistryError> {
        if name.subject().is_none() {
            let local = View::new(broker.schemas().local_registry(&self.ask_about(None)?)?, self.may_read_subject());
            if local.schema(name).is_ok() {
                return Ok(local);
            }
        }
        self.registry(broker, name.subject()).await
    }

    /// One schema of either registry.
    ///
    /// # Errors
    /// Also when it is missing or hidden.
    #[boxed]
    pub async fn schema(&self, broker: &Broker, name: &SchemaName) -> Result<RegisteredSchema, RegistryError> {
        if !broker.schemas().is_outside() {
            return self.registry_with(broker, name).await?.registered(name);
        }

        // An outside registry knows nothing of the client's rights, so hidden subjects are removed here.
        let mut found = broker.schemas().outside_schema(&self.ask_about(name.subject())?, name).await?;
        found.versions.retain(|version| self.may(to_read(&version.subject)));
        let is_shown = !found.versions.is_empty() || name.subject().is_some() || self.may(to_manage(None));
        if is_shown { Ok(found) } else { Err(RegistryError::missing(name)) }
    }

    /// The same for a client that has to tell a missing right from a missing schema, as an export must. It learns only
    /// that the id is in use.
    ///
    /// # Errors
    /// Also when it is missing or hidden.
    #[boxed]
    pub async fn schema_or_denial(
        &self,
        broker: &Broker,
        name: &SchemaName,
    ) -> Result<RegisteredSchema, RegistryError> {
        let missing = match self.schema(broker, name).await {
            Err(error) if error.code == Code::NoSchema => error,
            found => return found,
        };
        let asked = self.ask_about(None)?;
        let found = if broker.schemas().is_outside() {
            broker.schemas().outside_schema(&asked, name).await
        } else {
            View::new(broker.schemas().local_registry(&asked)?, |_| true).registered(name)
        };
        match found {
            Ok(_) => Err(Code::Denied.because(format_args!("{name} needs the right `FetchMetadata` on its subject"))),
            Err(error) if error.code == Code::NoSchema => Err(missing),
            Err(error) => Err(error),
        }
    }

    /// The next subjects of either registry that the client may read.
    ///
    /// # Errors
    /// See [`Self::registry`].
    #[boxed]
    pub async fn subjects(&self, broker: &Broker, after: &str) -> Result<Vec<SubjectVersions>, RegistryError> {
        broker.schemas().subjects(&self.ask_about(None)?, after, self.may_read_subject()).await
    }

    /// Why the subject would refuse a schema. `only` is the one version to compare it with.
    ///
    /// # Errors
    /// Also when the schema is invalid.
    #[boxed]
    pub async fn conflicts(
        &self,
        broker: &Broker,
        asked: Registration,
        only: Option<Entry>,
    ) -> Result<Vec<String>, RegistryError> {
        let view = self.registry(broker, Some(&asked.subject)).await?;
        broker.schemas().compute(Some(self.owner()), move || view.conflicts(&asked, only)).await
    }

    /// Changes the registry, and records that.
    ///
    /// # Errors
    /// When the client lacks a right, or the registry refuses.
    #[boxed]
    pub async fn change_schemas(&self, broker: &Broker, change: SchemaChange) -> Result<Outcome, RegistryError> {
        let request =
            ChangeSchemas { change, only_managers_register: broker.schemas().config().only_managers_register };
        self.change(request, |request| broker.schemas().change(request)).await?
    }

    /// Adds a version to a subject, unless it has this schema.
    ///
    /// # Errors
    /// See [`Self::change_schemas`].
    #[boxed]
    pub async fn register(&self, broker: &Broker, asked: Registration) -> Result<Entry, RegistryError> {
        match self.change_schemas(broker, SchemaChange::Register(Box::new(asked))).await? {
            Outcome::Registered(entry) => Ok(entry),
            Outcome::Deleted(_) | Outcome::Done => Err(Code::Late.because("the change has no version: repeat it")),
        }
    }

    /// The schemas for the first of some messages that the client has read.
    #[boxed]
    pub async fn decoding(&self, broker: &Broker, stream: &str, records: &Arc<[Record]>) -> Decoding {
        let request = Authorized::by_gate((), self.owner());
        broker.schemas().decoding(&request, stream, records, self.may_read_subject()).await
    }
}
