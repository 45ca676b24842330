//! Rule: creating and deleting streams is linearizable. Each change takes effect at one moment between the request
//! and the answer, as in a simple set of names. An answered change is never undone.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_metadata_raft::{Applied, ClusterEvent, ClusterState, ProposalOutcome, ProposeError, Rejection};

use super::Verdict;

/// A requested change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Change {
    Create(String),
    Delete(String),
}

#[derive(Debug)]
struct Asked {
    change: Change,
    /// The latest index of any answer before the request.
    floor: u64,
}

/// The history of the set of names, and the open requests.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Changes {
    /// For each name, the indexes at which it was created (`true`) or deleted.
    history: BTreeMap<String, BTreeMap<u64, bool>>,
    asked: BTreeMap<u64, Asked>,
    answered: BTreeSet<u64>,
    floor: u64,
    /// The latest index that any server has applied.
    ceiling: u64,
}

impl Changes {
    /// Notes a request.
    pub(in crate::cluster) fn on_asked(&mut self, request: u64, change: Change) {
        self.asked.insert(request, Asked { change, floor: self.floor });
    }

    /// Notes a change that a server applied.
    pub(in crate::cluster) fn on_applied(&mut self, applied: &Applied) -> Verdict {
        let index = applied.index.get();
        self.ceiling = self.ceiling.max(index);
        for event in &applied.events {
            match event {
                ClusterEvent::StreamCreated(stream) => self.note(stream.name.as_str(), index, true)?,
                ClusterEvent::StreamDeleted(stream) => self.note(stream.name.as_str(), index, false)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn note(&mut self, name: &str, index: u64, there: bool) -> Verdict {
        let history = self.history.entry(name.to_owned()).or_default();
        history.insert(index, there);
        // Servers apply changes at different times, so compare only with the neighbours that are known already.
        let around = [history.range(..index).next_back(), history.range(index + 1..).next()];
        let same = around.into_iter().flatten().find(|(_, other)| **other == there);
        match same {
            None => Ok(()),
            Some((other, _)) if there => Err(format!("`{name}` is created at {index} and at {other}")),
            Some((other, _)) => Err(format!("`{name}` is deleted at {index} and at {other}")),
        }
    }

    /// Checks an answer.
    pub(in crate::cluster) fn on_answered(&mut self, request: u64, outcome: &ProposalOutcome) -> Verdict {
        let Some(Asked { change, floor }) = self.asked.remove(&request) else { return Ok(()) };
        let (name, there) = match &change {
            Change::Create(name) => (name, true),
            Change::Delete(name) => (name, false),
        };
        match outcome {
            Ok(index) => {
                let index = index.get();
                let happened = self.history.get(name).and_then(|history| history.get(&index)) == Some(&there);
                if !happened {
                    return Err(format!("{change:?} is answered with {index}, where it did not happen"));
                }
                if index <= floor {
                    return Err(format!(
                        "{change:?} happened at {index}, and was asked for after {floor} was answered"
                    ));
                }
                self.floor = self.floor.max(index);
                let is_first = self.answered.insert(index);
                if is_first { Ok(()) } else { Err(format!("two changes are answered with {index}")) }
            }
            Err(ProposeError::Rejected(Rejection::StreamExists)) => self.check_was(name, floor, true),
            Err(ProposeError::Rejected(Rejection::StreamNotFound)) => self.check_was(name, floor, false),
            // Other errors tell nothing about names.
            Err(_) => Ok(()),
        }
    }

    /// Checks that at some moment since `floor` the name existed, or did not.
    fn check_was(&self, name: &str, floor: u64, there: bool) -> Verdict {
        let none = BTreeMap::new();
        let history = self.history.get(name).unwrap_or(&none);
        let at_first = history.range(..=floor).next_back().is_some_and(|(_, there)| *there);
        let later = history.range(floor + 1..=self.ceiling.max(floor + 1)).any(|(_, then)| *then == there);
        if at_first == there || later {
            return Ok(());
        }
        Err(format!("a client was told that `{name}` is there: {there}; from {floor} on it was never so"))
    }

    /// Checks the streams at the end of the run.
    pub(in crate::cluster) fn check_end(&self, state: &ClusterState) -> Verdict {
        for (name, history) in &self.history {
            let expected = history.values().next_back().copied().unwrap_or_default();
            if state.streams().get(name).is_some() != expected {
                return Err(format!("`{name}` is there: {}; the last change says {expected}", !expected));
            }
        }
        Ok(())
    }
}
