//! `schemas put` and `schemas check`, which take a schema from a file.

use std::path::{Path, PathBuf};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use liftbridge_client::{
    Client, NewSchema, RegisteredVersion, SchemaDefinition, SchemaReference, SchemaType, SubjectVersion,
};
use liftbridge_schemas::ambiguous_messages;
use serde::Serialize;

use crate::commands::changed::lines;
use crate::failure::{Failure, warn};
use crate::output::Output;
use crate::secrets::text_of;

#[derive(Debug, clap::Args)]
pub(crate) struct PutArguments {
    /// The subject. That of a stream's values is STREAM-value by default.
    subject: String,
    /// File with the schema; `-` is standard input.
    file: PathBuf,
    /// Language of the schema. Without it, the file's name tells: .avsc, .proto or .json.
    #[arg(long = "type", ignore_case = true, value_name = "TYPE")]
    #[arg(value_parser = PossibleValuesParser::new(["avro", "protobuf", "json"]).try_map(schema_type))]
    schema_type: Option<SchemaType>,
    /// A schema that this one uses under NAME, as in money.proto=money:2. Without a version it is the latest one.
    /// Repeat it for more.
    #[arg(long = "reference", value_parser = reference, value_name = "NAME=SUBJECT[:VERSION]")]
    references: Vec<SchemaReference>,
    /// The subject has the schema already if only the order of fields, imports or keys differs.
    #[arg(long)]
    normalize: bool,
}

#[derive(Debug, Serialize)]
struct PutView<'a> {
    subject: &'a str,
    id: i32,
    version: u32,
}

#[derive(Debug, Serialize)]
struct CheckView<'a> {
    subject: &'a str,
    compatible: bool,
    conflicts: &'a [String],
}

pub(super) async fn put(arguments: &PutArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let RegisteredVersion { id, version, .. } = client.register_schema(arguments.read()?).await?;
    let subject = &arguments.subject;
    output.result(&PutView { subject, id, version }, || format!("subject `{subject}`: id {id}, version {version}"))
}

pub(super) async fn check(arguments: &PutArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let conflicts = client.check_schema(arguments.read()?).await?;
    let (subject, compatible) = (&arguments.subject, conflicts.is_empty());
    output.result(&CheckView { subject, compatible, conflicts: &conflicts }, || {
        if compatible { format!("compatible with subject `{subject}`") } else { lines(&conflicts) }
    })?;
    if compatible { Ok(()) } else { Err(Failure::Incompatible { subject: subject.clone() }) }
}

impl PutArguments {
    fn read(&self) -> Result<NewSchema, Failure> {
        let unknown = || Failure::usage("the file's name does not end in .avsc, .proto or .json: add --type");
        let schema_type = self.schema_type.or_else(|| type_of(&self.file)).ok_or_else(unknown)?;
        let mut definition = SchemaDefinition::new(schema_type, text_of(&self.file)?);
        definition.references.clone_from(&self.references);
        if let Some(name) = ambiguous_messages(&definition).first() {
            warn(&format!(
                "the message `{name}` stands after a map, so clients count it differently and need separate versions: \
                 declare nested messages before the maps"
            ));
        }
        let schema = NewSchema::new(&self.subject, definition);
        Ok(if self.normalize { schema.normalize() } else { schema })
    }
}

fn type_of(file: &Path) -> Option<SchemaType> {
    match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" => Some(SchemaType::Avro),
        "proto" => Some(SchemaType::Protobuf),
        "json" => Some(SchemaType::Json),
        _ => None,
    }
}

fn schema_type(name: impl AsRef<str>) -> Result<SchemaType, &'static str> {
    SchemaType::named(name.as_ref()).ok_or("`avro`, `protobuf` or `json`")
}

fn reference(text: &str) -> Result<SchemaReference, &'static str> {
    let parts = text.split_once('=').filter(|(name, target)| !name.is_empty() && !target.is_empty());
    let (name, target) = parts.ok_or("NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let numbered = |(subject, version): (&str, &str)| Some(SubjectVersion::new(subject, version.parse().ok()?));
    // For the registry, the version 0 is the latest one.
    let target = target.rsplit_once(':').and_then(numbered).unwrap_or_else(|| SubjectVersion::new(target, 0));
    Ok(SchemaReference::new(name, target))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_behind_the_last_colon_is_a_version() {
        let target = |text| reference(text).map(|it| it.target.to_string()).ok();
        assert_eq!(target("a/money.proto=shop:money:2").unwrap(), "shop:money version 2");
        assert_eq!(target("http://shop/money=shop:money").unwrap(), "shop:money version 0");
        assert_eq!(["money", "=money", "money="].map(target), [None, None, None]);
    }
}
