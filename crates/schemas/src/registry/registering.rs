//! Compares a schema with the versions of a subject, and adds it.

use std::sync::Arc;

use liftbridge_types::{SchemaDefinition, SubjectVersion};
use md5::{Digest, Md5};

use super::{
    Code, Decision, Deleted, Entry, Hash, Mode, Outcome, RecordContent, Registry, RegistryError, Stored, Version,
    ids_in,
};
use crate::budget::Budget;
use crate::bundle::{Bundle, check_size};
use crate::comparison::Policy;
use crate::confluent::SchemaJson;
use crate::hashes::{TextHashes, hash};
use crate::limits::{NEW_SCHEMA_STEPS_MAX, STORED_SCHEMA_STEPS_MAX, VERSIONS_STEPS_MAX};
use crate::schema::Schema;

/// The most conflicts that an answer names.
const CONFLICTS_MAX: usize = 8;
/// The most bytes of versions that one change is compared with.
const COMPARED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Versions are numbers of 32 bits with a sign for clients.
pub(super) const VERSION_MAX: u32 = i32::MAX.unsigned_abs();

/// A schema for a subject.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The subject.
    pub subject: String,
    /// The schema. A reference with the version 0 means the latest one.
    pub definition: SchemaDefinition,
    /// Whether the subject has it already if only the order of fields, imports or keys differs.
    pub normalizes: bool,
    /// What it has in the registry that it comes from.
    pub imported: Option<Imported>,
}

/// The numbers of an imported version. It is not compared with others.
#[derive(Clone, Copy, Debug)]
pub struct Imported {
    /// Its id.
    pub id: i32,
    /// `None` = the next one.
    pub version: Option<u32>,
    /// `None` = that of its text.
    pub guid: Option<u128>,
    /// Whether the subject must be in the mode `IMPORT`. Otherwise it must only be writable.
    pub needs_mode: bool,
}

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

    /// Compiles and hashes a schema in the form in which it would be stored. A reference to the latest version gets
    /// that version's number.
    pub(super) fn candidate(&self, asked: &Registration) -> Result<Candidate, RegistryError> {
        let mut definition = asked.definition.clone();
        for target in definition.references.iter_mut().map(|it| &mut it.target).filter(|it| it.version == 0) {
            target.version =
                self.entries(&target.subject, Deleted::Excluded).next_back().map_or(0, |latest| latest.at.version);
        }

        // Serializers send their schema again at each start, also if it is older than the limit for new ones.
        let is_stored = self.entries(&asked.subject, Deleted::Included).any(|it| it.schema.definition == definition);
        let steps_max = if is_stored { STORED_SCHEMA_STEPS_MAX } else { NEW_SCHEMA_STEPS_MAX };
        let compile = |definition: &SchemaDefinition| {
            Ok::<_, RegistryError>(Schema::compile_within(&self.bundle(definition.clone())?, steps_max)?)
        };
        let mut schema = compile(&definition)?;
        let mut forms = schema.forms(&definition.text);
        if forms.stored != definition.text {
            // Each server compiles the stored text, so that one has to be valid.
            definition.text = forms.stored;
            drop(schema);
            schema = compile(&definition)?;
            forms = schema.forms(&definition.text);
        }

        // Clients carry out the rules of the latest version. A serializer that adds a version must not end them.
        if asked.imported.is_none()
            && let Some(latest) = self.entries(&asked.subject, Deleted::Excluded).next_back()
        {
            inherit(&mut definition.metadata, &latest.schema.definition.metadata);
            inherit(&mut definition.rule_set, &latest.schema.definition.rule_set);
        }
        // Metadata and rules are hashed in the form in which they are read back from a record.
        let definition = SchemaJson::of(&definition).take_definition()?;
        check_size(&definition)?;
        let guid = u128::from_be_bytes(Md5::digest(hashed_text(&definition, &definition.text)).into());
        let hashes = TextHashes::of(&schema, &forms, &self.bundle(definition.clone())?);
        let [same, normal] = [forms.canonical, forms.normalized].map(|form| hash(&hashed_text(&definition, &form)));
        Ok(Candidate {
            stored: Stored { id: 0, guid, definition, same, normal, text_hashes: Default::default() },
            schema,
            hashes,
        })
    }

    /// Why a schema breaks the subject's level. `only` is the one version to compare it with.
    pub(super) fn conflicts(
        &self,
        subject: &str,
        new: &Schema,
        only: Option<Entry>,
    ) -> Result<Vec<String>, RegistryError> {
        let config = self.config_of(Some(subject));
        let level = config.level.unwrap_or_default();
        let policy = if config.is_lenient == Some(true) { Policy::Lenient } else { Policy::Strict };
        let count = if level.is_transitive { usize::MAX } else { usize::from(level.backward || level.forward) };
        let earlier = match only {
            Some(entry) => vec![entry],
            None => self.entries(subject, Deleted::Excluded).rev().take(count).collect(),
        };

        let own = self.next_version(subject);
        let mut conflicts = Vec::new();
        let mut bytes = 0;
        let total = Budget::new(VERSIONS_STEPS_MAX);
        for Entry { at, schema, .. } in earlier {
            total.check().map_err(|_| too_many_versions(format_args!("{VERSIONS_STEPS_MAX} steps")))?;
            let old = Schema::compile(&self.bundle(schema.definition.clone())?)?;
            total.count(old.compile_steps);
            bytes += old.memory_bytes() + new.memory_bytes();
            if bytes > COMPARED_BYTES_MAX {
                return Err(too_many_versions(format_args!("{COMPARED_BYTES_MAX} bytes")));
            }
            if level.backward
                && let Err(mismatch) = new.compare(&old, policy, &total)?
            {
                conflicts.push(format!("{subject} version {own} cannot read version {}: {mismatch}", at.version));
            }
            if level.forward
                && let Err(mismatch) = old.compare(new, policy, &total)?
            {
                conflicts.push(format!("{at} cannot read version {own}: {mismatch}"));
            }
            if conflicts.len() >= CONFLICTS_MAX {
                break;
            }
        }
        Ok(conflicts)
    }

    /// A deleted version keeps its number until it is deleted permanently.
    pub(super) fn next_version(&self, subject: &str) -> u32 {
        self.entries(subject, Deleted::Included).next_back().map_or(1, |last| last.at.version.saturating_add(1))
    }

    /// Decides on the records for a new version. The schema gets a record only if the registry lacks it under that id.
    pub(super) fn register(&self, asked: &Registration) -> Result<Decision, RegistryError> {
        let candidate = self.candidate(asked)?;
        let subject = asked.subject.as_str();

        // A repeated request gets the same answer and writes nothing, also in a read-only registry.
        let present = match asked.imported {
            Some(Imported { version: Some(version), .. }) => self.entry(&SubjectVersion::new(subject, version)),
            _ => self.version_with(asked, &candidate, Deleted::Excluded),
        };
        let is_wanted = |entry: &Entry| {
            asked.imported.is_none_or(|own| (own.id, candidate.stored.same) == (entry.schema.id, entry.schema.same))
        };
        if let Some(present) = present.filter(is_wanted) {
            return Ok(Decision::of([], Outcome::Registered(present)));
        }
        self.check_writable(Some(subject))?;
        let is_importing = self.mode_of(Some(subject)) == Mode::Import;
        let id = match asked.imported {
            None if is_importing => {
                return Err(Code::Importing.because("the mode is IMPORT, so a version must bring its id"));
            }
            Some(imported) if imported.needs_mode && !is_importing => {
                return Err(Code::NotImporting.because("a version can bring its id only in the mode IMPORT"));
            }
            Some(imported) => self.check_imported(subject, imported, &candidate.stored)?,
            None => self.check_new(subject, &candidate)?,
        };

        let version = asked.imported.and_then(|imported| imported.version);
        let at = SubjectVersion::new(subject, version.unwrap_or_else(|| self.next_version(subject)));
        if !(1..=VERSION_MAX).contains(&at.version) {
            return Err(Code::BadVersion.because(format_args!("a version is from 1 to {VERSION_MAX}")));
        }

        let known = self.schemas.get(&id);
        let guid = asked.imported.and_then(|it| it.guid);
        let new = || Arc::new(Stored { id, guid: guid.unwrap_or(candidate.stored.guid), ..candidate.stored });
        let schema = known.cloned().unwrap_or_else(new);
        let added = known.is_none().then(|| RecordContent::Schema(Arc::clone(&schema)));
        let version = RecordContent::Version(at.clone(), Some(Version { id, is_deleted: false }));
        Ok(Decision::of(
            added.into_iter().chain([version]),
            Outcome::Registered(Entry { at, is_deleted: false, schema }),
        ))
    }

    /// Checks the references and the compatibility of a new version, and returns its id.
    fn check_new(&self, subject: &str, Candidate { stored, schema, .. }: &Candidate) -> Result<i32, RegistryError> {
        schema.check_as_new()?;
        let mut targets = stored.definition.references.iter().filter_map(|it| self.entry(&it.target));
        if let Some(Entry { at, .. }) = targets.find(|it| it.is_deleted) {
            return Err(Code::BadSchema.because(format_args!("the reference {at} is deleted")));
        }
        let conflicts = self.conflicts(subject, schema, None)?;
        if !conflicts.is_empty() {
            return Err(Code::Incompatible.because(conflicts.join("; ")));
        }

        // One schema has one id in all subjects.
        let id = ids_in(&self.by_hash, stored.same).next().or(self.last_id.checked_add(1));
        id.ok_or_else(|| Code::NoIdsLeft.because("all ids are used"))
    }

    /// Returns the id of an imported version, unless its id, guid or version number stands for another schema here.
    /// Stored messages that name the id or the guid would otherwise be decoded with the wrong schema.
    fn check_imported(&self, subject: &str, imported: Imported, stored: &Stored) -> Result<i32, RegistryError> {
        let Imported { id, version, guid, .. } = imported;
        let taken = |what: String| Err(Code::IdTaken.because(format_args!("{what} stands for another schema here")));
        if id < 1 || self.hash_of(id).is_some_and(|same| same != stored.same) {
            return taken(format!("the id {id}"));
        }
        if guid.is_some_and(|guid| ids_in(&self.by_guid, guid).any(|other| self.hash_of(other) != Some(stored.same))) {
            return taken(format!("the guid of schema {id}"));
        }
        match version.and_then(|version| self.entry(&SubjectVersion::new(subject, version))) {
            Some(other) => taken(other.at.to_string()),
            None => Ok(id),
        }
    }

    /// The hash of the schema that has this id, or had it until it was deleted permanently.
    pub(super) fn hash_of(&self, id: i32) -> Option<Hash> {
        self.schemas.get(&id).map(|stored| stored.same).or(self.retired.get(&id).copied())
    }
}

fn inherit(json: &mut String, of_latest: &str) {
    if json.is_empty() {
        of_latest.clone_into(json);
    }
}

fn too_many_versions(limit: impl std::fmt::Display) -> RegistryError {
    Code::BadSchema.because(format_args!("it is too complex to compare with all versions in {limit}: delete old ones"))
}

/// A form of the text with everything else that makes a schema. The order of the references does not count.
fn hashed_text(definition: &SchemaDefinition, form: &str) -> String {
    let mut references = Vec::from_iter(
        definition
            .references
            .iter()
            .map(|reference| (&reference.name, &reference.target.subject, reference.target.version)),
    );
    references.sort();
    serde_json::json!([definition.schema_type.name(), form, references, definition.metadata, definition.rule_set])
        .to_string()
}
