//! The checks of a stream against schemas: their flags, and how `streams describe` shows them.

use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use liftbridge_client::{CheckChanges, Client, SchemaCheck, SchemaSettings};
use liftbridge_schemas::PartRule;
use serde::Serialize;

use crate::failure;
use crate::known_schemas::KnownSchemas;
use crate::output::table;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Checks against schemas")]
pub(super) struct CheckArguments {
    /// What a value must be. `id`: it names a schema of the subject. `full`: it also fits that schema. `plain`: it has
    /// no id, and fits the latest version.
    #[arg(long, value_parser = check(), value_name = "CHECK")]
    schema_check: Option<SchemaCheck>,
    /// Subject with the schemas of values. `%` is the stream, and `@` the full name of the record. Default: `%-value`.
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "SUBJECT")]
    schema_subject: Option<String>,
    /// What a key must be, as for --schema-check. A message without a key passes.
    #[arg(long, value_parser = check(), value_name = "CHECK")]
    schema_key_check: Option<SchemaCheck>,
    /// Subject with the schemas of keys. Default: `%-key`.
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "SUBJECT")]
    schema_key_subject: Option<String>,
    /// With `count`, a message that does not fit is stored, counted and logged. Default: refuse.
    #[arg(long, value_parser = ["refuse", "count"], value_name = "RULE")]
    schema_failures: Option<String>,
}

fn check() -> impl TypedValueParser<Value = SchemaCheck> {
    PossibleValuesParser::new(["off", "id", "full", "plain"]).try_map(|name| name.parse::<SchemaCheck>())
}

impl CheckArguments {
    /// `None` if no flag is given. Then the command also works with a server without schemas.
    pub(super) fn changes(self) -> Option<CheckChanges> {
        let mut changes = self.schema_check.into_iter().fold(CheckChanges::new(), CheckChanges::check);
        changes = self.schema_subject.into_iter().fold(changes, CheckChanges::subject);
        changes = self.schema_key_check.into_iter().fold(changes, CheckChanges::key_check);
        changes = self.schema_key_subject.into_iter().fold(changes, CheckChanges::key_subject);
        changes = self.schema_failures.into_iter().fold(changes, |changes, rule| changes.only_count(rule == "count"));
        (changes != CheckChanges::new()).then_some(changes)
    }
}

/// Warns if the check `plain` lacks a schema that it can use. Unlike a serializer, its publishers register none.
pub(super) async fn warn_of_refusals(client: &Client, stream: &str) {
    let Ok(checks) = client.stream_checks(stream).await else { return };
    let rules = [PartRule::of_values(stream, &checks.value), PartRule::of_keys(stream, &checks.key)];
    for (rule, part) in rules.into_iter().zip([&checks.value, &checks.key]) {
        let Some(rule) = rule.filter(|_| part.check == SchemaCheck::Plain) else { continue };
        if let Err(reason) = KnownSchemas::new(client).give_to(|answers| rule.latest(answers)).await {
            failure::warn(&format!("no message passes this check now: {reason}"));
        }
    }
}

/// The values have the form that `streams alter` accepts.
#[derive(Debug, Serialize)]
pub(super) struct ChecksView {
    check: &'static str,
    subject: String,
    key_check: &'static str,
    key_subject: String,
    failures: &'static str,
    #[serde(skip)]
    is_on: bool,
}

impl ChecksView {
    pub(super) fn of(settings: SchemaSettings) -> Self {
        Self {
            is_on: settings.is_on(),
            check: settings.value.check.name(),
            subject: settings.value.subject,
            key_check: settings.key.check.name(),
            key_subject: settings.key.subject,
            failures: if settings.only_counts { "count" } else { "refuse" },
        }
    }

    /// `None` if nothing is checked.
    pub(super) fn text(&self) -> Option<String> {
        let rows = [
            ["value", self.check, &self.subject, self.failures],
            ["key", self.key_check, &self.key_subject, self.failures],
        ];
        let rows = rows.map(|row| row.map(str::to_owned).to_vec());
        self.is_on.then(|| table(&["PART", "SCHEMA CHECK", "SCHEMA SUBJECT", "FAILURES"], rows))
    }
}
