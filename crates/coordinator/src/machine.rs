//! What a kind of state has to provide.

use std::fmt::Debug;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_types::{Message, Offset};

use crate::shared_tables::{SharedTable, TableUse};

/// A time, in milliseconds since 1970. It never jumps while a machine lives, so it may differ from the
/// [wall clock](WallClock).
pub type Millis = i64;
/// Stands for a request whose answer comes later.
pub type Ticket = u64;

/// The state in one partition, for one leadership. Its requests are its own methods. They change the state at once,
/// and add the records that make the change durable to its [`Effects`].
pub trait Machine: Debug + Send + 'static {
    /// The answer to a request that has waited for other requests or for a timer.
    type Answer: Debug + Send;

    /// Its memory, as operators see it.
    const TABLE: &'static SharedTable;
    /// How long a request waits for the machine to be loaded.
    const LOAD_TIMEOUT: Duration;
    /// Whether it gets the records after [`Self::begin`], too: its own ones, and those that others have published.
    /// That costs a read for each write.
    const FOLLOWS_LOG: bool;
    /// Whether it stays unloaded while it lacks damaged records that another replica may have.
    const NEEDS_ALL_RECORDS: bool = false;
    /// Whether no record may be stored unless all records before it are. Otherwise the partition may refuse one record
    /// of a write and take the next.
    const NEEDS_ORDER: bool = false;

    /// Takes in a committed record. It gets the records in the order of the log.
    ///
    /// # Errors
    /// Why the record is skipped.
    fn replay(&mut self, record: &Record) -> Result<(), String>;

    /// Some records before `end` are damaged here. Another replica may have them, and may lead later. With
    /// [`Self::NEEDS_ALL_RECORDS`], they are lost for good.
    fn on_damage(&mut self, _end: Offset) {}

    /// The log is loaded, and requests follow.
    fn begin(&mut self, _now: Millis) {}

    /// Does what is due. It is called before each request, too.
    fn pass_time(&mut self, _now: Millis) {}

    /// The earliest time at which [`Self::pass_time`] may have something to do.
    fn deadline(&self) -> Option<Millis> {
        None
    }

    /// What the coordinator runtime has to do for it.
    fn effects(&mut self) -> &mut Effects<Self::Answer>;

    /// All its records are committed, except those that are still among its effects.
    fn on_committed(&mut self) {}

    /// Some of its records were refused or the lease has lapsed, and the later records are dropped. It goes back to
    /// what it has replayed, if it can. Otherwise the coordinator runtime loads a new machine, and answers nothing
    /// meanwhile.
    fn rewind(&mut self) -> bool {
        false
    }

    /// How full [`Self::TABLE`] is.
    fn table_use(&self) -> TableUse;
}

/// What a machine asks of its coordinator runtime.
#[derive(Debug)]
pub struct Effects<A> {
    /// To be appended, in this order.
    pub records: Vec<Message>,
    /// To be sent when the records up to now are committed.
    pub answers: Vec<(Ticket, A)>,
    /// To be counted and logged.
    pub refusals: Vec<Refused>,
    /// The runtime sets it before each request and each look.
    pub wall_clock: WallClock,
}

impl<A> Default for Effects<A> {
    fn default() -> Self {
        Self { records: Vec::new(), answers: Vec::new(), refusals: Vec::new(), wall_clock: WallClock::default() }
    }
}

/// How the wall clock stands to the time of a machine. They differ after the clock was corrected.
///
/// The timers of a machine go by its own time, so that no session ends because a clock jumps. A time in a record goes
/// by the wall clock, because the next leader compares it with that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallClock {
    /// The time of the machine.
    pub machine_time: Millis,
    /// How far the wall clock is ahead of it.
    pub lead: Millis,
}

impl WallClock {
    /// The two clocks at one moment. They are not read at exactly the same time, so less than a second is no lead.
    pub fn new(machine_time: Millis, wall_time: Millis) -> Self {
        let lead = wall_time.saturating_sub(machine_time);
        Self { machine_time, lead: if lead.saturating_abs() < 1000 { 0 } else { lead } }
    }

    /// What the wall clock would call a past time of the machine. A later time can only come from a record, and stays.
    pub fn time_of(self, time: Millis) -> Millis {
        if time <= self.machine_time { time.saturating_add(self.lead) } else { time }
    }
}

/// A request that lacked room.
#[derive(Debug)]
pub struct Refused {
    /// The table that is full.
    pub table: &'static SharedTable,
    /// The client.
    pub owner: Option<Owner>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn past_times_follow_a_corrected_clock_and_times_from_records_stay() {
        let corrected = WallClock::new(10_000, 70_000);
        assert_eq!([9_000, 10_000, 50_000].map(|time| corrected.time_of(time)), [69_000, 70_000, 50_000]);
        assert_eq!(WallClock::new(10_000, 10_003).time_of(9_000), 9_000);
    }
}
