//! The registry of schemas: its versions here, the settings of subjects in `settings`, and those of streams in
//! `checks`. The client neither encodes nor decodes values.

mod checks;
mod convert;
mod settings;

use liftbridge_proto::v1;
use liftbridge_types::{RegisteredSchema, SchemaDefinition, SchemaName};

pub use checks::CheckChanges;
pub use settings::{SubjectChanges, SubjectSettings};

use crate::client::Client;
use crate::cluster::SchemasClient;
use crate::error::SchemaError;

/// A schema for a subject.
#[derive(Clone, Debug)]
#[must_use]
pub struct NewSchema(v1::RegisterSchemaRequest);

impl NewSchema {
    /// A reference with the version 0 means the latest one.
    pub fn new(subject: impl Into<String>, definition: SchemaDefinition) -> Self {
        let definition = Some(convert::definition_to_wire(definition));
        Self(v1::RegisterSchemaRequest { subject: subject.into(), definition, normalizes: false, imported: None })
    }

    /// The subject has the schema already if only the order of fields, imports or keys differs.
    pub fn normalize(self) -> Self {
        Self(v1::RegisterSchemaRequest { normalizes: true, ..self.0 })
    }

    /// Keeps the numbers that the schema has in another registry. Such a version is not compared with others.
    pub fn imported(self, id: i32, version: u32, guid: Option<u128>) -> Self {
        let guid = guid.map(convert::guid_to_wire).unwrap_or_default();
        Self(v1::RegisterSchemaRequest { imported: Some(v1::RegisteredVersion { id, version, guid }), ..self.0 })
    }
}

/// The numbers of a schema in a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegisteredVersion {
    /// What messages name it by. It is the same in all subjects.
    pub id: i32,
    /// From 1.
    pub version: u32,
    /// What a header can name it by.
    pub guid: Option<u128>,
}

/// The versions of one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubjectInfo {
    /// Its name.
    pub subject: String,
    /// Ascending.
    pub versions: Vec<u32>,
    /// Those that are deleted, but not permanently.
    pub deleted_versions: Vec<u32>,
}

fn schema_request(name: &SchemaName) -> v1::GetSchemaRequest {
    let context = if let SchemaName::IdInContext { context, .. } = name { context.to_string() } else { String::new() };
    v1::GetSchemaRequest { name: convert::name(name), context, reports_denial: false }
}

impl Client {
    /// Adds a version to a subject. If the subject has this schema, it returns that version.
    ///
    /// # Errors
    /// When the schema is invalid or not compatible, or the registry cannot be changed.
    pub async fn register_schema(&self, schema: NewSchema) -> Result<RegisteredVersion, SchemaError> {
        let call = |mut it: SchemasClient, request| async move { it.register_schema(request).await };
        let (v1::RegisteredVersion { id, version, guid }, _) = self.router().call_any(schema.0, call).await?;
        Ok(RegisteredVersion { id, version, guid: convert::guid(&guid) })
    }

    /// Why the subject would refuse the schema. Empty if it is compatible. Changes nothing.
    ///
    /// # Errors
    /// When the schema is invalid, or the registry does not answer.
    pub async fn check_schema(&self, schema: NewSchema) -> Result<Vec<String>, SchemaError> {
        let call = |mut it: SchemasClient, request| async move { it.check_schema(request).await };
        Ok(self.router().call_any(schema.0, call).await?.0.conflicts)
    }

    /// One schema. Each call asks a server.
    ///
    /// # Errors
    /// When the registry does not have it, or does not answer.
    pub async fn schema(&self, name: &SchemaName) -> Result<RegisteredSchema, SchemaError> {
        self.get_schema(schema_request(name)).await
    }

    /// The same, but an id whose subjects this client may not read has the code `PermissionDenied`. Servers before
    /// release 0.1.4 say `NotFound`, as [`Self::schema`] does.
    ///
    /// # Errors
    /// See [`Self::schema`].
    pub async fn schema_or_denial(&self, name: &SchemaName) -> Result<RegisteredSchema, SchemaError> {
        self.get_schema(v1::GetSchemaRequest { reports_denial: true, ..schema_request(name) }).await
    }

    async fn get_schema(&self, request: v1::GetSchemaRequest) -> Result<RegisteredSchema, SchemaError> {
        let call = |mut it: SchemasClient, request| async move { it.get_schema(request).await };
        let (schema, _) = self.router().call_any(request, call).await?;
        convert::registered(schema).ok_or(SchemaError::Malformed)
    }

    /// All subjects that this client may read, sorted.
    ///
    /// # Errors
    /// When the registry does not answer.
    pub async fn schema_subjects(&self) -> Result<Vec<SubjectInfo>, SchemaError> {
        let call = |mut it: SchemasClient, request| async move { it.list_subjects(request).await };
        let mut all = Vec::<SubjectInfo>::new();
        loop {
            let after = all.last().map(|last| last.subject.clone()).unwrap_or_default();
            let (page, _) = self.router().call_any(v1::ListSubjectsRequest { after: after.clone() }, call).await?;
            match page.subjects.last() {
                None => return Ok(all),
                // The list would never end.
                Some(last) if last.subject <= after => return Err(SchemaError::Malformed),
                Some(_) => all.extend(page.subjects.into_iter().map(convert::subject)),
            }
        }
    }

    /// Deletes one version of a subject, or all with `None`, and returns their numbers. They pass no check any more,
    /// but stored messages can still be decoded.
    ///
    /// # Errors
    /// When there is nothing to delete, or another schema refers to it. After an outage, the first may mean that an
    /// earlier try has deleted it.
    pub async fn delete_schemas(&self, subject: &str, version: Option<u32>) -> Result<Vec<u32>, SchemaError> {
        self.delete_versions(v1::DeleteSchemasRequest { subject: subject.to_owned(), version, is_permanent: false })
            .await
    }

    /// Removes versions that [`Self::delete_schemas`] has deleted. Their messages cannot be decoded any more, unless
    /// another version has the same id.
    ///
    /// # Errors
    /// As for [`Self::delete_schemas`], and when a version is not deleted yet.
    pub async fn delete_schemas_permanently(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<Vec<u32>, SchemaError> {
        self.delete_versions(v1::DeleteSchemasRequest { subject: subject.to_owned(), version, is_permanent: true })
            .await
    }

    async fn delete_versions(&self, request: v1::DeleteSchemasRequest) -> Result<Vec<u32>, SchemaError> {
        let call = |mut it: SchemasClient, request| async move { it.delete_schemas(request).await };
        Ok(self.router().call_any(request, call).await?.0.versions)
    }
}
