//! Finds the version that a client means. A serializer sends a schema as its library prints it, and without the
//! metadata and rules that it was registered with.

use liftbridge_types::{SchemaDefinition, SchemaReference};

use super::registering::Candidate;
use super::{Deleted, Entry, Registration, Registry, Stored};
use crate::budget::Budget;
use crate::hashes::TextHashes;
use crate::limits::VERSIONS_STEPS_MAX;
use crate::schema::Schema;

impl Registry {
    /// The newest version of the subject that has this schema. Metadata and rules count only if the request has them.
    pub(super) fn version_with(&self, asked: &Registration, candidate: &Candidate, deleted: Deleted) -> Option<Entry> {
        let normalizes = asked.normalizes || self.config_of(Some(&asked.subject)).normalizes == Some(true);
        let newest = |is_wanted: &dyn Fn(&Stored) -> bool| {
            self.entries(&asked.subject, deleted).rfind(|it| is_wanted(&it.schema))
        };
        let same = newest(&|it| it.same == candidate.stored.same);
        let same = same.or_else(|| newest(&|stored| normalizes && stored.normal == candidate.stored.normal));
        if same.is_some() || asked.imported.is_some() {
            return same;
        }

        // Cached steps count too, so that all servers end the search at the same version.
        let budget = Budget::new(VERSIONS_STEPS_MAX);
        newest(&|stored| {
            if budget.check().is_err() || !agrees_beside_text(&asked.definition, candidate, &stored.definition) {
                return false;
            }
            let Some(hashes) = self.text_hashes(stored) else { return false };
            budget.count(2 * hashes.compile_steps);
            hashes.canonical == candidate.hashes.canonical
                || normalizes && hashes.normalized == candidate.hashes.normalized
        })
    }

    fn text_hashes(&self, stored: &Stored) -> Option<TextHashes> {
        *stored.text_hashes.0.get_or_init(|| {
            let bundle = self.bundle(stored.definition.clone()).ok()?;
            let schema = Schema::compile(&bundle).ok()?;
            Some(TextHashes::of(&schema, &schema.forms(&stored.definition.text), &bundle))
        })
    }
}

/// Whether a stored schema has each of the references, metadata and rules that a request has.
fn agrees_beside_text(asked: &SchemaDefinition, candidate: &Candidate, stored: &SchemaDefinition) -> bool {
    let own = &candidate.stored.definition;
    own.schema_type == stored.schema_type
        && (asked.references.is_empty() || sorted_references(own) == sorted_references(stored))
        && (asked.metadata.is_empty() || own.metadata == stored.metadata)
        && (asked.rule_set.is_empty() || own.rule_set == stored.rule_set)
}

fn sorted_references(definition: &SchemaDefinition) -> Vec<&SchemaReference> {
    let mut references = Vec::from_iter(&definition.references);
    references.sort_by_key(|reference| &reference.name);
    references
}
