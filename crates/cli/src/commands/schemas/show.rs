//! `schemas get` and `schemas list`.

use clap::ArgGroup;
use liftbridge_client::{Client, RegisteredSchema, SchemaName, SubjectInfo, SubjectVersion};
use liftbridge_schemas::confluent::guid_text;
use serde::Serialize;
use serde_json::Value;

use super::numbers_text;
use crate::failure::Failure;
use crate::output::{Format, Output, note, table};

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("name").required(true).args(["subject", "id"]))]
pub(crate) struct GetArguments {
    /// The subject.
    subject: Option<String>,
    /// This version of the subject. Default: the latest one.
    #[arg(long, conflicts_with = "id", value_parser = clap::value_parser!(u32).range(1..), value_name = "NUMBER")]
    version: Option<u32>,
    /// The schema with this id, in any subject.
    #[arg(long, value_name = "NUMBER")]
    id: Option<i32>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArguments {
    /// Also subjects whose versions are all deleted, but not permanently.
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, Serialize)]
struct SchemaView<'a> {
    id: i32,
    guid: Option<String>,
    #[serde(rename = "type")]
    schema_type: &'static str,
    versions: Vec<VersionView<'a>>,
    references: Vec<VersionView<'a>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    schema: &'a str,
}

#[derive(Debug, Serialize)]
struct VersionView<'a> {
    /// Only a reference has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    subject: &'a str,
    version: u32,
}

#[derive(Debug, Serialize)]
struct SubjectView<'a> {
    subject: &'a str,
    versions: &'a [u32],
    deleted_versions: &'a [u32],
}

pub(super) async fn get(arguments: &GetArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let subject = arguments.subject.clone().unwrap_or_default();
    let name = match (arguments.id, arguments.version) {
        (Some(id), _) => SchemaName::Id(id),
        (None, Some(version)) => SchemaName::Version(SubjectVersion::new(subject, version)),
        (None, None) => SchemaName::Latest(subject),
    };
    let schema = client.schema(&name).await?;
    let view = SchemaView::of(&schema);
    if output.format() == Format::Json {
        return output.result(&view, String::new);
    }
    // Standard output gets only the text, so that it can go into a file.
    let versions: String = schema.versions.iter().flat_map(|at| [", ".to_owned(), at.to_string()]).collect();
    note!("id {}, {}{versions}", view.id, view.schema_type);
    for reference in &schema.definition.references {
        note!("`{}` is {}", reference.name, reference.target);
    }
    output.bytes_line(view.schema.trim_end().as_bytes())?;
    output.flush()
}

pub(super) async fn list(arguments: &ListArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let subjects = client.schema_subjects().await?;
    let shown = subjects.iter().filter(|it| arguments.deleted || !it.versions.is_empty());
    let views = Vec::from_iter(shown.map(|SubjectInfo { subject, versions, deleted_versions, .. }| SubjectView {
        subject,
        versions,
        deleted_versions,
    }));
    let cells = |it: &SubjectView<'_>| {
        vec![it.subject.to_owned(), numbers_text(it.versions), numbers_text(it.deleted_versions)]
    };
    output.result(&views, || table(&["SUBJECT", "VERSIONS", "DELETED"], views.iter().map(cells)))
}

impl<'a> SchemaView<'a> {
    fn of(RegisteredSchema { id, guid, definition, versions, .. }: &'a RegisteredSchema) -> Self {
        let view = |name, at: &'a SubjectVersion| VersionView { name, subject: &at.subject, version: at.version };
        Self {
            id: *id,
            guid: guid.map(guid_text),
            schema_type: definition.schema_type.name(),
            versions: versions.iter().map(|at| view(None, at)).collect(),
            references: definition.references.iter().map(|it| view(Some(&it.name), &it.target)).collect(),
            metadata: serde_json::from_str(&definition.metadata).ok(),
            rule_set: serde_json::from_str(&definition.rule_set).ok(),
            schema: &definition.text,
        }
    }
}
