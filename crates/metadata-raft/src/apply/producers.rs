//! Gives a producer's name to a process.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{ProducerEpoch, Timestamp};

use crate::cluster_state::ClusterState;
use crate::command::{OpenProducer, PRODUCER_NAMES_MAX};
use crate::rejection::Rejection;
use crate::state::NamedProducer;

/// A name that was not opened for this long makes room for a new one.
const NAME_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

impl ClusterState {
    pub(crate) fn open_producer(&mut self, opened: OpenProducer) -> Result<(), Rejection> {
        let first = ProducerEpoch::default();
        let (id, epoch, former_id) = match self.producers.get(&opened.name) {
            // A server may propose one command twice. The second one must not fence the process of the first.
            Some(known) if known.opened.fresh_id == opened.fresh_id => return Ok(()),
            // A name from the time before the cluster had users belongs to the first user who opens it.
            Some(known) if !known.opened.owner.is_empty() && known.opened.owner != opened.owner => {
                return Err(Rejection::ProducerOfAnother { owner: known.opened.owner.clone() });
            }
            Some(known) => match known.epoch.next() {
                Some(epoch) => (known.id, epoch, known.former_id),
                None => (opened.fresh_id, first, Some(known.id)),
            },
            None => {
                self.make_room_for_name(opened.at)?;
                (opened.fresh_id, first, None)
            }
        };
        Arc::make_mut(&mut self.producers).insert(NamedProducer { opened, id, epoch, former_id });
        Ok(())
    }

    fn make_room_for_name(&mut self, now: Timestamp) -> Result<(), Rejection> {
        if self.producers.iter().len() < PRODUCER_NAMES_MAX as usize {
            return Ok(());
        }
        let oldest = self.producers.iter().map(|producer| &producer.opened).min_by_key(|opened| opened.at);
        let unused = oldest.filter(|opened| opened.at.plus(NAME_KEPT) <= now);
        let name = unused.ok_or(Rejection::TooManyProducerNames { limit: PRODUCER_NAMES_MAX })?.name.clone();
        Arc::make_mut(&mut self.producers).remove(&name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{ProducerId, ProducerName};

    use super::*;

    const DAY: i64 = 24 * 3600 * 1_000_000_000;

    fn id(number: u64) -> ProducerId {
        ProducerId::wrapping(number)
    }

    /// Returns the id and the epoch that the name has afterwards.
    fn open(state: &mut ClusterState, name: &str, owner: &str, fresh: u64, at: i64) -> Result<(u64, u16), Rejection> {
        let (name, at) = (ProducerName::new(name).unwrap(), Timestamp::from_nanos(at));
        state.open_producer(OpenProducer { name: name.clone(), owner: owner.into(), fresh_id: id(fresh), at })?;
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
        for number in 0..PRODUCER_NAMES_MAX {
            open(state, &number.to_string(), "", number.into(), (number + 1).into()).unwrap();
        }
        let full = Err(Rejection::TooManyProducerNames { limit: PRODUCER_NAMES_MAX });
        assert_eq!(open(state, "new", "", 20_000, 7 * DAY), full);
        assert_eq!(open(state, "new", "", 20_000, 7 * DAY + 1), Ok((20_000, 0)));
        assert_eq!(state.producers.epochs().len(), PRODUCER_NAMES_MAX as usize);
        assert!(!state.producers.epochs().contains_key(&id(0)));
    }
}
