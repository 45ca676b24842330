//! Finds the version that a client means. A serializer sends a schema as its library prints it, and without the
//! metadata and rules that it was registered with.

use liftbridge_types::{SchemaDefinition, SchemaReference, SchemaType};

use super::candidate::Candidate;
use super::contracts::{self, VERSION_PROPERTY};
use super::{Deleted, Entry, Registration, Registry, Stored, WantedVersion};
use crate::budget::Budget;
use crate::hashes::TextHashes;
use crate::limits::VERSIONS_STEPS_MAX;
use crate::message_indexes::{ambiguous_messages, have_same_indexes};
use crate::protobuf::ClientLibrary;
use crate::protobuf::outline::{has_own_order, is_foreign};
use crate::schema::Schema;

/// The steps to compare one byte of metadata or rules.
const CONTRACT_STEPS_PER_BYTE: usize = 16;

/// One search among the versions of a subject, from the newest one on.
struct Search<'a> {
    registry: &'a Registry,
    asked: &'a Registration,
    candidate: &'a Candidate,
    deleted: Deleted,
}

impl Registry {
    /// The newest version of the subject that has this schema. Metadata and rules count only if the request has them.
    pub(super) fn version_with(&self, asked: &Registration, candidate: &Candidate, deleted: Deleted) -> Option<Entry> {
        let search = Search { registry: self, asked, candidate, deleted };
        let same = search.same_schema(|stored| have_same_indexes(stored, &candidate.stored.definition));
        if same.is_some() || asked.imported.is_some() {
            return same;
        }
        // Serializers register an imported file under its path. No message uses the indexes of such a version.
        if asked.is_for_an_imported_file() {
            return search.same_but_for_maps(|_| true);
        }
        if asked.library != ClientLibrary::Go {
            return None;
        }
        // Go prints all fields before the nested messages, so only another version can tell the order in its file.
        search
            .same_but_for_maps(|stored| ambiguous_messages(stored).is_empty())
            .filter(|entry| has_own_order(&entry.schema.definition.text))
    }

    /// The same for a registration. A Protobuf file whose author has moved its maps gets a version of its own, from
    /// which Go learns the new order.
    pub(super) fn version_to_reuse(&self, asked: &Registration, candidate: &Candidate) -> Option<Entry> {
        let found = self.version_with(asked, candidate, Deleted::Excluded)?;
        let own = &candidate.stored.definition;
        let has_same_order = |stored: &SchemaDefinition| has_own_order(&stored.text) == has_own_order(&own.text);
        if has_same_order(&found.schema.definition)
            || asked.normalizes
            || asked.is_for_an_imported_file()
            || self.check_writable(Some(&asked.subject)).is_err()
        {
            return Some(found);
        }
        Search { registry: self, asked, candidate, deleted: Deleted::Excluded }
            .same_schema(|stored| has_same_order(stored) && have_same_indexes(stored, own))
    }

    /// The version that an earlier release or another registry has stored for both spellings of a Protobuf file.
    pub(super) fn ambiguous_version_with(&self, asked: &Registration, deleted: Deleted) -> Option<Entry> {
        let is_ambiguous = |stored: &SchemaDefinition| !ambiguous_messages(stored).is_empty();
        if asked.definition.schema_type != SchemaType::Protobuf
            || self.entries(&asked.subject, deleted).next().is_none()
        {
            return None;
        }
        let search = Search { registry: self, asked, candidate: &self.candidate_as_sent(asked).ok()?, deleted };
        search.same_schema(is_ambiguous).or_else(|| {
            search.same_but_for_maps(|stored| asked.library == ClientLibrary::Go && is_foreign(&stored.text))
        })
    }

    /// A version that has the same Protobuf file, perhaps with other message indexes.
    pub(super) fn version_with_any_indexes(&self, asked: &Registration, candidate: &Candidate) -> Option<Entry> {
        Search { registry: self, asked, candidate, deleted: Deleted::Excluded }.same_but_for_maps(|_| true)
    }

    fn text_hashes(&self, stored: &Stored) -> Option<TextHashes> {
        *stored.text_hashes.0.get_or_init(|| {
            let bundle = self.bundle(stored.definition.clone()).ok()?;
            let schema = Schema::compile(&bundle).ok()?;
            Some(TextHashes::of(&schema, &schema.forms(&stored.definition.text), &bundle))
        })
    }
}

impl Search<'_> {
    fn same_schema(&self, is_allowed: impl Fn(&SchemaDefinition) -> bool) -> Option<Entry> {
        let Candidate { stored: own, hashes, .. } = self.candidate;
        let normalizes =
            self.asked.normalizes || self.registry.config_of(Some(&self.asked.subject)).normalizes == Some(true);
        let same = self.newest(|it| it.same == own.same && is_allowed(&it.definition));
        let same =
            same.or_else(|| self.newest(|it| normalizes && it.normal == own.normal && is_allowed(&it.definition)));
        if same.is_some() || self.asked.imported.is_some() {
            return same;
        }
        self.by_text(
            |it| it.canonical == hashes.canonical || normalizes && it.normalized == hashes.normalized,
            is_allowed,
        )
    }

    fn same_but_for_maps(&self, is_allowed: impl Fn(&SchemaDefinition) -> bool) -> Option<Entry> {
        let own = self.candidate.hashes.fields_first?;
        self.by_text(|hashes| hashes.fields_first == Some(own), is_allowed)
    }

    fn by_text(
        &self,
        is_equal: impl Fn(TextHashes) -> bool,
        is_allowed: impl Fn(&SchemaDefinition) -> bool,
    ) -> Option<Entry> {
        // Cached steps count too, so that all servers end the search at the same version.
        let budget = Budget::new(VERSIONS_STEPS_MAX);
        let own = &self.candidate.stored.definition;
        self.newest(|stored| {
            if budget.check().is_err() || stored.definition.schema_type != own.schema_type {
                return false;
            }
            let Some(hashes) = self.registry.text_hashes(stored) else { return false };
            budget.count(2 * hashes.compile_steps);
            if !is_equal(hashes) {
                return false;
            }
            budget.count(
                CONTRACT_STEPS_PER_BYTE
                    * [own, &stored.definition].map(|it| it.metadata.len() + it.rule_set.len()).iter().sum::<usize>(),
            );
            agrees_beside_text(&self.asked.definition, own, &stored.definition) && is_allowed(&stored.definition)
        })
    }

    fn newest(&self, is_wanted: impl Fn(&Stored) -> bool) -> Option<Entry> {
        let mut entries = self.registry.entries(&self.asked.subject, self.deleted);
        let only = match self.asked.version {
            // A request without a text is about the latest version.
            WantedVersion::Any if self.asked.definition.text.trim().is_empty() => entries.next_back(),
            WantedVersion::Any => return entries.rfind(|entry| is_wanted(&entry.schema)),
            WantedVersion::Latest => entries.next_back(),
            WantedVersion::Number(number) => entries.rfind(|entry| entry.at.version == number),
        };
        only.filter(|entry| is_wanted(&entry.schema))
    }
}

/// Whether a stored schema has each of the references, metadata and rules that a request has.
/// `completed` is the request with the subject's defaults.
fn agrees_beside_text(asked: &SchemaDefinition, completed: &SchemaDefinition, stored: &SchemaDefinition) -> bool {
    let agrees = |part: fn(&SchemaDefinition) -> &str| {
        part(asked).is_empty()
            || [asked, completed].map(|it| contracts::content(part(it))).contains(&contracts::content(part(stored)))
    };
    let version = contracts::property(asked, VERSION_PROPERTY);
    (completed.references.is_empty() || sorted_references(completed) == sorted_references(stored))
        && agrees(|it| &it.metadata)
        && agrees(|it| &it.rule_set)
        && (version.is_none() || version == contracts::property(stored, VERSION_PROPERTY))
}

fn sorted_references(definition: &SchemaDefinition) -> Vec<&SchemaReference> {
    let mut references = Vec::from_iter(&definition.references);
    references.sort_by_key(|reference| &reference.name);
    references
}
