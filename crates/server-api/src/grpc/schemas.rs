//! Service `liftbridge.v1.Schemas`.

use liftbridge_auth::Action;
use liftbridge_broker::{AlterStream, Classified};
use liftbridge_gate::Need;
use liftbridge_proto::v1::schemas_server::Schemas;
use liftbridge_proto::v1::{self, get_schema_request::Name, set_check_request::Stream};
use liftbridge_schemas::confluent::ConfigJson;
use liftbridge_schemas::{Change, Code, Imported, Mode, Outcome, Registration, RegistryError, TEXT_BYTES_MAX};
use liftbridge_types::{
    SchemaDefinition, SchemaName, SchemaReference, SchemaSettings, SchemaType, SettingDefinition, SettingOverrides,
    SubjectVersion, TopicConfigs,
};
use tonic::{Request, Response, Status};

use super::admission::Call;
use super::service::{ApiService, calls};
use super::{convert, status};

/// The most bytes of a request. A schema that is too large gets the registry's refusal up to here.
pub(super) const SCHEMAS_REQUEST_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

calls! {
    impl Schemas;
    "RegisterSchema" register_schema on_register_schema(RegisterSchemaRequest) -> RegisteredVersion;
    "CheckSchema" check_schema on_check_schema(RegisterSchemaRequest) -> CheckSchemaResponse;
    "GetSchema" get_schema on_get_schema(GetSchemaRequest) -> RegisteredSchema;
    "ListSubjects" list_subjects on_list_subjects(ListSubjectsRequest) -> ListSubjectsResponse;
    "DeleteSchemas" delete_schemas on_delete_schemas(DeleteSchemasRequest) -> DeleteSchemasResponse;
    "ConfigureSubject" configure_subject on_configure_subject(ConfigureSubjectRequest) -> SubjectSettings;
    "SetCheck" set_check on_set_check(SetCheckRequest) -> StreamChecks;
}

/// The status of a request that the registry has refused.
pub(super) fn refused(error: RegistryError) -> Status {
    // No kind tells a missing login from a missing right.
    if error.code == Code::NoLogin {
        return status::because(error.class().reason, Status::unauthenticated(error.text));
    }
    status::of(&error)
}

fn guid(wire: &[u8]) -> Result<u128, Status> {
    wire.try_into().map(u128::from_be_bytes).map_err(|_| status::invalid(&"a guid has 16 bytes"))
}

fn registration(wire: v1::RegisterSchemaRequest) -> Result<Registration, Status> {
    let v1::SchemaDefinition { schema_type, text, references, metadata, rule_set } =
        wire.definition.unwrap_or_default();
    let schema_type = SchemaType::named(&schema_type);
    let schema_type = schema_type.ok_or_else(|| status::invalid(&"the type is `AVRO`, `PROTOBUF` or `JSON`"))?;
    let mut definition = SchemaDefinition::new(schema_type, text);
    let reference = |reference: v1::SchemaReference| {
        SchemaReference::new(reference.name, SubjectVersion::new(reference.subject, reference.version))
    };
    definition.references = references.into_iter().map(reference).collect();
    definition.metadata = metadata;
    definition.rule_set = rule_set;
    let imported = |numbers: v1::RegisteredVersion| {
        let guid = if numbers.guid.is_empty() { None } else { Some(guid(&numbers.guid)?) };
        Ok::<_, Status>(Imported {
            id: numbers.id,
            version: (numbers.version > 0).then_some(numbers.version),
            guid,
            needs_mode: false,
        })
    };
    let imported = wire.imported.map(imported).transpose()?;
    Ok(Registration { normalizes: wire.normalizes, imported, ..Registration::new(wire.subject, definition) })
}

fn definition(definition: SchemaDefinition) -> v1::SchemaDefinition {
    let reference = |reference: SchemaReference| v1::SchemaReference {
        name: reference.name,
        subject: reference.target.subject,
        version: reference.target.version,
    };
    v1::SchemaDefinition {
        schema_type: definition.schema_type.name().to_owned(),
        text: definition.text,
        references: definition.references.into_iter().map(reference).collect(),
        metadata: definition.metadata,
        rule_set: definition.rule_set,
    }
}

/// The changes that a request has. All are checked before the first one is made.
fn changes(wire: v1::ConfigureSubjectRequest) -> Result<Vec<Change>, RegistryError> {
    let v1::ConfigureSubjectRequest { subject, level, policy, mode, config_json, last_reserved_id } = wire;
    let mut changes = Vec::from_iter(last_reserved_id.map(Change::ReserveIds));

    // An empty level removes the subject's own settings, and an empty mode its own mode.
    if level.is_some() || policy.is_some() || config_json.is_some() {
        let removes = level.as_deref() == Some("");
        let mut asked = ConfigJson::parse(config_json.as_deref().unwrap_or("{}"))?;
        asked.compatibility = level.or(asked.compatibility);
        asked.compatibility_policy = policy.or(asked.compatibility_policy);
        let config = if removes { None } else { Some(asked.config()?) };
        changes.push(Change::Configure { subject: subject.clone(), config });
    }
    if let Some(name) = mode {
        let mode = if name.is_empty() { None } else { Some(Mode::named(&name)?) };
        changes.push(Change::SetMode { subject, mode, is_forced: true });
    }
    Ok(changes)
}

impl ApiService {
    async fn on_register_schema(&self, call: Call<v1::RegisterSchemaRequest>) -> Result<v1::RegisteredVersion, Status> {
        let (caller, wire) = call.into_parts();
        let entry = caller.register(&self.broker, registration(wire)?).await.map_err(refused)?;
        let guid = entry.schema.guid.to_be_bytes().into_iter().collect();
        Ok(v1::RegisteredVersion { id: entry.schema.id, version: entry.at.version, guid })
    }

    async fn on_check_schema(&self, call: Call<v1::RegisterSchemaRequest>) -> Result<v1::CheckSchemaResponse, Status> {
        let (caller, wire) = call.into_parts();
        let conflicts = caller.conflicts(&self.broker, registration(wire)?, None).await.map_err(refused)?;
        Ok(v1::CheckSchemaResponse { conflicts })
    }

    async fn on_get_schema(&self, call: Call<v1::GetSchemaRequest>) -> Result<v1::RegisteredSchema, Status> {
        let (caller, wire) = call.into_parts();
        let name = match wire.name.ok_or_else(|| status::invalid(&"the request names no schema"))? {
            Name::Id(id) if wire.context.is_empty() => SchemaName::Id(id),
            Name::Id(id) => SchemaName::IdInContext { id, context: wire.context.into() },
            Name::Guid(wire) => SchemaName::Guid(guid(&wire)?),
            Name::Latest(subject) => SchemaName::Latest(subject),
            Name::Version(at) => SchemaName::Version(SubjectVersion::new(at.subject, at.version)),
        };
        let found = if wire.reports_denial {
            caller.schema_or_denial(&self.broker, &name).await
        } else {
            caller.schema(&self.broker, &name).await
        };
        let found = found.map_err(refused)?;
        let version = |at: SubjectVersion| v1::SubjectVersion { subject: at.subject, version: at.version };
        Ok(v1::RegisteredSchema {
            id: found.id,
            guid: found.guid.into_iter().flat_map(u128::to_be_bytes).collect(),
            definition: Some(definition(found.definition)),
            versions: found.versions.into_iter().map(version).collect(),
        })
    }

    async fn on_list_subjects(&self, call: Call<v1::ListSubjectsRequest>) -> Result<v1::ListSubjectsResponse, Status> {
        let (caller, wire) = call.into_parts();
        let subjects = caller.subjects(&self.broker, &wire.after).await.map_err(refused)?.into_iter().map(|listed| {
            v1::SubjectVersions {
                subject: listed.subject,
                versions: listed.versions,
                deleted_versions: listed.deleted_versions,
            }
        });
        Ok(v1::ListSubjectsResponse { subjects: subjects.collect() })
    }

    async fn on_delete_schemas(
        &self,
        call: Call<v1::DeleteSchemasRequest>,
    ) -> Result<v1::DeleteSchemasResponse, Status> {
        let (caller, v1::DeleteSchemasRequest { subject, version, is_permanent }) = call.into_parts();
        let outcome = caller.change_schemas(&self.broker, Change::Delete { subject, version, is_permanent }).await;
        let versions = if let Outcome::Deleted(versions) = outcome.map_err(refused)? { versions } else { Vec::new() };
        Ok(v1::DeleteSchemasResponse { versions })
    }

    async fn on_configure_subject(
        &self,
        call: Call<v1::ConfigureSubjectRequest>,
    ) -> Result<v1::SubjectSettings, Status> {
        let (caller, wire) = call.into_parts();
        let subject = wire.subject.clone();
        let settings = async {
            for change in changes(wire)? {
                caller.change_schemas(&self.broker, change).await?;
            }
            let subject = subject.as_deref();
            let view = caller.registry(&self.broker, subject).await?;
            let config = ConfigJson::of(view.config(subject, true)?);
            Ok(v1::SubjectSettings {
                level: config.compatibility_level.unwrap_or_default(),
                policy: config.compatibility_policy.unwrap_or_else(|| "STRICT".to_owned()),
                mode: view.mode(subject, true)?.name().to_owned(),
                has_own_level: subject.is_some() && view.config(subject, false).is_ok_and(|own| own.level.is_some()),
                has_own_mode: subject.is_some() && view.mode(subject, false).is_ok(),
                own_config_json: ConfigJson::of(view.config(subject, false).unwrap_or_default()).text(),
            })
        };
        settings.await.map_err(refused)
    }

    async fn on_set_check(&self, call: Call<v1::SetCheckRequest>) -> Result<v1::StreamChecks, Status> {
        let (caller, v1::SetCheckRequest { stream, configs }) = call.into_parts();
        let configs: TopicConfigs = configs.into_iter().map(checked_config).collect::<Result<_, _>>()?;
        let is_question = configs.is_empty();
        let streams = self.broker.streams();
        let topic_configs = SchemaSettings::change_to(&configs);
        let (name, action) = match stream.ok_or_else(|| status::invalid(&"the request names no stream"))? {
            Stream::Name(name) if is_question => (name, Action::FetchMetadata),
            Stream::Name(name) => {
                let changes = SettingOverrides { topic_configs, ..SettingOverrides::default() };
                let alter = AlterStream { name: name.clone(), changes, unset: Vec::new() };
                let changed = caller.change(alter, |it| streams.alter_stream(it)).await.map_err(status::refused)?;
                changed.map_err(|error| status::alter_stream(&error))?;
                (name, Action::AlterStream)
            }
            Stream::Created(wire) => {
                let mut create = convert::create_stream(wire).map_err(|error| status::invalid(&error))?;
                for (name, value) in topic_configs.iter().filter(|(_, value)| !value.is_empty()) {
                    create.overrides.topic_configs.set(name, value);
                }
                let name = create.name.to_string();
                let changed = caller.change(create, |it| streams.create_stream(it)).await.map_err(status::refused)?;
                changed.map_err(|error| status::create_stream(&error))?;
                (name, Action::CreateStream)
            }
        };

        let question = caller.ask(Need::on(action, &name)).map_err(status::refused)?;
        streams.hear_of_stream(&name).await;
        let checks = self.broker.schemas().checks_of(&question, &name);
        let checks = checks.ok_or_else(|| status::not_found("there is no such stream", "no-stream"))?;
        Ok(v1::StreamChecks {
            configs: checks.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        })
    }
}

/// A config of `SetCheck` as it is stored. An empty value removes it.
fn checked_config((name, value): (String, String)) -> Result<(String, String), Status> {
    let invalid = |reason: &dyn std::fmt::Display| status::invalid(&format!("`{name:.100}`: {reason}"));
    let setting = SettingDefinition::stored_as(&name);
    let stored = match setting {
        _ if value.is_empty() && (setting.is_some() || SchemaSettings::has_config(&name)) => value,
        _ if value.is_empty() && name == SchemaSettings::OTHER_REGISTRIES => value,
        Some(setting) => setting.check_config(&value).map_err(|error| invalid(&error))?,
        None => SchemaSettings::check_config(&name, &value).map(|()| value).map_err(|error| invalid(&error))?,
    };
    Ok((name, stored))
}
