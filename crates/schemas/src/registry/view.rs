//! What one client may learn of a registry. Each question applies its rights, so no listener can forget them.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use liftbridge_types::{RegisteredSchema, SchemaDefinition, SchemaName, SubjectVersion};

use super::{
    Code, Config, Deleted, Entry, Mode, Registration, Registry, RegistryError, Stored, check_subject, contracts, ids_in,
};
use crate::bundle::Bundle;
use crate::protobuf::ClientLibrary;
use crate::schema::Schema;

/// The form in which a client wants the text of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextFormat {
    /// As it is stored.
    Stored,
    /// Protobuf as a `FileDescriptorProto` in base64.
    Serialized,
    /// Avro with the types of its references written out.
    Resolved,
}

type MayRead = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// A registry at one moment.
#[derive(Clone)]
pub struct View {
    registry: Arc<Registry>,
    may_read: MayRead,
}

impl View {
    /// For a client that may read the subjects for which `may_read` holds.
    pub fn new(registry: Arc<Registry>, may_read: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { registry, may_read: Arc::new(may_read) }
    }

    /// Checks the right before anything is looked up, so that a refusal does not tell whether the subject exists.
    fn admit(&self, subject: &str) -> Result<(), RegistryError> {
        check_subject(subject)?;
        if !(self.may_read)(subject) {
            return Err(Code::Denied.because(format_args!("no rule lets this client read the subject `{subject}`")));
        }
        Ok(())
    }

    /// Clients take "not found" for final, and a damaged registry cannot know that.
    fn missing(&self, error: RegistryError) -> RegistryError {
        self.registry.damage().map_or(error, |damage| Code::Unavailable.because(damage))
    }

    /// The versions of all subjects after this one, by subject. The empty text is before all.
    pub fn all_after(&self, subject: &str, with_deleted: bool) -> impl Iterator<Item = Entry> + use<'_> {
        let later =
            self.registry.versions.range((Bound::Excluded(SubjectVersion::new(subject, u32::MAX)), Bound::Unbounded));
        let shown =
            later.filter(move |(at, version)| (with_deleted || !version.is_deleted) && (self.may_read)(&at.subject));
        shown.filter_map(|(at, _)| self.registry.entry(at))
    }

    /// The versions of a subject, oldest first. There is at least one.
    ///
    /// # Errors
    /// When it has none, or the client may not read it. That also holds for the other questions.
    pub fn versions(&self, subject: &str, deleted: Deleted) -> Result<Vec<Entry>, RegistryError> {
        self.version(subject, None, deleted)?;
        Ok(self.registry.entries(subject, deleted).collect())
    }

    /// One version. `None` = the latest one.
    ///
    /// # Errors
    /// See [`Self::versions`].
    pub fn version(&self, subject: &str, version: Option<u32>, deleted: Deleted) -> Result<Entry, RegistryError> {
        self.admit(subject)?;
        let latest = self.registry.entries(subject, deleted).next_back();
        let latest = latest.ok_or_else(|| self.missing(RegistryError::no_subject(subject)))?;
        let Some(version) = version else { return Ok(latest) };
        let entry =
            self.registry.entry(&SubjectVersion::new(subject, version)).filter(|it| deleted.shows(it.is_deleted));
        entry.ok_or_else(|| self.missing(RegistryError::no_version(subject, version)))
    }

    /// The schema with this name. One with an id or a guid needs a subject that the client may read.
    ///
    /// # Errors
    /// See [`Self::versions`].
    pub fn schema(&self, name: &SchemaName) -> Result<Arc<Stored>, RegistryError> {
        let with_id = |id| self.uses(id, Deleted::Included).next().map(|entry| entry.schema);
        let found = match name {
            SchemaName::Id(id) => with_id(*id),
            SchemaName::Guid(guid) => ids_in(&self.registry.by_guid, *guid).find_map(with_id),
            SchemaName::IdInContext { .. } => None,
            _ => Some(self.named_version(name)?.schema),
        };
        found.ok_or_else(|| self.missing(RegistryError::missing(name)))
    }

    fn named_version(&self, name: &SchemaName) -> Result<Entry, RegistryError> {
        match name {
            SchemaName::Version(at) => self.version(&at.subject, Some(at.version), Deleted::Included),
            _ => self.version(name.subject().unwrap_or_default(), None, Deleted::Excluded),
        }
    }

    /// The same with its versions that are not deleted.
    ///
    /// # Errors
    /// See [`Self::versions`].
    pub fn registered(&self, name: &SchemaName) -> Result<RegisteredSchema, RegistryError> {
        let stored = self.schema(name)?;
        let mut registered = RegisteredSchema::new(stored.id, Some(stored.guid), stored.definition.clone());
        registered.versions = match name {
            SchemaName::Id(id) => self.uses(*id, Deleted::Excluded).map(|entry| entry.at).collect(),
            // An import can give one schema several ids.
            SchemaName::Guid(guid) => ids_in(&self.registry.by_guid, *guid)
                .flat_map(|id| self.uses(id, Deleted::Excluded))
                .map(|it| it.at)
                .collect(),
            _ => vec![self.named_version(name)?.at],
        };
        Ok(registered)
    }

    /// The versions that have this id.
    pub fn uses(&self, id: i32, deleted: Deleted) -> impl Iterator<Item = Entry> {
        self.registry
            .uses_of(id)
            .filter(move |entry| deleted.shows(entry.is_deleted) && (self.may_read)(&entry.at.subject))
    }

    /// The ids of the schemas that refer to a version, ascending.
    pub fn referenced_by(&self, entry: &Entry, deleted: Deleted) -> Vec<i32> {
        let shown = self
            .registry
            .referring_to(&entry.at)
            .filter(|referrer| deleted.shows(referrer.is_deleted) && (self.may_read)(&referrer.at.subject));
        let mut ids = Vec::from_iter(shown.map(|it| it.schema.id));
        ids.dedup();
        ids
    }

    /// The settings of a subject, or the defaults.
    ///
    /// # Errors
    /// When the subject has none of its own, unless `with_defaults`.
    pub fn config(&self, subject: Option<&str>, with_defaults: bool) -> Result<Config, RegistryError> {
        let Some(name) = subject else { return Ok(self.registry.config_of(None)) };
        self.admit(name)?;
        let none = || Code::NoConfig.because(format_args!("`{name}` has no settings of its own"));
        let own = self.registry.configs.get(&Some(name.to_owned())).cloned();
        if with_defaults { Ok(self.registry.config_of(subject)) } else { own.ok_or_else(none) }
    }

    /// The same for its mode.
    ///
    /// # Errors
    /// As [`Self::config`].
    pub fn mode(&self, subject: Option<&str>, with_defaults: bool) -> Result<Mode, RegistryError> {
        if let Some(name) = subject {
            self.admit(name)?;
            if !with_defaults && !self.registry.modes.contains_key(&Some(name.to_owned())) {
                return Err(Code::NoMode.because(format_args!("`{name}` has no mode of its own")));
            }
        }
        Ok(self.registry.mode_of(subject))
    }

    /// The client needs the right to the references too, because errors and conflicts can name their fields.
    fn admit_with_references(&self, asked: &Registration) -> Result<(), RegistryError> {
        self.admit(&asked.subject)?;
        asked.definition.references.iter().try_for_each(|it| self.admit(&it.target.subject))
    }

    /// The version of the subject that has this schema. This can take long.
    ///
    /// # Errors
    /// When there is none, or the schema is invalid.
    pub fn look_up(&self, asked: &Registration, deleted: Deleted) -> Result<Entry, RegistryError> {
        self.admit_with_references(asked)?;
        let candidate = self.registry.candidate(asked)?;
        self.version(&asked.subject, None, deleted)?;
        let found = self.registry.version_with(asked, &candidate, deleted);
        found.or_else(|| self.registry.ambiguous_version_with(asked, deleted)).ok_or_else(|| {
            let reason = match self.registry.version_with_any_indexes(asked, &candidate) {
                Some(Entry { at, .. }) => format!(
                    "{at} gives its nested messages other indexes than this client: declare them before the maps in \
                     the file, or let the client register its schema"
                ),
                None => format!("`{}` does not have this schema", asked.subject),
            };
            self.missing(Code::NoSchema.because(reason))
        })
    }

    /// Why the subject would refuse this schema. `only` is the one version to compare it with. This can take long.
    ///
    /// # Errors
    /// When the schema is invalid.
    pub fn conflicts(&self, asked: &Registration, only: Option<Entry>) -> Result<Vec<String>, RegistryError> {
        self.admit_with_references(asked)?;
        let candidate = self.registry.candidate(asked)?;
        if only.is_none() && self.registry.version_with(asked, &candidate, Deleted::Excluded).is_some() {
            return Ok(Vec::new());
        }
        self.registry.check_valid_as_new(&candidate)?;
        self.registry.conflicts(&asked.subject, &candidate, only)
    }

    /// The newest version whose metadata has these pairs of a property and its value. This can take long.
    ///
    /// # Errors
    /// When there is none.
    pub fn latest_with(
        &self,
        subject: &str,
        properties: &[(String, String)],
        deleted: Deleted,
    ) -> Result<Entry, RegistryError> {
        let mut versions = self.versions(subject, deleted)?.into_iter();
        let found = versions.rfind(|entry| contracts::has_properties(&entry.schema.definition, properties));
        found.ok_or_else(|| {
            self.missing(Code::NoSchema.because(format_args!("no version of `{subject}` has this metadata")))
        })
    }

    /// The ids of a guid that the client may read. An import can give one schema several.
    pub fn ids_of(&self, guid: u128) -> impl Iterator<Item = i32> {
        ids_in(&self.registry.by_guid, guid).filter(|id| self.uses(*id, Deleted::Included).next().is_some())
    }

    /// The text of a schema from this view, as a client needs it. This can take long.
    ///
    /// # Errors
    /// When a reference is lost, or the text exceeds a limit.
    pub fn text_for(
        &self,
        stored: &Stored,
        format: TextFormat,
        library: ClientLibrary,
    ) -> Result<String, RegistryError> {
        let mut definition = stored.definition.clone();
        let bundle = self.bundle(&definition)?;
        let schema = Schema::compile(&bundle)?;
        let adapted = schema.protobuf().and_then(|file| file.text_for_reader(&definition.text, library));
        let text = match (format, library, adapted) {
            (TextFormat::Serialized, ClientLibrary::Node, Some(adapted)) => {
                definition.text = adapted;
                Schema::compile(&self.bundle(&definition)?)?.serialized()
            }
            (TextFormat::Serialized, ..) => schema.serialized(),
            (_, ClientLibrary::Go, Some(adapted)) => Some(adapted),
            (TextFormat::Resolved, ..) => schema.resolved(&bundle)?,
            (TextFormat::Stored, ..) => None,
        };
        Ok(text.unwrap_or(definition.text))
    }

    /// A schema that the client has got from this view, with its references.
    ///
    /// # Errors
    /// When a reference is lost.
    pub fn bundle(&self, definition: &SchemaDefinition) -> Result<Bundle, RegistryError> {
        self.registry.bundle(definition.clone())
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").finish_non_exhaustive()
    }
}
