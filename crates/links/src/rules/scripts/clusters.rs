//! The commands for clusters that hand streams over. Each is one commit of the metadata or one request, so a script can
//! put a crash or a delay between any two.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{DemoteRequest, StoredStream, StoredSwitch};
use liftbridge_types::Timestamp;

use crate::rules::roles::{self, LinkToCaller};
use crate::rules::switches::{Decision, Member, Step, next_step};

const SWITCH_TIMEOUT: Duration = Duration::from_mins(2);

#[derive(Default)]
struct Stream {
    stored: StoredStream,
    /// The generation for which its partitions are ready.
    ready_in: u64,
}

#[derive(Default)]
pub(super) struct Clusters {
    /// By `CLUSTER/STREAM`.
    streams: BTreeMap<String, Stream>,
    /// The network keeps each request, with the stream that it is for.
    requests: Vec<(String, DemoteRequest)>,
    now: Timestamp,
}

impl Clusters {
    pub(super) fn run(&mut self, words: &[&str]) -> Vec<String> {
        let now = self.now;
        match *words {
            [cluster, "mirrors", source, ref names @ ..] => {
                for name in names {
                    self.stream(&format!("{source}/{name}"));
                    roles::become_mirror(&mut self.stream(&format!("{cluster}/{name}")).stored, source, name, 0);
                }
            }
            [place, "begins", "a", "switch", "of", count] => {
                let stored = &mut self.stream(place).stored;
                roles::begin(stored, Handover::SwitchesUntil(now.plus(SWITCH_TIMEOUT).as_nanos()));
                let stream_count = count.parse().unwrap();
                stored.switch = Some(StoredSwitch { began_at: now.as_nanos(), stream_count, is_forced: false });
            }
            [place, "moves", "queue", queue] => self.stream(place).stored.moved_queues.push(queue.to_owned()),
            [place, "takes", "over"] => {
                let stored = &mut self.stream(place).stored;
                roles::begin(stored, Handover::TakesOver(0));
                roles::promote(stored);
            }
            [place, "catches", "up"] => {
                let stream = self.stream(place);
                stream.ready_in = stream.stored.generation;
            }
            [place, "steps"] => return vec![self.step(place)],
            [place, "sends"] => return vec![self.send(place)],
            [place, "asks"] => {
                self.send(place);
                return vec![self.deliver(self.requests.len())];
            }
            ["request", number, "arrives"] => return vec![self.deliver(number.parse().unwrap())],
            ["wait", time] => self.now = now.plus(humantime::parse_duration(time).unwrap()),
            ["status"] => return self.streams.iter().map(|(place, it)| describe(place, &it.stored)).collect(),
            _ => panic!("unknown command {words:?}"),
        }
        Vec::new()
    }

    fn stream(&mut self, place: &str) -> &mut Stream {
        self.streams.entry(place.to_owned()).or_default()
    }

    /// Finds the next step of the stream's switch. If that is an outcome, it records it in this stream alone.
    fn step(&mut self, place: &str) -> String {
        let switch = self.stream(place).stored.switch;
        let members = self.streams.values().filter(|it| it.stored.switch == switch);
        let members = members.map(|it| Member { stored: &it.stored, is_ready: it.ready_in == it.stored.generation });
        let decision = match next_step(&Vec::from_iter(members), self.now) {
            Step::Wait => return "waits for the other streams to begin".to_owned(),
            Step::Demote => return "demotes the sources, and waits for their last messages".to_owned(),
            Step::Finish => Decision::Promote,
            Step::GiveUp(reason) => Decision::GiveUp(reason.to_owned()),
            Step::Follow(decision) => decision,
        };
        decision.apply(&mut self.stream(place).stored);
        match decision {
            Decision::Promote => "promoted".to_owned(),
            Decision::GiveUp(reason) => format!("gives up: {reason}"),
        }
    }

    fn send(&mut self, place: &str) -> String {
        let (cluster, name) = place.split_once('/').unwrap();
        let own = &self.streams[place].stored;
        let other = if own.handover.is_some() { &own.mirrored } else { &own.rival }.as_ref().unwrap();
        let request = roles::request(own, name, other, cluster.to_owned());
        self.requests.push((format!("{}/{}", other.cluster_id, other.stream), request));
        format!("request {}", self.requests.len())
    }

    fn deliver(&mut self, number: usize) -> String {
        let (place, request) = self.requests[number - 1].clone();
        let stored = &mut self.stream(&place).stored;
        match roles::demote(stored, &request, LinkToCaller::Present) {
            Ok(()) => describe(&place, stored),
            Err(refusal) => format!("{place} refuses: {refusal}"),
        }
    }
}

fn describe(place: &str, stored: &StoredStream) -> String {
    let role = stored.mirrored.as_ref().map_or("is writable".to_owned(), |it| format!("mirrors {}", it.cluster_id));
    let stopped = Vec::from_iter(stored.stopped_queues.iter().map(|queue| format!(", queue {queue} is stopped")));
    format!("{place} {role}{}", stopped.concat())
}
