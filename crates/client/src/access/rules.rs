//! Adds, removes, lists and explains rules, and sets the access mode.

use liftbridge_access_wire::Wire;
use liftbridge_auth::{AccessMode, Action, Resource, Rule, Target};
use liftbridge_proto::v1 as wire;

use super::{Access, AccessChanged, Malformed, method, read, read_all};
use crate::error::CallError;

/// How many pages one listing may ask for. All rules fit into 10, and a change makes the listing begin again.
const PAGES_MAX: usize = 100;

/// Rules of one version of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleList {
    /// The rules.
    pub rules: Vec<Rule>,
    /// The version, for `if_version` of a change.
    pub version: u64,
}

/// The client that a question is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Asked<'a> {
    /// The client that asks.
    Caller,
    /// A client without a name.
    Anonymous,
    /// A user, with its groups in a directory or a token.
    User(&'a str, &'a [String]),
}

/// Whether a request is allowed, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessExplanation {
    /// The answer in the mode `enforce`.
    pub allowed: bool,
    /// The rule that decides. Only callers with `ViewAccess` get rules.
    pub rule: Option<Rule>,
    /// If no rule decides: one that has the action or the resource, but not both.
    pub nearest: Option<Rule>,
    /// Further facts, for people.
    pub notes: Vec<String>,
}

impl Access {
    /// Adds all of these rules or none, at most 1,000. A rule that exists stays.
    ///
    /// # Errors
    /// `Aborted` when the state does not have the version `if_version`.
    pub async fn add_rules(&self, rules: &[Rule], if_version: Option<u64>) -> Result<AccessChanged, CallError> {
        let policies = rules.iter().map(Rule::to_wire).collect();
        self.change(wire::ChangePolicy { policies, if_version }, method!(add_policy)).await
    }

    /// Removes exactly these rules, at most 1,000.
    ///
    /// # Errors
    /// `NotFound` when one of them does not exist, `Aborted` when the state does not have the version `if_version`.
    /// Nothing changes then.
    pub async fn revoke_rules(&self, rules: &[Rule], if_version: Option<u64>) -> Result<AccessChanged, CallError> {
        let policies = rules.iter().map(Rule::to_wire).collect();
        self.change(wire::ChangePolicy { policies, if_version }, method!(revoke_policy)).await
    }

    /// All rules, or only those for the target `to` and those that reach the resource `affecting`. A caller without
    /// `ViewAccess` gets only its own.
    ///
    /// # Errors
    /// When the rules change all the time.
    pub async fn rules(&self, to: Option<&Target>, affecting: Option<Resource<'_>>) -> Result<RuleList, CallError> {
        let to = to.map(ToString::to_string).unwrap_or_default();
        let affecting = affecting.map(|resource| resource.to_string()).unwrap_or_default();
        let (mut list, mut pages_left) = (RuleList::default(), PAGES_MAX);
        loop {
            let skip = u32::try_from(list.rules.len()).unwrap_or(u32::MAX);
            let request = wire::ListPolicyRequest { to: to.clone(), affecting: affecting.clone(), skip };
            pages_left -= 1;
            let add_page = |page: wire::ListPolicyResponse| match list.add_page(page)? {
                false if pages_left == 0 => Err(Malformed::of("the rules changed again and again during the listing")),
                is_complete => Ok(is_complete),
            };
            if self.ask(request, method!(list_policy), add_page).await? {
                return Ok(list);
            }
        }
    }

    /// Whether a client may do this.
    ///
    /// # Errors
    /// When a caller without `ViewAccess` asks about another client.
    pub async fn explain(
        &self,
        asked: Asked<'_>,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<AccessExplanation, CallError> {
        let client = match asked {
            Asked::Caller => None,
            Asked::Anonymous => Some(wire::AccessClient::default()),
            Asked::User(name, groups) => {
                Some(wire::AccessClient { name: Some(name.to_owned()), groups: groups.to_vec() })
            }
        };
        let request = wire::ExplainAccessRequest { client, action: action.to_string(), resource: resource.to_string() };
        let explanation = |wire::ExplainAccessResponse { allowed, rule, nearest, notes }| {
            let (rule, nearest) = (rule.map(read).transpose()?, nearest.map(read).transpose()?);
            Ok(AccessExplanation { allowed, rule, nearest, notes })
        };
        self.ask(request, method!(explain_access), explanation).await
    }

    /// Sets what all servers do with the rules.
    ///
    /// # Errors
    /// When `enforce` would lock out every operator.
    pub async fn set_mode(&self, mode: AccessMode) -> Result<AccessChanged, CallError> {
        self.change(wire::SetAccessModeRequest { mode: mode.to_wire() }, method!(set_access_mode)).await
    }
}

impl RuleList {
    /// Returns whether the list is complete. A page of another version does not fit, and empties the list.
    fn add_page(&mut self, page: wire::ListPolicyResponse) -> Result<bool, Malformed> {
        if !self.rules.is_empty() && page.version != self.version {
            self.rules.clear();
            return Ok(false);
        }
        self.version = page.version;
        self.rules.extend(read_all::<Rule>(page.policies)?);
        Ok(!page.has_more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_begins_again_when_the_rules_change_between_its_pages() {
        let mut list = RuleList::default();
        let mut add = |user: &str, version, has_more| {
            let policies = vec![format!("allow {user} read cluster").parse::<Rule>().unwrap().to_wire()];
            let is_complete = list.add_page(wire::ListPolicyResponse { policies, has_more, version }).ok().unwrap();
            (is_complete, list.rules.iter().map(|rule| rule.target.to_string()).collect::<String>())
        };
        assert_eq!(add("a", 1, true), (false, "a".to_owned()));
        assert_eq!(add("c", 2, false), (false, String::new()));
        assert_eq!(add("b", 2, true), (false, "b".to_owned()));
        assert_eq!(add("c", 2, false), (true, "bc".to_owned()));
    }
}
