//! What operators see and change.

use liftbridge_coordinator::Millis;
use liftbridge_partition::TransactionError;

use super::Coordinator;
use crate::name::{AbortCause, Name, Phase};
use crate::requests::{Change, ChangeName, LIST_NAMES_MAX, ListNames};

impl Coordinator {
    /// The name, if it is kept here.
    pub fn named(&self, name: &str) -> Option<&Name> {
        self.table.named(name)
    }

    /// The names whose transactions are under way.
    pub fn under_way(&self) -> impl Iterator<Item = &Name> {
        self.table.busy()
    }

    /// The time by which the transactions of [`Self::under_way`] have begun and time out, if the wall clock shows
    /// `wall_time`.
    pub fn own_time(&self, wall_time: Millis) -> Millis {
        wall_time.saturating_sub(self.effects.wall_clock.lead)
    }

    /// At most [`LIST_NAMES_MAX`] names.
    pub fn list(&self, ListNames { of_client, grants, name, id, after, older_than, .. }: &ListNames) -> Vec<Name> {
        let is_wanted = |name: &&Name| {
            (of_client.is_none() || name.check_access(of_client.as_ref(), grants).is_ok())
                && older_than
                    .is_none_or(|age| name.phase.is_under_way() && self.now.saturating_sub(name.began_at) >= age)
        };
        let brief = |name: &Name| Name { participants: Default::default(), ..name.clone() };
        let found = match (name, id) {
            (Some(name), _) => Vec::from_iter(self.table.named(name).filter(is_wanted).cloned()),
            (None, Some(id)) => Vec::from_iter(self.table.with_id(*id).filter(is_wanted).map(brief)),
            (None, None) => self.table.after(after).filter(is_wanted).take(LIST_NAMES_MAX).map(brief).collect(),
        };
        found.into_iter().map(|name| self.by_wall_clock(name)).collect()
    }

    /// Aborts the open transaction of a name, or deletes the name.
    ///
    /// # Errors
    /// When its phase does not allow that. A decision never changes.
    pub fn change(&mut self, request: &ChangeName) -> Result<(), TransactionError> {
        let ChangeName { name, of_client, grants, change } = request;
        let mut name = self.table.named(name).ok_or(TransactionError::UnknownName)?.clone();
        of_client.iter().try_for_each(|client| name.check_access(Some(client), grants))?;
        match (change, name.phase) {
            (Change::Abort, Phase::Open) => {
                name.force_abort(AbortCause::Operator);
                self.store(name);
            }
            (Change::Abort, _) => return Err(TransactionError::NothingOpen),
            (Change::Delete, Phase::Open) => return Err(TransactionError::StillOpen),
            (Change::Delete, Phase::Ending(_)) => return Err(TransactionError::Ending),
            (Change::Delete, _) => self.remove(self.table.slot_for(&name.name)),
        }
        Ok(())
    }
}
