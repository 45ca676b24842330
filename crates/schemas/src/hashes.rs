//! The hashes by which a registry tells schemas apart.

use std::sync::OnceLock;

use liftbridge_types::SchemaDefinition;
use md5::{Digest, Md5};
use ring::digest::{SHA256, digest};

use crate::bundle::Bundle;
use crate::language::Forms;
use crate::schema::Schema;

/// A hash of a definition, or of its text.
pub(crate) type Hash = u128;

/// The hashes of a schema's text alone. They are not in its record, so a later release may find more spellings equal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TextHashes {
    pub(crate) canonical: Hash,
    pub(crate) normalized: Hash,
    /// For Protobuf: equal if only the positions of the maps among the nested messages differ.
    pub(crate) fields_first: Option<Hash>,
    pub(crate) compile_steps: usize,
}

/// The [`TextHashes`] of a stored schema, from the first search on. `None` inside if it cannot be compiled.
#[derive(Debug, Default)]
pub(crate) struct CachedHashes(pub(crate) OnceLock<Option<TextHashes>>);

/// A cache is no part of the registry's state.
impl PartialEq for CachedHashes {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Eq for CachedHashes {}

impl TextHashes {
    pub(crate) fn of(schema: &Schema, forms: &Forms, bundle: &Bundle) -> Self {
        let [canonical, normalized] = match schema.written_out(bundle) {
            Some(text) => [hash(&text); 2],
            None => [hash(&forms.canonical), hash(&forms.normalized)],
        };
        let fields_first = schema.protobuf().map(|file| hash(&file.with_fields_first()));
        Self { canonical, normalized, fields_first, compile_steps: schema.compile_steps }
    }
}

/// Not MD5, with which a client could make two schemas with one id.
pub(crate) fn hash(text: &str) -> Hash {
    digest(&SHA256, text.as_bytes()).as_ref().first_chunk().map_or(0, |half| Hash::from_be_bytes(*half))
}

/// The guid that this registry gives to a schema. Other products compute other ones.
pub(crate) fn guid_of(definition: &SchemaDefinition) -> u128 {
    u128::from_be_bytes(Md5::digest(hashed_text(definition, &definition.text)).into())
}

/// A form of the text with everything else that makes a schema. The order of the references does not count.
pub(crate) fn hashed_text(definition: &SchemaDefinition, form: &str) -> String {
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
