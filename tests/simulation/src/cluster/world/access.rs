//! An operator changes rules, roles and the access mode.

use liftbridge_auth::{AccessChange, AccessMode, Member};
use liftbridge_metadata_raft::Command;

use super::{Step, World};
use crate::cluster::checkers::USERS;

impl World {
    /// Notes what each server decides now, and asks for one more change.
    pub(super) fn change_access(&mut self) -> Step {
        for server in self.servers.values() {
            let Some(process) = &server.process else { continue };
            if let Some(state) = process.state() {
                self.rules.decisions.on_seen(server.number, state.access())?;
            }
            if let Some(gate) = process.gate() {
                self.rules.decisions.on_seen(server.number, &gate.state())?;
            }
        }
        let mut one_of = |words: &[&'static str]| words[self.dice.index(words.len())];
        let (effect, target) = (one_of(&["allow", "allow", "deny"]), one_of(&["ada", "role:r", "everybody"]));
        let rule = format!("{effect} {target} {} stream:{}", one_of(&["read", "write"]), one_of(&["a*", "b"]));
        let (rules, member) = (vec![rule.parse().expect("it is a rule")], Member::User(one_of(&USERS).into()));
        let change = match self.dice.below(8) {
            0 => AccessChange::SetMode(if self.dice.percent(50) { AccessMode::Enforce } else { AccessMode::Observe }),
            1 => AccessChange::PutRole { name: "r".into(), added: vec![member], removed: Vec::new() },
            2 => AccessChange::RemoveRole("r".into()),
            3 | 4 => AccessChange::RevokeRules { rules, if_version: None },
            _ => AccessChange::AddRules { rules, if_version: None },
        };
        self.ask(Command::ChangeAccess(Box::new(change)), None)
    }
}
