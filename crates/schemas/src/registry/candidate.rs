//! Turns a request into the schema that would be stored.

use liftbridge_types::SchemaDefinition;

use super::contracts::{self, VERSION_PROPERTY};
use super::{Code, Deleted, Registration, Registry, RegistryError, Stored, WantedVersion};
use crate::bundle::{Bundle, check_size};
use crate::confluent::SchemaJson;
use crate::hashes::{CachedHashes, TextHashes, guid_of, hash, hashed_text};
use crate::limits::{NEW_SCHEMA_STEPS_MAX, STORED_SCHEMA_STEPS_MAX};
use crate::protobuf::{ClientLibrary, CountedEntries};
use crate::schema::Schema;

/// A schema that is valid.
pub(super) struct Candidate {
    /// Without an id.
    pub(super) stored: Stored,
    pub(super) schema: Schema,
    pub(super) hashes: TextHashes,
}

impl Registry {
    /// A definition with its references, also with deleted ones.
    pub(super) fn bundle(&self, definition: SchemaDefinition) -> Result<Bundle, RegistryError> {
        let mut bundle = Bundle::new(definition);
        while let Some(target) = bundle.missing() {
            let found = self.entry(&target).map(|entry| entry.schema.definition.clone());
            bundle.add(target, found)?;
        }
        Ok(bundle)
    }

    /// Compiles and hashes a schema in the form in which it would be stored.
    pub(super) fn candidate(&self, asked: &Registration) -> Result<Candidate, RegistryError> {
        self.candidate_for(asked, self.counted_entries(asked))
    }

    /// The same without the change of spelling that makes Protobuf's message indexes unambiguous.
    pub(super) fn candidate_as_sent(&self, asked: &Registration) -> Result<Candidate, RegistryError> {
        self.candidate_for(asked, None)
    }

    /// How the writers of a Protobuf file count. `None` if this or another cluster of ours has given it its id already.
    fn counted_entries(&self, asked: &Registration) -> Option<CountedEntries> {
        let text = &asked.definition.text;
        if let Some(imported) = asked.imported {
            let is_here = self.schemas.get(&imported.id).is_some_and(|it| it.definition.text == *text);
            let is_ours = is_here || imported.guid == Some(guid_of(&asked.definition));
            return match CountedEntries::of(ClientLibrary::Other, text) {
                _ if is_ours => None,
                CountedEntries::WrittenOut => Some(CountedEntries::Unknown),
                counted => Some(counted),
            };
        }
        match CountedEntries::of(asked.library, text) {
            CountedEntries::WrittenOut if asked.normalizes && !text.trim().is_empty() => Some(CountedEntries::None),
            counted => Some(counted),
        }
    }

    fn candidate_for(&self, asked: &Registration, counted: Option<CountedEntries>) -> Result<Candidate, RegistryError> {
        let mut definition = self.completed(asked)?;
        // Serializers send their schema again at each start, also if it is older than the limit for new ones.
        let is_same =
            |stored: &SchemaDefinition| stored.text == definition.text && stored.references == definition.references;
        let is_stored = self.entries(&asked.subject, Deleted::Included).any(|it| is_same(&it.schema.definition));
        let steps_max = if is_stored { STORED_SCHEMA_STEPS_MAX } else { NEW_SCHEMA_STEPS_MAX };
        let compile = |definition: &SchemaDefinition| {
            Ok::<_, RegistryError>(Schema::compile_within(&self.bundle(definition.clone())?, steps_max)?)
        };
        let mut schema = compile(&definition)?;
        let mut forms = schema.forms(&definition.text);
        if let Some((file, counted)) = schema.protobuf().zip(counted) {
            forms.stored = file.text_of_writer(&forms.stored, counted);
        }
        if forms.stored != definition.text {
            // Each server compiles the stored text, so that one has to be valid.
            definition.text = forms.stored;
            drop(schema);
            schema = compile(&definition)?;
            forms = schema.forms(&definition.text);
        }
        let hashes = TextHashes::of(&schema, &forms, &self.bundle(definition.clone())?);
        let [same, normal] = [forms.canonical, forms.normalized].map(|form| hash(&hashed_text(&definition, &form)));
        let guid = guid_of(&definition);
        let stored = Stored { id: 0, guid, definition, same, normal, text_hashes: CachedHashes::default() };
        Ok(Candidate { stored, schema, hashes })
    }

    /// The definition of a request, with what it leaves to the subject's settings and to its latest version.
    fn completed(&self, asked: &Registration) -> Result<SchemaDefinition, RegistryError> {
        check_size(&asked.definition)?;
        let latest_of = |subject: &str| self.entries(subject, Deleted::Excluded).next_back();
        let mut definition = asked.definition.clone();
        for target in definition.references.iter_mut().map(|it| &mut it.target).filter(|it| it.version == 0) {
            target.version = latest_of(&target.subject).map_or(0, |latest| latest.at.version);
        }
        if asked.imported.is_none() {
            let latest = latest_of(&asked.subject);
            let latest = latest.as_ref().map(|entry| &entry.schema.definition);
            if definition.text.trim().is_empty() {
                // Such a request changes only the metadata or the rules.
                let has_contract = !definition.metadata.is_empty() || !definition.rule_set.is_empty();
                let latest =
                    latest.filter(|_| has_contract).ok_or_else(|| Code::BadSchema.because("the schema is empty"))?;
                definition.schema_type = latest.schema_type;
                definition.text.clone_from(&latest.text);
                definition.references.clone_from(&latest.references);
            }
            if let Some(latest) = latest {
                contracts::inherit(&mut definition, latest);
            }
            self.config_of(Some(&asked.subject)).contract.apply_to(&mut definition);
            if asked.version != WantedVersion::Any || contracts::property(&definition, VERSION_PROPERTY).is_some() {
                contracts::set_version(&mut definition, self.next_version(&asked.subject));
            }
        }
        // Metadata and rules are hashed in the form in which they are read back from a record.
        SchemaJson::of(&definition).take_definition()
    }
}
