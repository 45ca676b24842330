//! The controller's publishing of activity events.

use std::sync::Arc;

use liftbridge_metadata_raft::{ActivityEvent, Command};

use super::{Step, World};
use crate::simulation::cluster::process::Process;
use crate::simulation::cluster::server::Server;

impl World {
    /// A server that takes itself for the controller publishes some of the waiting events. It may end before it
    /// reports them as published.
    pub(super) fn publish_activity(&mut self) -> Step {
        let controls = |server: &Server| server.is_moving() && server.process.as_ref().is_some_and(Process::controls);
        let Some(number) = self.one_of(controls) else { return Ok("no controller runs".to_owned()) };
        let state = self.servers[&number].process.as_ref().and_then(Process::state);
        let Some(state) = state else { return Ok(String::new()) };
        let Some(backlog) = state.activity() else { return self.ask(Command::RecordActivity(true), None) };
        let count = self.dice.index(backlog.iter().len() + 1);
        let published: Vec<Arc<ActivityEvent>> = backlog.iter().take(count).cloned().collect();
        for event in &published {
            self.rules.activity.on_published(event)?;
        }
        match published.last().filter(|_| self.dice.percent(80)) {
            Some(last) => self.ask(Command::PassActivity(last.index), None),
            None => Ok(format!("{count} by server {number}, which does not report it")),
        }
    }
}
