//! What the users of a registry need to know about the indexes of nested Protobuf messages.

use liftbridge_types::{RegisteredSchema, SchemaDefinition, SchemaType};

use crate::hashes::guid_of;
use crate::protobuf::outline::{Outline, as_counted, marked_as_foreign};

/// The nested messages that stand after a map, so that clients give them different indexes.
pub fn ambiguous_messages(definition: &SchemaDefinition) -> Vec<&str> {
    if is_protobuf(definition) { Outline::of(&definition.text).ambiguous_messages() } else { Vec::new() }
}

/// Gives the messages of an outside registry's file the indexes that Confluent's Java client gives them. A file from
/// another cluster of ours keeps those that it has there.
pub fn adopt_message_indexes(schema: &mut RegisteredSchema) {
    if is_protobuf(&schema.definition) && schema.guid != Some(guid_of(&schema.definition)) {
        schema.definition.text = marked_as_foreign(&schema.definition.text);
    }
}

/// Whether two spellings of a schema give each message the same index, however a client counts.
pub(crate) fn have_same_indexes(one: &SchemaDefinition, other: &SchemaDefinition) -> bool {
    !is_protobuf(one)
        || Outline::of(&as_counted(&one.text)).indexes() == Outline::of(&as_counted(&other.text)).indexes()
}

fn is_protobuf(definition: &SchemaDefinition) -> bool {
    definition.schema_type == SchemaType::Protobuf
}
