//! Rule: all servers decide alike at the same version of the rules, whenever and however they have reached it.

use std::collections::BTreeMap;

use liftbridge_auth::{AccessState, Action, Identity, Policy, Resource, Source};

use super::Verdict;

/// The users and the streams that the simulated rules are about.
pub(in crate::cluster) const USERS: [&str; 2] = ["ada", "bob"];
const STREAMS: [&str; 3] = ["a", "ab", "b"];

/// The decisions at each version, from the first server that was seen with it.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Decisions(BTreeMap<u64, String>);

impl Decisions {
    pub(in crate::cluster) fn on_seen(&mut self, server: u64, state: &AccessState) -> Verdict {
        let policy = Policy::new(state);
        let mut decided = state.mode.name().to_owned();
        for user in USERS {
            let rights = policy.rights_of(&Identity::new(Source::Agreed, user));
            for (action, stream) in
                [Action::Publish, Action::Subscribe].into_iter().flat_map(|it| STREAMS.map(|name| (it, name)))
            {
                decided.extend(
                    rights.allows(action, Resource::stream(stream)).then(|| format!(", {user} {action} {stream}")),
                );
            }
        }
        let first = self.0.entry(state.version).or_insert_with(|| decided.clone());
        if *first == decided {
            return Ok(());
        }
        Err(format!(
            "at version {} of the rules, server {server} decides `{decided}` and another `{first}`",
            state.version
        ))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::AccessChange;

    use super::*;

    #[test]
    fn a_server_that_has_missed_a_rule_is_found() {
        let (mut decisions, mut state) = (Decisions::default(), AccessState::default());
        let rules = vec!["allow ada write stream:a*".parse().unwrap()];
        state.apply(7, AccessChange::AddRules { rules, if_version: None }).unwrap();
        assert_eq!([decisions.on_seen(1, &state), decisions.on_seen(2, &state)], [Ok(()), Ok(())]);
        decisions.on_seen(3, &AccessState { version: 7, ..AccessState::default() }).unwrap_err();
    }
}
