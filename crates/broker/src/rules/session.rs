//! The session of this server with the controller. It decides how long the server may believe that it still leads its
//! partitions.
//!
//! An answered heartbeat is valid for this server's session timeout, which the controller knows from its
//! registration. The timeout counts from when the heartbeat was *sent*: the controller fences no broker earlier. The
//! controller's own server has a shorter lease, whatever an earlier controller answered, because an elected successor
//! waits less for it. When the lease ends without another answer, the partitions led here accept nothing until there
//! is one.

use std::time::Duration;

use liftbridge_metadata_raft::{CONTROLLER_LEASE, HeartbeatAnswer, Part};

/// The message for a server that was removed.
pub(crate) const REMOVED: &str =
    "this server was removed from its cluster; to let it in again, start it with an empty data directory";
/// The longest pause between two heartbeats.
const INTERVAL_MAX: Duration = Duration::from_millis(300);
/// The least number of heartbeats in a session timeout.
const PER_TIMEOUT: u32 = 5;
/// Why partitions led here accept no more publishes.
const UNANSWERED: &str = "the controller does not answer";
const FENCED: &str = "this broker is fenced";
/// The data of this server is intact, so this text must not tell the operator to empty the data directory.
const SUPERSEDED: &str = "a later start of a server with this id is the valid one: start this one again, or under another \
    `clustering.server.id` if both are to run";

/// The session with the controller. All times are those of one clock that never goes back.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    timeout: Duration,
    lease_end: Duration,
    /// When this server counts as cut off from the controller.
    cut_off_at: Duration,
    /// When this server last had to ask others whether it was removed.
    asked_at: Option<Duration>,
    heartbeat: Option<Heartbeat>,
}

/// The last heartbeat.
#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    sent: Duration,
    /// How long an answer is valid.
    lease: Duration,
    is_open: bool,
}

/// What the end of a heartbeat means for this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionChange {
    /// Partitions led here accept publishes until the end of the lease.
    Renewed,
    /// Partitions led here accept no publishes. The text says why.
    Lapsed(&'static str),
    /// This server must stop. The text says why, and what the operator can do.
    Expelled(&'static str),
    /// Everything stays as it is.
    Unchanged,
}

impl Session {
    /// A session that begins `now`, as if the controller had just answered.
    pub(crate) fn begin(now: Duration, timeout: Duration) -> Self {
        let end = now + timeout;
        Self { timeout, lease_end: end, cut_off_at: end, asked_at: None, heartbeat: None }
    }

    /// Notes that a heartbeat is sent `now`. `part` is this server's role in the metadata's raft group. Returns until
    /// when to wait for the answer. Then call [`Self::end_heartbeat`].
    pub(crate) fn begin_heartbeat(&mut self, now: Duration, part: Part) -> Duration {
        let lease = if part == Part::Controller { CONTROLLER_LEASE.min(self.timeout) } else { self.timeout };
        if part == Part::Controller {
            self.lease_end = self.lease_end.min(now + CONTROLLER_LEASE);
        }
        let next = now + self.interval();
        // An answer after the end of the lease comes too late to extend it.
        let answer_by = if self.is_over(now) { next } else { next.min(self.lease_end) };
        self.heartbeat = Some(Heartbeat { sent: now, lease, is_open: true });
        answer_by
    }

    /// Ends the heartbeat that was begun last. `answer` is `None` if there was none in time.
    pub(crate) fn end_heartbeat(&mut self, answer: Option<HeartbeatAnswer>, now: Duration) -> SessionChange {
        let Some(heartbeat) = self.heartbeat.as_mut().filter(|heartbeat| heartbeat.is_open) else {
            return SessionChange::Unchanged;
        };
        heartbeat.is_open = false;
        let Heartbeat { sent, lease, .. } = *heartbeat;
        if matches!(answer, Some(HeartbeatAnswer::Alive | HeartbeatAnswer::Fenced)) {
            self.cut_off_at = sent + self.timeout;
        }
        match answer {
            Some(HeartbeatAnswer::Superseded) => return SessionChange::Expelled(SUPERSEDED),
            Some(HeartbeatAnswer::Removed) => return SessionChange::Expelled(REMOVED),
            // A fenced broker leads nothing, even if it has not carried out that change yet.
            Some(HeartbeatAnswer::Fenced) => return SessionChange::Lapsed(FENCED),
            Some(HeartbeatAnswer::Alive) => self.lease_end = sent + lease,
            Some(HeartbeatAnswer::NotController) | None => {}
        }
        if let Some(why) = self.lapse(now) {
            return SessionChange::Lapsed(why);
        }
        if answer == Some(HeartbeatAnswer::Alive) { SessionChange::Renewed } else { SessionChange::Unchanged }
    }

    /// Until when the partitions led here may accept publishes, unless the session has lapsed before.
    pub(crate) fn lease_end(&self) -> Duration {
        self.lease_end
    }

    /// Why partitions led here accept no publishes, if the lease is over.
    pub(crate) fn lapse(&self, now: Duration) -> Option<&'static str> {
        self.is_over(now).then_some(UNANSWERED)
    }

    /// When to send the next heartbeat. `None` = at once. A new controller gets one at once, too.
    pub(crate) fn next_heartbeat(&self) -> Option<Duration> {
        let Heartbeat { sent, .. } = self.heartbeat?;
        let was_over = self.is_over(sent);
        Some(if was_over { sent + self.interval() / 2 } else { (sent + self.interval()).min(self.lease_end) })
    }

    /// Whether the controller has not answered for a whole session timeout.
    pub(crate) fn is_cut_off(&self, now: Duration) -> bool {
        now >= self.cut_off_at
    }

    /// Whether to ask the other servers now if this one was removed. They may look for it at an old address, and learn
    /// the present one from the question. After a yes, the answer is no for a session timeout.
    pub(crate) fn asks_whether_removed(&mut self, now: Duration) -> bool {
        let asks = self.is_over(now) && self.asked_at.is_none_or(|asked_at| now >= asked_at + self.timeout);
        if asks {
            self.asked_at = Some(now);
        }
        asks
    }

    fn is_over(&self, now: Duration) -> bool {
        now >= self.lease_end
    }

    fn interval(&self) -> Duration {
        (self.timeout / PER_TIMEOUT).min(INTERVAL_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn heartbeat(
        session: &mut Session,
        sent: u64,
        part: Part,
        answer: Option<(HeartbeatAnswer, u64)>,
    ) -> SessionChange {
        let answer_by = session.begin_heartbeat(ms(sent), part);
        let now = answer.map_or(answer_by, |(_, now)| ms(now));
        session.end_heartbeat(answer.map(|(answer, _)| answer), now)
    }

    #[test]
    fn an_answer_is_valid_from_when_its_heartbeat_was_sent() {
        let mut session = Session::begin(ms(0), TIMEOUT);
        let answer = Some((HeartbeatAnswer::Alive, 250));
        assert_eq!(heartbeat(&mut session, 100, Part::Member, answer), SessionChange::Renewed);
        assert_eq!((session.lease_end(), session.next_heartbeat()), (ms(2100), Some(ms(400))));
        assert_eq!(heartbeat(&mut session, 400, Part::Member, None), SessionChange::Unchanged);
        assert_eq!((session.lapse(ms(2099)), session.lapse(ms(2100))), (None, Some(UNANSWERED)));
    }

    #[test]
    fn the_controller_has_a_short_lease_whatever_another_one_answered() {
        let mut session = Session::begin(ms(0), TIMEOUT);
        session.begin_heartbeat(ms(100), Part::Controller);
        assert_eq!(session.lease_end(), ms(100) + CONTROLLER_LEASE);
        assert_eq!(session.end_heartbeat(Some(HeartbeatAnswer::Alive), ms(101)), SessionChange::Renewed);
        assert_eq!(session.lease_end(), ms(100) + CONTROLLER_LEASE);
    }

    #[test]
    fn a_session_lapses_and_continues_with_the_next_answer() {
        let mut session = Session::begin(ms(0), TIMEOUT);
        assert_eq!(heartbeat(&mut session, 1900, Part::Member, None), SessionChange::Lapsed(UNANSWERED));
        assert!(session.is_cut_off(ms(2000)) && !session.is_cut_off(ms(1999)));
        let answer = Some((HeartbeatAnswer::Alive, 2100));
        assert_eq!(heartbeat(&mut session, 2050, Part::Member, answer), SessionChange::Renewed);
        assert!(!session.is_cut_off(ms(2100)));
        let fenced = Some((HeartbeatAnswer::Fenced, 2400));
        assert_eq!(heartbeat(&mut session, 2350, Part::Member, fenced), SessionChange::Lapsed(FENCED));
        assert!(!session.is_cut_off(ms(4349)));
    }

    #[test]
    fn an_answer_that_took_longer_than_its_lease_renews_nothing() {
        let mut session = Session::begin(ms(0), TIMEOUT);
        let late = Some((HeartbeatAnswer::Alive, 2100));
        assert_eq!(heartbeat(&mut session, 100, Part::Member, late), SessionChange::Lapsed(UNANSWERED));
        assert_eq!(session.end_heartbeat(Some(HeartbeatAnswer::Alive), ms(2101)), SessionChange::Unchanged);
    }

    #[test]
    fn a_superseded_or_removed_server_must_stop() {
        for answer in [HeartbeatAnswer::Superseded, HeartbeatAnswer::Removed] {
            let mut session = Session::begin(ms(0), TIMEOUT);
            let change = heartbeat(&mut session, 1, Part::Member, Some((answer, 2)));
            assert!(matches!(change, SessionChange::Expelled(_)), "{answer:?}");
        }
    }

    #[test]
    fn without_a_lease_the_other_servers_are_asked_once_in_a_timeout() {
        let mut session = Session::begin(ms(0), TIMEOUT);
        let asked: Vec<u64> = (0..7000).step_by(500).filter(|at| session.asks_whether_removed(ms(*at))).collect();
        assert_eq!(asked, [2000, 4000, 6000]);
    }
}
