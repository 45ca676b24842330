//! `schemas config` and `schemas mode`.

use liftbridge_client::{Client, SubjectChanges};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::Output;

const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArguments {
    /// The subject. Without it, the default of all subjects.
    subject: Option<String>,
    /// BACKWARD: a new version reads the data of the latest one. FORWARD: the reverse. FULL: both. TRANSITIVE: the
    /// same with all earlier versions.
    #[arg(long, value_parser = LEVELS, ignore_case = true)]
    level: Option<String>,
    /// With LENIENT, a JSON Schema may add an optional property to an open object.
    #[arg(long, value_parser = ["STRICT", "LENIENT"], ignore_case = true)]
    policy: Option<String>,
    /// Go by the default level and policy again.
    #[arg(long, conflicts_with_all = ["level", "policy"])]
    unset: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ModeArguments {
    /// The subject. Without it, the default of all subjects.
    subject: Option<String>,
    /// The new mode. With IMPORT, each new version must bring its id.
    #[arg(long, value_parser = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"], ignore_case = true, value_name = "MODE")]
    set: Option<String>,
    /// Go by the default mode again.
    #[arg(long, conflicts_with = "set")]
    unset: bool,
}

#[derive(Debug, Serialize)]
struct ConfigView<'a> {
    subject: Option<&'a str>,
    level: &'a str,
    policy: &'a str,
    /// Whether the level is the subject's own. If not, it is the default.
    own: bool,
}

#[derive(Debug, Serialize)]
struct ModeView<'a> {
    subject: Option<&'a str>,
    mode: &'a str,
}

pub(super) async fn config(arguments: &ConfigArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut changes = if arguments.unset { SubjectChanges::new().unset_level() } else { SubjectChanges::new() };
    changes = arguments.level.iter().fold(changes, |changes, level| changes.level(level.to_ascii_uppercase()));
    changes = arguments.policy.iter().fold(changes, |changes, policy| changes.policy(policy.to_ascii_uppercase()));
    let subject = arguments.subject.as_deref();
    let settings = client.configure_subject(subject, changes).await?;
    let view = ConfigView { subject, level: &settings.level, policy: &settings.policy, own: settings.has_own_level };
    let origin = if subject.is_some() && !view.own { " (the default)" } else { "" };
    output.result(&view, || format!("{}: level {}{origin}, policy {}", label(subject), view.level, view.policy))
}

pub(super) async fn mode(arguments: &ModeArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let changes = match &arguments.set {
        Some(mode) => SubjectChanges::new().mode(mode.to_ascii_uppercase()),
        None if arguments.unset => SubjectChanges::new().unset_mode(),
        None => SubjectChanges::new(),
    };
    let subject = arguments.subject.as_deref();
    let mode = client.configure_subject(subject, changes).await?.mode;
    output.result(&ModeView { subject, mode: &mode }, || format!("{}: mode {mode}", label(subject)))
}

fn label(subject: Option<&str>) -> String {
    subject.map_or_else(|| "default of all subjects".to_owned(), |subject| format!("subject `{subject}`"))
}
