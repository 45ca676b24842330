//! How schemas look on the wire.

use liftbridge_proto::v1::{self, get_schema_request::Name};
use liftbridge_types::{RegisteredSchema, SchemaDefinition, SchemaName, SchemaReference, SchemaType, SubjectVersion};

use super::SubjectInfo;

pub(super) fn definition_to_wire(definition: SchemaDefinition) -> v1::SchemaDefinition {
    let SchemaDefinition { schema_type, text, references, metadata, rule_set, .. } = definition;
    let reference = |SchemaReference { name, target, .. }| v1::SchemaReference {
        name,
        subject: target.subject,
        version: target.version,
    };
    let references = references.into_iter().map(reference).collect();
    v1::SchemaDefinition { schema_type: schema_type.name().to_owned(), text, references, metadata, rule_set }
}

pub(super) fn guid_to_wire<B: From<Vec<u8>>>(guid: u128) -> B {
    guid.to_be_bytes().to_vec().into()
}

pub(super) fn guid(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}

pub(super) fn name(name: &SchemaName) -> Option<Name> {
    Some(match name {
        SchemaName::Id(id) | SchemaName::IdInContext { id, .. } => Name::Id(*id),
        SchemaName::Guid(guid) => Name::Guid(guid_to_wire(*guid)),
        SchemaName::Latest(subject) => Name::Latest(subject.clone()),
        SchemaName::Version(at) => {
            Name::Version(v1::SubjectVersion { subject: at.subject.clone(), version: at.version })
        }
        _ => return None,
    })
}

/// `None` if it has no definition, or one of an unknown type.
pub(super) fn registered(wire: v1::RegisteredSchema) -> Option<RegisteredSchema> {
    let v1::SchemaDefinition { schema_type, text, references, metadata, rule_set } = wire.definition?;
    let reference =
        |it: v1::SchemaReference| SchemaReference::new(it.name, SubjectVersion::new(it.subject, it.version));
    let mut definition = SchemaDefinition::new(SchemaType::named(&schema_type)?, text);
    definition.references = references.into_iter().map(reference).collect();
    (definition.metadata, definition.rule_set) = (metadata, rule_set);
    let mut schema = RegisteredSchema::new(wire.id, guid(&wire.guid), definition);
    schema.versions = wire.versions.into_iter().map(|it| SubjectVersion::new(it.subject, it.version)).collect();
    Some(schema)
}

pub(super) fn subject(v1::SubjectVersions { subject, versions, deleted_versions }: v1::SubjectVersions) -> SubjectInfo {
    SubjectInfo { subject, versions, deleted_versions }
}
