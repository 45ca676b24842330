//! `acl list`: shows rules as a table, as JSON or as CSV.

use std::io;

use liftbridge_auth::{Named, Resource, Rule, Target};
use serde::Serialize;

use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::{Output, table};

#[derive(Debug, clap::Args)]
pub(crate) struct ListArguments {
    /// Only the rules that name this user, `role:NAME`, `everybody` or `anonymous`.
    #[arg(long, value_name = "TARGET")]
    to: Option<Target>,
    /// Only the rules that reach `stream:NAME`, `group:NAME`, `subject:NAME` or `cluster`. A bare name is a stream.
    #[arg(long, value_name = "RESOURCE")]
    affecting: Option<String>,
    /// Write CSV. A cell that a spreadsheet would take for a formula begins with `'`.
    #[arg(long)]
    csv: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct RuleView {
    effect: &'static str,
    to: String,
    actions: Vec<&'static str>,
    kind: &'static str,
    /// `None` for the cluster.
    name: Option<String>,
    /// Whether `name` is the beginning of names.
    prefix: bool,
}

impl RuleView {
    pub(super) fn of(rule: &Rule) -> Self {
        Self {
            effect: if rule.denies { "deny" } else { "allow" },
            to: rule.target.to_string(),
            actions: rule.actions.names().collect(),
            kind: rule.scope.kind().name(),
            name: rule.scope.named().map(|(Named::Name(name) | Named::Prefix(name))| name.to_string()),
            prefix: matches!(rule.scope.named(), Some(Named::Prefix(_))),
        }
    }
}

pub(super) async fn run(
    arguments: &ListArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let affecting = arguments.affecting.as_deref().map(|text| Resource::parse(text).unwrap_or(Resource::stream(text)));
    let rules = connection.connect().await?.access().rules(arguments.to.as_ref(), affecting).await?.rules;
    if arguments.csv {
        output.bytes(&csv(&rules)?)?;
        return output.flush();
    }
    output.result(&rules.iter().map(RuleView::of).collect::<Vec<_>>(), || rule_table(&rules))
}

pub(super) fn rule_table(rules: &[Rule]) -> String {
    let cells = |rule: &Rule| {
        let view = RuleView::of(rule);
        let is_literal = !view.prefix && view.kind != "subject" && view.name.is_some_and(|name| name.contains('*'));
        let resource = format!("{}{}", rule.scope, if is_literal { " (literal)" } else { "" });
        vec![view.effect.to_owned(), view.to, rule.actions.to_string(), resource]
    };
    table(&["EFFECT", "TO", "ACTIONS", "RESOURCE"], rules.iter().map(cells))
}

fn csv(rules: &[Rule]) -> io::Result<Vec<u8>> {
    let as_text = |cell: String| {
        if cell.trim_start().starts_with(['=', '+', '-', '@', '\'']) { format!("'{cell}") } else { cell }
    };
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(["effect", "to", "actions", "kind", "name", "prefix"])?;
    for RuleView { effect, to, actions, kind, name, prefix } in rules.iter().map(RuleView::of) {
        let (to, name) = (as_text(to), as_text(name.unwrap_or_default()));
        writer.write_record([effect, &to, &actions.join(","), kind, &name, &prefix.to_string()])?;
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_csv_stay_text() {
        let rules = ["deny =1+1 read,write stream:a-*".parse().unwrap()];
        let text = String::from_utf8(csv(&rules).unwrap()).unwrap();
        assert_eq!(text, "effect,to,actions,kind,name,prefix\ndeny,'=1+1,\"read,write\",stream,a-,true\n");
    }
}
