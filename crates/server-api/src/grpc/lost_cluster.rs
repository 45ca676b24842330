//! How a server that has lost its cluster sends clients away, and how they insist.
//!
//! The Rust client says what it wants in the header [`CLUSTER`]. Other clients, and those of release 0.1.3, ask another
//! server after `UNAVAILABLE`. So this server refuses to name leaders and to begin subscriptions. A client that knows
//! no better server comes back again and again, and that counts as insisting.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use liftbridge_proto::{CLUSTER, CLUSTER_OPTIONAL, CLUSTER_REQUIRED};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::status;

/// A client insists when it has asked so often, and for so long. The Go client makes ten tries within 450 ms.
const INSISTING_COUNT: u32 = 4;
const INSISTING_TIME: Duration = Duration::from_millis(400);
/// After this pause the count begins anew. A client may need seconds to try the servers that are down.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The same before a request for all streams. The Go client sends those to a random server, so it comes back now and
/// then although it knows better ones.
const ALL_STREAMS_PAUSE_MAX: Duration = Duration::from_millis(500);

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    AllStreams,
    NamedStreams,
    Subscription,
}

/// What the server does with a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    Answer,
    /// It answers, but does not name itself as a leader.
    Withhold,
    Refuse,
}

/// The questions of one connection. A request carries this only while the server has lost its cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Insistence(Arc<Mutex<Option<Series>>>);

/// Questions without a long pause between them.
#[derive(Clone, Copy, Debug)]
struct Series {
    began_at: Instant,
    last_at: Instant,
    count: u32,
}

impl Insistence {
    /// `None` if the server has its cluster, or the client insists with the header.
    pub(super) fn of<T>(request: &Request<T>) -> Option<Self> {
        let insists = || request.metadata().get(CLUSTER).is_some_and(|value| value == CLUSTER_OPTIONAL);
        request.extensions().get::<Self>().filter(|_| !insists()).cloned()
    }

    pub(super) fn on_question(&self, question: Question, now: Instant) -> Treatment {
        let pause_max = if question == Question::AllStreams { ALL_STREAMS_PAUSE_MAX } else { PAUSE_MAX };
        let mut known = self.0.lock();
        let is_first = known.is_none();
        known.take_if(|series| now - series.last_at > pause_max);
        let series = known.get_or_insert(Series { began_at: now, last_at: now, count: 0 });
        series.last_at = now;
        series.count = series.count.saturating_add(1);
        if series.count >= INSISTING_COUNT && now - series.began_at >= INSISTING_TIME {
            Treatment::Answer
        } else if is_first && question != Question::Subscription {
            // The Go client cannot connect at all if one of its servers refuses the first request.
            Treatment::Withhold
        } else {
            Treatment::Refuse
        }
    }
}

/// Whether the client wants no answer from a server that has lost its cluster.
pub(super) fn requires_cluster(headers: &HeaderMap) -> bool {
    headers.get(CLUSTER).is_some_and(|value| value == CLUSTER_REQUIRED)
}

pub(super) fn refusal() -> Status {
    let text = "this server has lost its cluster: ask another server, or keep asking this one";
    status::because("cluster-lost", Status::unavailable(text))
}

#[cfg(test)]
mod tests {
    use super::Question::{AllStreams, NamedStreams, Subscription};
    use super::Treatment::{Answer, Refuse, Withhold};
    use super::*;

    /// The treatments of questions at these milliseconds.
    fn treatments(question: Question, times: &[u64]) -> Vec<Treatment> {
        let insistence = Insistence::default();
        let start = Instant::now();
        times.iter().map(|time| insistence.on_question(question, start + Duration::from_millis(*time))).collect()
    }

    #[test]
    fn a_client_that_keeps_asking_gets_the_whole_answer() {
        assert_eq!(treatments(AllStreams, &[0, 50, 350, 400, 450]), [Withhold, Refuse, Refuse, Answer, Answer]);
        assert_eq!(treatments(NamedStreams, &[0, 2000, 4000, 6000]), [Withhold, Refuse, Refuse, Answer]);
        assert_eq!(treatments(Subscription, &[0, 200, 400, 600, 9000]), [Refuse, Refuse, Refuse, Answer, Refuse]);
    }

    #[test]
    fn many_questions_at_once_or_one_now_and_then_are_no_insisting() {
        assert!(!treatments(Subscription, &[0; 100]).contains(&Answer));
        assert!(!treatments(AllStreams, &[0, 1000, 2000, 3000, 4000]).contains(&Answer));
    }
}
