//! Gives a producer's name to a process, and takes names from their owners.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Share;
use liftbridge_types::ProducerEpoch;

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{OWNERS_LEVEL, OpenProducer, ReleaseProducerNames};
use crate::rejection::Rejection;
use crate::state::NamedProducer;

/// The most names below feature level 10, where owners have no shares.
const UNSHARED_PRODUCER_NAMES_MAX: u32 = 10_000;
/// A name that was not opened for this long makes room for a new one.
const NAME_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

impl ClusterState {
    pub(crate) fn open_producer(&mut self, mut opened: OpenProducer) -> Result<(), Rejection> {
        let first = ProducerEpoch::default();
        let (id, epoch, former_id) = match self.producers.get(&opened.name) {
            // A server may propose one command twice. The second one must not fence the process of the first.
            Some(known) if known.opened.fresh_id == opened.fresh_id => return Ok(()),
            // A name from the time before the cluster had users belongs to the first user who opens it.
            Some(known) if !known.opened.owner.is_empty() && known.opened.owner != opened.owner => {
                return Err(Rejection::ProducerOfAnother { owner: known.opened.owner.clone() });
            }
            Some(known) => {
                self.check_change_of_holder(known, &opened)?;
                // Otherwise one address could pass names to another, and take its share again and again.
                opened.address = known.opened.address.clone().or(opened.address).filter(|_| opened.owner.is_empty());
                match known.epoch.next() {
                    Some(epoch) => (known.id, epoch, known.former_id),
                    None => (opened.fresh_id, first, Some(known.id)),
                }
            }
            None => {
                self.make_room_for_name(&opened)?;
                (opened.fresh_id, first, None)
            }
        };
        Arc::make_mut(&mut self.producers).insert(NamedProducer { opened, id, epoch, former_id });
        Ok(())
    }

    /// A missing name is no rejection, because a server may propose one command twice.
    pub(crate) fn release_producer_names(&mut self, release: &ReleaseProducerNames) -> Vec<ClusterEvent> {
        for mut producer in Vec::from_iter(self.producers.chosen(&release.names).into_iter().cloned()) {
            let producers = Arc::make_mut(&mut self.producers);
            producers.remove(&producer.opened.name);
            if let Some(user) = &release.new_user {
                (producer.opened.owner, producer.opened.address) = (user.clone(), None);
                producers.insert(producer);
            }
        }
        Vec::new()
    }

    /// A user who takes over a name without a user needs room for it in its share.
    fn check_change_of_holder(&self, known: &NamedProducer, opened: &OpenProducer) -> Result<(), Rejection> {
        if self.feature_level < OWNERS_LEVEL || known.opened.owner == opened.owner {
            return Ok(());
        }
        let holder = opened.holder();
        let share = self.producers.share(holder.as_ref());
        match (Share { used: share.used.saturating_sub(1), ..share }).allows(1) {
            true => Ok(()),
            false => Err(Rejection::ProducerNamesShare { held: self.producers.count_of(holder.as_ref()) }),
        }
    }

    fn make_room_for_name(&mut self, new: &OpenProducer) -> Result<(), Rejection> {
        let (producers, holder, has_shares) = (&self.producers, new.holder(), self.feature_level >= OWNERS_LEVEL);
        let (held, limit) = (producers.count_of(holder.as_ref()), UNSHARED_PRODUCER_NAMES_MAX);
        let (has_room, rejection) = match has_shares {
            true => (producers.share(holder.as_ref()).allows(1), Rejection::ProducerNamesShare { held }),
            false => (producers.iter().len() < limit as usize, Rejection::TooManyProducerNames { limit }),
        };
        if has_room {
            return Ok(());
        }
        // A process may run for longer than a week. So an owner replaces no name of one that has fewer names.
        let gives_way = |old: &&OpenProducer| {
            old.at.plus(NAME_KEPT) <= new.at && (!has_shares || producers.count_of(old.holder().as_ref()) >= held)
        };
        let unused = producers.iter().map(|producer| &producer.opened).filter(gives_way);
        let name = unused.min_by_key(|old| old.at).ok_or(rejection)?.name.clone();
        Arc::make_mut(&mut self.producers).remove(&name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Owner;
    use liftbridge_types::{ProducerId, ProducerName, Timestamp};

    use super::*;
    use crate::command::ChosenNames;

    const DAY: i64 = 24 * 3600 * 1_000_000_000;

    fn id(number: u64) -> ProducerId {
        ProducerId::wrapping(number)
    }

    /// Returns the id and the epoch that the name has afterwards. `owner` is a user, or an address with its prefix.
    fn open(state: &mut ClusterState, name: &str, owner: &str, fresh: u64, at: i64) -> Result<(u64, u16), Rejection> {
        let (name, at) = (ProducerName::new(name).unwrap(), Timestamp::from_nanos(at));
        let address = Owner::parse(owner);
        let owner = if address.is_some() { String::new() } else { owner.into() };
        state.open_producer(OpenProducer { name: name.clone(), owner, address, fresh_id: id(fresh), at })?;
        Ok(state.producers.get(&name).map(|producer| (producer.id.get(), producer.epoch.get())).unwrap())
    }

    #[test]
    fn a_name_keeps_its_id_and_each_process_gets_the_next_epoch() {
        let state = &mut ClusterState::founded("c".into());
        assert_eq!(open(state, "billing", "", 7, 0), Ok((7, 0)));
        assert_eq!(open(state, "billing", "", 8, 0), Ok((7, 1)));
        assert_eq!(open(state, "billing", "", 8, 0), Ok((7, 1)), "the same command again");
        assert_eq!(open(state, "other", "", 9, 0), Ok((9, 0)));
        assert_eq!(state.producers.epochs()[&id(7)].map(ProducerEpoch::get), Some(1));
    }

    #[test]
    fn a_name_belongs_to_the_first_user_who_opens_it() {
        let state = &mut ClusterState::founded("c".into());
        assert_eq!(open(state, "billing", "", 1, 0), Ok((1, 0)));
        assert_eq!(open(state, "billing", "ada", 2, 0), Ok((1, 1)));
        for other in ["bob", ""] {
            assert_eq!(open(state, "billing", other, 3, 0), Err(Rejection::ProducerOfAnother { owner: "ada".into() }));
        }
    }

    #[test]
    fn after_the_last_epoch_comes_a_new_id_and_the_old_one_stays_fenced() {
        let state = &mut ClusterState::founded("c".into());
        for fresh in 1..=32_767 {
            assert_eq!(open(state, "billing", "", fresh, 0).map(|(id, _)| id), Ok(1));
        }
        assert_eq!(open(state, "billing", "", 40_000, 0), Ok((40_000, 0)));
        assert_eq!(open(state, "billing", "", 40_001, 0), Ok((40_000, 1)));
        assert_eq!(state.producers.epochs()[&id(1)], None);
    }

    #[test]
    fn only_a_name_that_was_not_opened_for_a_week_makes_room() {
        let state = &mut ClusterState::founded("c".into());
        for number in 0..UNSHARED_PRODUCER_NAMES_MAX {
            open(state, &number.to_string(), "", number.into(), (number + 1).into()).unwrap();
        }
        let full = Err(Rejection::TooManyProducerNames { limit: UNSHARED_PRODUCER_NAMES_MAX });
        assert_eq!(open(state, "new", "", 20_000, 7 * DAY), full);
        assert_eq!(open(state, "new", "", 20_000, 7 * DAY + 1), Ok((20_000, 0)));
        assert_eq!(state.producers.epochs().len(), UNSHARED_PRODUCER_NAMES_MAX as usize);
        assert!(!state.producers.epochs().contains_key(&id(0)));
    }

    fn with_shares() -> ClusterState {
        ClusterState { feature_level: OWNERS_LEVEL, ..ClusterState::founded("c".into()) }
    }

    /// Opens new names at the time 1 until one is refused. Returns how many the owner has got.
    fn fill(state: &mut ClusterState, owner: &str, first_id: u64) -> usize {
        (first_id..).take_while(|fresh| open(state, &fresh.to_string(), owner, *fresh, 1).is_ok()).count()
    }

    #[test]
    fn an_owner_gets_as_many_names_as_stay_free_and_replaces_only_its_own() {
        let state = &mut with_shares();
        assert_eq!(fill(state, "ada", 100), 10_000);
        assert_eq!(open(state, "billing", "bob", 1, 0), Ok((1, 0)));
        assert_eq!(open(state, "open", "address:10.0.0.7", 2, 0), Ok((2, 0)));
        let beyond = Err(Rejection::ProducerNamesShare { held: 10_000 });
        assert_eq!(open(state, "new", "ada", 3, 7 * DAY), beyond, "only the names of the others are old enough");
        assert_eq!(open(state, "open", "ada", 3, 0), beyond);
        assert_eq!(open(state, "100", "ada", 3, 1), Ok((100, 1)), "a name that it has");
        assert_eq!(open(state, "new", "ada", 4, 8 * DAY), Ok((4, 0)));
        assert_eq!(open(state, "billing", "bob", 5, 8 * DAY), Ok((1, 1)));
        assert_eq!(state.producers.count_of(Some(&Owner::user("ada"))), 10_000);
    }

    #[test]
    fn a_client_without_a_name_keeps_its_name_at_another_address_and_after_a_login() {
        let (state, first) = (&mut with_shares(), Owner::parse("address:10.0.0.7"));
        assert_eq!(open(state, "billing", "address:10.0.0.7", 1, 0), Ok((1, 0)));
        assert_eq!(open(state, "billing", "address:10.0.0.8", 2, 0), Ok((1, 1)));
        assert_eq!(state.producers.largest_owner(), first.as_ref());
        assert_eq!(open(state, "billing", "ada", 3, 0), Ok((1, 2)));
        assert_eq!(state.producers.count_of(first.as_ref()), 0);
    }

    #[test]
    fn a_name_keeps_its_id_when_it_is_given_away_and_not_when_it_is_freed() {
        let state = &mut with_shares();
        let release = |state: &mut ClusterState, names, new_user: Option<&str>| {
            state.release_producer_names(&ReleaseProducerNames { names, new_user: new_user.map(Into::into) })
        };
        open(state, "billing", "ada", 1, 0).unwrap();
        open(state, "other", "ada", 2, 0).unwrap();
        release(state, ChosenNames::One(ProducerName::new("billing").unwrap()), Some("bob"));
        assert_eq!(open(state, "billing", "ada", 3, 0), Err(Rejection::ProducerOfAnother { owner: "bob".into() }));
        release(state, ChosenNames::AllOf(Owner::user("ada")), None);
        assert_eq!(open(state, "billing", "bob", 4, 0), Ok((1, 1)));
        assert_eq!(open(state, "other", "bob", 5, 0), Ok((5, 0)));
        assert_eq!(state.producers.with_id(id(2)), None);
    }
}
