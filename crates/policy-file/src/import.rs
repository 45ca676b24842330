//! Converts the lines of a Casbin policy to rules and roles. No client gets a right that the files do not give it.

mod model;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_auth::{Action, ActionSet, Kind, Member, Named, Rule, Scope, Target, check_name};
use liftbridge_types::internal_streams::has_reserved_prefix;
use serde::Serialize;
use thiserror::Error;

use crate::syntax::{self, BadQuote, Field};
pub use model::{ConvertibleModel, ModelError};

/// How many levels of roles Casbin follows.
const ROLE_LEVELS_MAX: usize = 10;
/// What the Go server checks on streams.
const ROOT_ACTIONS: &str = "CreateStream,DeleteStream,PauseStream,SetStreamReadonly,Subscribe,FetchPartitionMetadata,Publish,SetCursor,FetchCursor";

/// The result for one policy.
#[derive(Debug, Default)]
pub struct Conversion {
    /// The rules.
    pub rules: BTreeSet<Rule>,
    /// The members of each role. Agreed roles are flat, so the members of inner roles are among them.
    pub roles: BTreeMap<Arc<str>, BTreeSet<Member>>,
    /// The lines that have become no rule.
    pub unconverted: Vec<Unconverted>,
    /// What the operator should know about the roots of the model.
    pub notes: Vec<String>,
}

/// A line without a rule.
#[derive(Debug, Serialize)]
pub struct Unconverted {
    /// Its number, from 1.
    pub line: usize,
    /// Why it has none.
    pub reason: String,
    /// Whether a client might have more rights without it.
    may_deny: bool,
}

/// Why a conversion must not be imported.
#[derive(Debug, Error, PartialEq, Eq)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Obstacle {
    #[error("without line {line}, clients might get more rights: correct or delete it")]
    MayDeny { line: usize },
    #[error("{count} lines cannot be converted: correct them, or say --skip-unconverted")]
    Unconverted { count: usize },
}

impl Conversion {
    /// Converts the text of a policy file.
    pub fn of(model: &ConvertibleModel, policy: &str) -> Self {
        let mut conversion = Self::default();
        let mut members: BTreeMap<Arc<str>, BTreeSet<Arc<str>>> = BTreeMap::new();
        let mut rules = Vec::new();
        let lines = (1..).zip(policy.lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let fields = fields(line);
            let fields: Result<Vec<&str>, _> = fields.as_ref().map(|it| it.iter().map(String::as_str).collect());
            let converted = match fields.as_deref() {
                Ok(["p", fields @ ..]) => rule(model, fields).map(|rule| rules.extend(rule)),
                Ok(["g", member, role]) if model.has_roles => name(member).and_then(|member| {
                    members.entry(name(role)?).or_default().insert(member);
                    Ok(())
                }),
                Ok(["g", ..]) if model.has_roles => Err("write `g, MEMBER, ROLE`".to_owned()),
                Ok(_) => Err("the model's matcher does not use lines of this kind".to_owned()),
                Err(reason) => Err((*reason).to_string()),
            };
            if let Err(reason) = converted {
                let only_allows = line.starts_with('p') && line.rsplit(',').next().map(str::trim) == Some("allow");
                conversion.unconverted.push(Unconverted {
                    line: number,
                    reason,
                    may_deny: model.has_denials && !only_allows,
                });
            }
        }
        for mut rule in rules {
            if let Target::User(name) = &rule.target
                && members.contains_key(name)
            {
                rule.target = Target::Role(Arc::clone(name));
            }
            conversion.rules.insert(rule);
        }
        conversion.roles = members.keys().map(|role| (Arc::clone(role), users_of(role, &members))).collect();
        conversion.deny_internal_streams();
        model.roots.iter().for_each(|root| conversion.add_root(root));
        conversion
    }

    /// Why the result must not be imported.
    pub fn obstacle(&self, skips_unconverted: bool) -> Option<Obstacle> {
        match self.unconverted.iter().find(|it| it.may_deny) {
            Some(it) => Some(Obstacle::MayDeny { line: it.line }),
            None if self.unconverted.is_empty() || skips_unconverted => None,
            None => Some(Obstacle::Unconverted { count: self.unconverted.len() }),
        }
    }

    /// `keyMatch` reaches the servers' own streams, and a prefix does not. So a denial must name those that a rule
    /// allows.
    fn deny_internal_streams(&mut self) {
        let internal = self.rules.iter().filter_map(|rule| match &rule.scope {
            Scope::Stream(Named::Name(name)) if !rule.denies && has_reserved_prefix(name) => Some(Arc::clone(name)),
            _ => None,
        });
        for name in internal.collect::<BTreeSet<_>>() {
            let reaches = |rule: &&Rule| {
                rule.denies && matches!(&rule.scope, Scope::Stream(Named::Prefix(it)) if name.starts_with(&**it))
            };
            let scope = Scope::Stream(Named::Name(Arc::clone(&name)));
            let denials: Vec<Rule> =
                self.rules.iter().filter(reaches).map(|rule| Rule { scope: scope.clone(), ..rule.clone() }).collect();
            self.rules.extend(denials);
        }
    }

    fn add_root(&mut self, root: &str) {
        // The root matches every line, also those that deny.
        let Some(user) = name(root).ok().filter(|_| !self.rules.iter().any(|rule| rule.denies)) else {
            self.notes.push(format!("The root `{root}` gets no rules: its name is not valid, or Casbin denies it everything because the policy has a `deny` line."));
            return;
        };
        let on_streams = ActionSet::named(ROOT_ACTIONS.split(',')).expect("these are names of actions");
        for (kind, actions) in [(Kind::Stream, on_streams), (Kind::Subject, Action::PublishToSubject.into())] {
            let scope = Scope::new(kind, Named::Prefix("".into()));
            self.rules.insert(Rule { target: Target::User(Arc::clone(&user)), scope, denies: false, actions });
        }
        self.notes.push(format!(
            "The root `{root}` gets the actions that Go has. For all others, add `cert:{root}` to `auth.superusers`."
        ));
    }
}

fn name(text: &str) -> Result<Arc<str>, String> {
    check_name(text).map_err(|error| error.to_string())
}

/// The users in a role and in the roles that are its members.
fn users_of(role: &Arc<str>, members: &BTreeMap<Arc<str>, BTreeSet<Arc<str>>>) -> BTreeSet<Member> {
    let mut reached = BTreeSet::from([role]);
    for _ in 0..ROLE_LEVELS_MAX {
        let next: Vec<_> = reached.iter().filter_map(|name| members.get(*name)).flatten().collect();
        reached.extend(next);
    }
    reached.into_iter().filter(|name| !members.contains_key(*name)).cloned().map(Member::User).collect()
}

/// The rule for the fields of a `p` line. `None` if the line is not needed any more.
fn rule(model: &ConvertibleModel, fields: &[&str]) -> Result<Option<Rule>, String> {
    let (user, object, action, denies) = match (fields, model.has_effects) {
        (&[user, object, action], false) | (&[user, object, action, "allow"], true) => (user, object, action, false),
        (&[user, object, action, "deny"], true) if model.has_denials => (user, object, action, true),
        (&[_, _, _, effect], true) => return Err(format!("the model ignores the effect `{effect}`")),
        (_, true) => return Err("write `p, USER, OBJECT, ACTION, EFFECT`".to_owned()),
        (_, false) => return Err("write `p, USER, OBJECT, ACTION`".to_owned()),
    };
    let action = Action::named(action).ok_or_else(|| format!("`{action}` is no action"))?;
    let kind = action.kinds()[0];
    let named = match object.split_once('*') {
        _ if action == Action::FetchMetadata && object == "*" && !denies => return Ok(None),
        _ if action == Action::FetchMetadata => {
            return Err("only `FetchMetadata` on `*` has an effect, and no rule can deny it".to_owned());
        }
        _ if kind == Kind::Cluster && object != "*" => return Err(format!("the object of `{action}` is `*`")),
        Some((prefix, "")) if model.has_wildcards => Named::Prefix(prefix.into()),
        Some((prefix, _)) if model.has_wildcards => {
            return Err(format!("`keyMatch` ignores the text after the first `*`: write `{prefix}*` if you mean that"));
        }
        _ if kind == Kind::Subject && object.split('.').any(|token| token == "*" || token == ">") => {
            return Err(format!("`{object}` is plain text in this model, but would be a wildcard in a rule"));
        }
        _ => Named::Name(object.into()),
    };
    let rule =
        Rule { target: Target::User(name(user)?), scope: Scope::new(kind, named), denies, actions: action.into() };
    rule.checked().map(Some).map_err(|error| error.to_string())
}

fn fields(line: &str) -> Result<Vec<String>, &'static str> {
    let text = |field| match field {
        Ok(Field::Plain(text)) if text.ends_with(char::is_whitespace) => {
            Err("Go never matched it because of a space before a comma: remove the space or the line")
        }
        Ok(Field::Plain(text)) => Ok(text.to_owned()),
        Ok(Field::Quoted(text)) => Ok(text),
        Err(BadQuote::Unclosed) => Err("a field has no closing quote"),
        Err(BadQuote::InPlainField | BadQuote::BeforeText) => Err("a quote stands within a field"),
    };
    syntax::fields(line).map(text).collect()
}
