//! The rules that `acl add` and `acl remove` name.

use clap::ArgGroup;
use liftbridge_auth::{Action, ActionSet, Kind, Named, Rule, Scope, Target};

use crate::failure::Failure;

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("effect").required(true).args(["allow", "deny"]))]
#[command(group = ArgGroup::new("resources").required(true).multiple(true).args(["stream", "group", "subject", "cluster"]))]
pub(crate) struct RuleArguments {
    /// A user, `role:NAME`, `everybody` (all who have logged in) or `anonymous`.
    target: Target,
    /// Actions to allow, separated by commas: `read`, `write`, `manage`, `all`, or names such as `Publish`.
    #[arg(long, value_name = "ACTIONS", value_delimiter = ',')]
    allow: Vec<String>,
    /// Actions to deny.
    #[arg(long, value_name = "ACTIONS", value_delimiter = ',')]
    deny: Vec<String>,
    /// A stream, or a prefix such as 'orders-*'. Only a full name reaches the servers' own streams.
    #[arg(long, value_name = "NAME")]
    stream: Vec<String>,
    /// A consumer group, or a prefix.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A subject with the wildcards of NATS, such as 'orders.>', or a prefix.
    #[arg(long, value_name = "SUBJECT")]
    subject: Vec<String>,
    /// The cluster as a whole.
    #[arg(long)]
    cluster: bool,
    /// A `*` is a character of the name, and makes no prefix.
    #[arg(long)]
    literal: bool,
}

impl RuleArguments {
    /// One rule for each resource, with the actions that apply to its kind.
    pub(super) fn rules(&self) -> Result<Vec<Rule>, Failure> {
        let words = || self.allow.iter().chain(&self.deny).map(|word| word.trim());
        let actions = ActionSet::named(words()).map_err(Failure::usage)?;
        let mut scopes = Vec::new();
        for (kind, names) in [(Kind::Stream, &self.stream), (Kind::Group, &self.group), (Kind::Subject, &self.subject)]
        {
            for name in names {
                scopes.push(match self.literal {
                    true => Scope::new(kind, Named::Name(name.as_str().into())),
                    false => Scope::written(kind, name).map_err(Failure::usage)?,
                });
            }
        }
        scopes.extend(self.cluster.then_some(Scope::Cluster));
        let fits = |word: &str, kind| actions.for_kind(kind).names().any(|name| name == word);
        if let Some(word) = words().find(|word| !scopes.iter().any(|scope| fits(word, scope.kind()))) {
            let options: Vec<_> = KINDS.into_iter().filter(|kind| fits(word, *kind)).map(Kind::name).collect();
            return Err(Failure::usage(format!(
                "`{word}` applies to none of these resources: add --{}",
                options.join(" or --")
            )));
        }
        let rule = |scope: Scope| {
            let (kind, actions) = (scope.kind(), actions.for_kind(scope.kind()));
            if actions.is_empty() {
                return Err(Failure::usage(format!(
                    "none of these actions applies to a {}: leave out `{scope}`",
                    kind.name()
                )));
            }
            Rule { target: self.target.clone(), scope, denies: !self.deny.is_empty(), actions }
                .checked()
                .map_err(Failure::usage)
        };
        scopes.into_iter().map(rule).collect()
    }
}

const KINDS: [Kind; 4] = [Kind::Stream, Kind::Group, Kind::Subject, Kind::Cluster];

/// The names of all actions, by the kind of their resources.
pub(super) fn actions_help() -> String {
    let line = |kind: Kind| {
        let actions = Action::ALL.iter().filter(|action| action.kinds().contains(&kind));
        format!("Actions for --{}: {}", kind.name(), actions.map(|action| action.name()).collect::<Vec<_>>().join(", "))
    };
    KINDS.map(line).join("\n\n")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::commands::Command;
    use crate::commands::acl::AclCommand;

    /// The rules, or the error.
    fn add(line: &str) -> String {
        let arguments = crate::Arguments::try_parse_from(format!("admin acl add {line}").split(' ')).unwrap();
        let Command::Acl(AclCommand::Add(arguments)) = arguments.command else { panic!("{line}") };
        let texts = arguments.rules().map(|rules| rules.iter().map(ToString::to_string).collect::<Vec<_>>());
        texts.map_or_else(|error| error.to_string(), |texts| texts.join("; "))
    }

    #[test]
    fn each_resource_gets_the_actions_of_its_kind() {
        assert_eq!(
            add("ada --allow read --stream orders-* --group billing"),
            "allow ada read stream:orders-*; allow ada read group:billing"
        );
        assert_eq!(
            add("role:w --deny Publish,ViewAccess --stream a --cluster"),
            "deny role:w Publish stream:a; deny role:w ViewAccess cluster"
        );
        assert_eq!(add("ada --allow read --group a*b --literal"), "allow ada read group:a*b");
    }

    #[test]
    fn no_word_and_no_resource_is_dropped_silently() {
        assert!(add("ada --allow read,Publish --group g").ends_with("none of these resources: add --stream"));
        assert!(add("ada --allow write --stream a --group g").ends_with("leave out `group:g`"));
        assert!(add("ada --allow read --stream *-public").contains("before its end"));
        assert!(add("ada --allow fly --cluster").contains("is no action"));
    }
}
