//! `acl list`: shows rules as a table, as JSON or as CSV.

use liftbridge_auth::{Named, Resource, Rule, Target};
use liftbridge_ingest_formats::Cells;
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
    /// Put no `'` before cells. Do not open such a file in a spreadsheet.
    #[arg(long, requires = "csv")]
    exact: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct RuleView {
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
    pub(crate) fn of(rule: &Rule) -> Self {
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
        output.bytes(csv(&rules, if arguments.exact { Cells::Exact } else { Cells::Marked }).as_bytes())?;
        return output.flush();
    }
    output.result(&rules.iter().map(RuleView::of).collect::<Vec<_>>(), || rule_table(&rules))
}

pub(crate) fn rule_table(rules: &[Rule]) -> String {
    let cells = |rule: &Rule| {
        let view = RuleView::of(rule);
        let is_literal = !view.prefix && view.kind != "subject" && view.name.is_some_and(|name| name.contains('*'));
        let resource = format!("{}{}", rule.scope, if is_literal { " (literal)" } else { "" });
        vec![view.effect.to_owned(), view.to, rule.actions.to_string(), resource]
    };
    table(&["EFFECT", "TO", "ACTIONS", "RESOURCE"], rules.iter().map(cells))
}

fn csv(rules: &[Rule], cells: Cells) -> String {
    let row = |RuleView { effect, to, actions, kind, name, prefix }| {
        cells.row(&[effect, &to, &actions.join(","), kind, &name.unwrap_or_default(), &prefix.to_string()])
    };
    let header = cells.row(&["effect", "to", "actions", "kind", "name", "prefix"]);
    std::iter::once(header).chain(rules.iter().map(RuleView::of).map(row)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_csv_stay_text() {
        let rules = ["deny =1+1 read,write stream:a-*".parse().unwrap()];
        let text = csv(&rules, Cells::Marked);
        assert_eq!(text, "effect,to,actions,kind,name,prefix\ndeny,'=1+1,\"read,write\",stream,a-,true\n");
    }
}
