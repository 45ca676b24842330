//! Brings the versions that a takeover has left behind to the registry's new source.
//!
//! Messages name ids, so a stray keeps its id. Its number may be taken, and then it gets the next one. The subject's
//! latest version follows it once more in that case, because running clients and checks go by the latest one.

use liftbridge_types::SubjectVersion;
use serde::{Deserialize, Serialize};

use super::record::RecordContent;
use super::registering::VERSION_MAX;
use super::{
    Code, Decision, Deleted, Entry, Imported, Outcome, Registration, Registry, RegistryError, Version, ids_in,
};
use crate::confluent::{SchemaJson, guid_text, parse_guid};

/// A version of a subject in a former source.
#[derive(Clone, Debug)]
pub struct StrayVersion {
    registration: Registration,
    id: i32,
    guid: u128,
    version: u32,
    is_deleted: bool,
    /// The id behind each reference. The number that a reference names may mean another schema in the new source.
    reference_ids: Vec<i32>,
}

/// A [`StrayVersion`] as it travels.
#[derive(Serialize, Deserialize)]
struct StrayJson {
    subject: String,
    id: i32,
    guid: String,
    version: u32,
    deleted: bool,
    reference_ids: Vec<i32>,
    schema: SchemaJson,
}

impl StrayVersion {
    /// Reads what [`Registry::stray_json`] has written.
    ///
    /// # Errors
    /// When it is malformed.
    pub fn from_json(text: &str) -> Result<Self, RegistryError> {
        let malformed = || Code::BadSchema.because("a stray version is malformed");
        let StrayJson { subject, id, guid, version, deleted, reference_ids, mut schema } =
            serde_json::from_str(text).map_err(|_| malformed())?;
        let guid = parse_guid(&guid).ok_or_else(malformed)?;
        let definition = schema.take_definition()?;
        if definition.references.len() != reference_ids.len() {
            return Err(malformed());
        }
        let imported = Some(Imported { id, version: Some(version), guid: Some(guid), needs_mode: false });
        let registration = Registration { imported, ..Registration::new(subject, definition) };
        Ok(Self { registration, id, guid, version, is_deleted: deleted, reference_ids })
    }

    /// The import that needs the same rights.
    pub fn registration(&self) -> &Registration {
        &self.registration
    }

    /// The id of its schema.
    pub fn id(&self) -> i32 {
        self.id
    }
}

impl Registry {
    /// The version that a record of `__schemas` is about, as it is now. `None` if it is gone, and for other records.
    pub fn version_of_record(&self, key: &[u8], value: &[u8]) -> Option<Entry> {
        let RecordContent::Version(at, _) = RecordContent::decode(key, value)? else { return None };
        self.entry(&at)
    }

    /// What a record says that does not travel with a stray version, for people. The new source decides about these.
    pub fn change_that_stays(key: &[u8], value: &[u8]) -> Option<String> {
        let named = |subject: Option<String>| subject.map_or_else(|| "the registry".to_owned(), |it| format!("`{it}`"));
        match RecordContent::decode(key, value)? {
            RecordContent::Version(at, None | Some(Version { is_deleted: true, .. })) => {
                Some(format!("the deletion of {at}"))
            }
            RecordContent::Config(subject, _) => Some(format!("the settings of {}", named(subject))),
            RecordContent::Mode(subject, _) => Some(format!("the mode of {}", named(subject))),
            RecordContent::Version(..)
            | RecordContent::Schema(_)
            | RecordContent::Retired { .. }
            | RecordContent::LastId(_) => None,
        }
    }

    /// One of its versions, for [`StrayVersion::from_json`] in another cluster.
    pub fn stray_json(&self, entry: &Entry) -> String {
        let definition = &entry.schema.definition;
        let targets = definition.references.iter().filter_map(|reference| self.entry(&reference.target));
        let stray = StrayJson {
            subject: entry.at.subject.clone(),
            id: entry.schema.id,
            guid: guid_text(entry.schema.guid),
            version: entry.at.version,
            deleted: entry.is_deleted,
            reference_ids: targets.map(|target| target.schema.id).collect(),
            schema: SchemaJson::of(definition),
        };
        serde_json::json!(stray).to_string()
    }

    /// Like an import, a stray is not compared with other versions: its messages exist already.
    pub(super) fn add_stray(&self, stray: &StrayVersion) -> Result<Decision, RegistryError> {
        let mut asked = self.with_own_references(stray)?;
        let subject = stray.registration.subject.as_str();
        let candidate = self.candidate_as_sent(&asked)?;
        let same = candidate.stored.same;
        if let Some(present) = self.version_with_id(subject, stray.id).filter(|it| it.schema.same == same) {
            return Ok(Decision::of([], Outcome::Registered(present)));
        }

        let is_number_taken = self.versions.contains_key(&SubjectVersion::new(subject, stray.version));
        let version = if is_number_taken { self.next_version(subject) } else { stray.version };
        // Both sides may have registered one text, with references that mean different schemas.
        let is_guid_taken = ids_in(&self.by_guid, stray.guid).any(|id| self.hash_of(id) != Some(same));
        let guid = if is_guid_taken { None } else { Some(stray.guid) };
        asked.imported = Some(Imported { id: stray.id, version: Some(version), guid, needs_mode: false });
        let mut decision = self.add_version(&asked, candidate)?;

        if stray.is_deleted {
            let deleted = Version { id: stray.id, is_deleted: true };
            decision
                .records
                .push(RecordContent::Version(SubjectVersion::new(subject, version), Some(deleted)).encode());
        } else if is_number_taken && let Some(latest) = self.entries(subject, Deleted::Excluded).next_back() {
            if version == VERSION_MAX {
                return Err(Code::BadVersion.because("the subject has used all numbers of versions"));
            }
            let again = Version { id: latest.schema.id, is_deleted: false };
            decision
                .records
                .push(RecordContent::Version(SubjectVersion::new(subject, version + 1), Some(again)).encode());
        }
        Ok(decision)
    }

    /// The stray's schema, with references to the numbers that their schemas have here.
    fn with_own_references(&self, stray: &StrayVersion) -> Result<Registration, RegistryError> {
        let mut asked = stray.registration.clone();
        for (reference, id) in asked.definition.references.iter_mut().zip(&stray.reference_ids) {
            let target = &mut reference.target;
            if self.entry(target).is_none_or(|entry| entry.schema.id != *id) {
                let missing = || Code::BadSchema.because(format_args!("it refers to schema {id}, which is missing"));
                *target = self.version_with_id(&target.subject, *id).ok_or_else(missing)?.at;
            }
        }
        Ok(asked)
    }

    fn version_with_id(&self, subject: &str, id: i32) -> Option<Entry> {
        self.uses_of(id).find(|entry| entry.at.subject == subject)
    }
}
