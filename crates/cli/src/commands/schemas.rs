//! `schemas`: commands for the registry of schemas.

mod ambiguous;
mod copy;
mod put;
mod registry;
mod settings;
mod show;

use clap::Subcommand;
use liftbridge_client::Client;
use serde::Serialize;

use self::registry::{Registry, RegistryArguments};
use crate::arguments::ConnectionArguments;
use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum SchemasCommand {
    /// Add a schema to a subject, unless it is there. Prints its id and version.
    Put(put::PutArguments),
    /// Print a schema.
    Get(show::GetArguments),
    /// List the subjects and their versions.
    List(show::ListArguments),
    /// Say whether a subject would take a schema, and exit with 1 if not. Changes nothing.
    Check(put::PutArguments),
    /// Delete a version, or all versions of a subject. Stored messages can still be decoded.
    Delete(DeleteArguments),
    /// Show or change how compatible a new version must be.
    Config(settings::ConfigArguments),
    /// Show or change whether schemas can be changed.
    Mode(settings::ModeArguments),
    /// List the imported and older Protobuf ids whose nested messages have other indexes in Java than in Go.
    Ambiguous,
    /// Copy all subjects, versions, ids and settings from another registry. It can be repeated.
    Import(RegistryArguments),
    /// Copy all subjects, versions, ids and settings to another registry. It can be repeated.
    Export(RegistryArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeleteArguments {
    /// The subject.
    subject: String,
    /// Only this version.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "NUMBER")]
    version: Option<u32>,
    /// Remove what is deleted already. Its messages cannot be decoded any more.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, Serialize)]
struct DeletedView<'a> {
    subject: &'a str,
    deleted_versions: &'a [u32],
    permanent: bool,
}

pub(crate) async fn run(
    command: &SchemasCommand,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let client = &connection.connect().await?;
    match command {
        SchemasCommand::Put(arguments) => put::put(arguments, client, output).await,
        SchemasCommand::Get(arguments) => show::get(arguments, client, output).await,
        SchemasCommand::List(arguments) => show::list(arguments, client, output).await,
        SchemasCommand::Check(arguments) => put::check(arguments, client, output).await,
        SchemasCommand::Delete(arguments) => delete(arguments, client, output).await,
        SchemasCommand::Config(arguments) => settings::config(arguments, client, output).await,
        SchemasCommand::Mode(arguments) => settings::mode(arguments, client, output).await,
        SchemasCommand::Ambiguous => ambiguous::list(client, output).await,
        SchemasCommand::Import(other) => {
            copy::run(Registry::Other(&other.client(connection.timeout)?), Registry::Own(client), output).await
        }
        SchemasCommand::Export(other) => {
            copy::run(Registry::Own(client), Registry::Other(&other.client(connection.timeout)?), output).await
        }
    }
}

async fn delete(arguments: &DeleteArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let &DeleteArguments { ref subject, version, permanent, confirmation } = arguments;
    let versions = if permanent {
        let which = version.map_or_else(|| "all versions".to_owned(), |version| format!("version {version}"));
        confirmation.confirm(&format!("delete {which} of `{subject}` permanently"))?;
        client.delete_schemas_permanently(subject, version).await?
    } else {
        client.delete_schemas(subject, version).await?
    };
    output.result(&DeletedView { subject, deleted_versions: &versions, permanent }, || {
        let how = if permanent { " permanently" } else { "" };
        format!("deleted{how}: subject `{subject}`, versions: {}", numbers_text(&versions))
    })
}

/// Ascending numbers with their runs joined, as in `1-4,7`.
fn numbers_text(numbers: &[u32]) -> String {
    let runs = numbers.chunk_by(|left, right| left.checked_add(1) == Some(*right)).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run.iter().map(ToString::to_string).collect(),
    });
    if numbers.is_empty() { "-".to_owned() } else { Vec::from_iter(runs).join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_versions_are_joined() {
        assert_eq!([&[1, 2, 3, 4, 7][..], &[2], &[]].map(numbers_text), ["1-4,7", "2", "-"]);
    }
}
