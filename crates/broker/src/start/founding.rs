//! Decides whether a server with an empty data directory founds a cluster.
//!
//! The server itself cannot tell a first start from a start after it lost its disk. Only the other servers can:
//!
//! - If founders are configured, this server founds the cluster only after a majority of them, itself included, know
//!   of none. The others show that by asking to be let in. A server never forgets that it was let in. So if a
//!   majority knows of no cluster, an earlier one has lost its majority for good.
//! - If none are configured, it is not known how many servers there are. Then silence counts as an answer after a
//!   while.

use std::collections::BTreeSet;
use std::fmt;

use liftbridge_metadata_raft::Presence;
use liftbridge_types::BrokerId;

use crate::cluster_config::ClusterConfig;

/// The certainty at which a founder concludes that there is no cluster. It takes ten rounds in which some server did
/// not answer, or two in which all answered that they are starting. One round is enough if there is no server to ask.
/// After a power cut, the other servers may start later than a founder that has lost its disk.
pub(crate) const CERTAIN: usize = 10;
/// What a round adds if all servers that were asked are starting. Members also say so until they have read their
/// metadata.
pub(crate) const ALL_STARTING: usize = 5;
/// What a round adds if some server did not answer.
pub(crate) const SILENCE: usize = 1;

/// The conclusion from a round in which no member of a cluster answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// There is no cluster, so this server founds it.
    Found,
    /// It is not known yet whether there is a cluster, or this server founds none.
    AskAgain,
    /// Some of these servers must first show that they know of no cluster.
    Await(Awaited),
}

/// Servers of which some must still ask to be let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Awaited {
    /// How many of them must ask.
    count: usize,
    silent: Vec<BrokerId>,
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let silent: Vec<&str> = self.silent.iter().map(BrokerId::as_str).collect();
        write!(f, "{} of `{}`", self.count, silent.join("`, `"))
    }
}

/// What a server knows about whether there is a cluster.
#[derive(Debug)]
pub(crate) struct Founding {
    /// Whether this server founds the cluster if there is none.
    founds: bool,
    /// The other configured founders, if they can ask this server.
    others: BTreeSet<BrokerId>,
    /// The sum of what the rounds so far have added.
    certainty: usize,
}

impl Founding {
    /// What the server `id` knows before it has asked any other.
    pub(crate) fn new(config: &ClusterConfig, id: &BrokerId, presence: &Presence) -> Self {
        // Without `join`, servers look for members through discovery. They find none before the cluster is founded,
        // so they cannot ask this server.
        let named = config.founders.iter().filter(|_| !config.join.is_empty());
        Self {
            founds: config.founds && *presence == Presence::Nothing,
            others: named.filter(|other| *other != id).cloned().collect(),
            certainty: 0,
        }
    }

    /// A member of a cluster has answered, so this server founds none.
    pub(crate) fn rule_out(&mut self) {
        self.founds = false;
    }

    /// No server that was asked is a member of a cluster. This adds `says` to the certainty that there is none.
    /// `newcomers` have asked to be let into one.
    pub(crate) fn decide(&mut self, says: usize, newcomers: &BTreeSet<BrokerId>) -> Verdict {
        self.certainty = self.certainty.saturating_add(says);
        if !self.founds {
            return Verdict::AskAgain;
        }
        if self.others.is_empty() {
            return if self.certainty >= CERTAIN { Verdict::Found } else { Verdict::AskAgain };
        }
        let silent: Vec<BrokerId> = self.others.difference(newcomers).cloned().collect();
        // Together with this server, that is a majority.
        let needed = self.others.len().div_ceil(2);
        match needed.saturating_sub(self.others.len() - silent.len()) {
            0 => Verdict::Found,
            count => Verdict::Await(Awaited { count, silent }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(names: &str) -> BTreeSet<BrokerId> {
        names.split_whitespace().map(|name| BrokerId::new(name).unwrap()).collect()
    }

    /// What `a` does when no server answers, after `newcomers` have asked it to let them in. `expected` names the
    /// servers that it waits for.
    #[track_caller]
    fn check(founders: &str, newcomers: &str, expected: Option<&str>) {
        let config = ClusterConfig { founders: ids(founders), ..joining() };
        let mut founding = Founding::new(&config, &BrokerId::new("a").unwrap(), &Presence::Nothing);
        let awaited = match founding.decide(SILENCE, &ids(newcomers)) {
            Verdict::Await(awaited) => Some(awaited.to_string()),
            Verdict::Found => None,
            Verdict::AskAgain => panic!("`a` is to found the cluster"),
        };
        assert_eq!(awaited.as_deref(), expected, "{founders} / {newcomers}");
    }

    fn joining() -> ClusterConfig {
        ClusterConfig { founds: true, join: vec!["b:1".to_owned()], ..ClusterConfig::default() }
    }

    #[test]
    fn most_of_the_named_servers_have_to_know_of_no_cluster() {
        check("a b", "", Some("1 of `b`"));
        check("a b", "b", None);
        check("a b c", "", Some("1 of `b`, `c`"));
        check("a b c", "d", Some("1 of `b`, `c`"));
        check("a b c", "c", None);
        check("a b c d", "b", Some("1 of `c`, `d`"));
        check("a b c d e", "e", Some("1 of `b`, `c`, `d`"));
        check("a b c d e", "b c", None);
    }

    #[test]
    fn silence_is_an_answer_after_a_while_if_no_other_servers_are_named_or_they_cannot_ask() {
        let found_over_a_network = ClusterConfig { join: Vec::new(), founders: ids("a b c"), ..joining() };
        for config in [joining(), ClusterConfig { founders: ids("a"), ..joining() }, found_over_a_network] {
            let mut founding = Founding::new(&config, &BrokerId::new("a").unwrap(), &Presence::Nothing);
            let verdicts: Vec<Verdict> = (0..CERTAIN).map(|_| founding.decide(SILENCE, &ids(""))).collect();
            let (last, before) = verdicts.split_last().unwrap();
            assert!(*last == Verdict::Found && before.iter().all(|verdict| *verdict == Verdict::AskAgain));
        }
    }

    #[test]
    fn a_server_that_has_heard_of_a_cluster_founds_none() {
        let config = ClusterConfig { founders: ids("a b"), ..joining() };
        let mut founding = Founding::new(&config, &BrokerId::new("a").unwrap(), &Presence::Nothing);
        founding.rule_out();
        assert_eq!(founding.decide(CERTAIN, &ids("b")), Verdict::AskAgain);
    }
}
