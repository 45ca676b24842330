//! The accidents and actions that a step of a cluster can have, and how likely each is.

use liftbridge_dice::Dice;

/// What happens in a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Accident {
    /// Publishers send messages to the leader of a partition, or to any other server.
    Publish,
    /// A consumer reads.
    Read,
    /// A client creates a stream, or deletes one.
    Create,
    Delete,
    /// The partitions of a stream are paused or resumed, or are made read-only or writable.
    PauseStream,
    ResumeStream,
    SetReadonly,
    /// A consumer freezes, dies or leaves its group. A group without members is moved.
    DisturbConsumer,
    MoveGroup,
    /// A client sets or fetches a cursor, or the offset of a group of Kafka's.
    UseBookmark,
    /// The states of two servers that have applied the same index are compared.
    Compare,
    /// The power of a server fails, in the middle of an operation.
    CutPower,
    /// The power of all servers fails, for each in the middle of an operation.
    CutAllPower,
    /// A process is killed. Its machine keeps running.
    Kill,
    /// A process stops cleanly.
    Stop,
    /// A server that is down starts.
    Start,
    /// A process is frozen, or continues.
    Pause,
    Resume,
    /// The network is cut in one direction, or around one server, or is repaired, or its quality changes.
    CutOneWay,
    Isolate,
    MendNetwork,
    ChangeWeather,
    /// One of the next operations of a volume fails. All its syncs fail. It becomes full. It has free space again.
    FailOperation,
    FailSyncs,
    FillDisk,
    FreeDisk,
    /// A process has no file descriptors left, or has some again.
    ExhaustFiles,
    ReleaseFiles,
    /// A bit flips in a durable batch.
    FlipBit,
    /// A server's clock is set to another time.
    SetClock,
    /// A server loses its disk for good.
    LoseDisk,
    /// A server is stopped, and the files of one partition are gone.
    LoseFiles,
    /// Another server joins.
    Join,
    /// A client moves a leadership.
    MoveLeader,
    /// A client moves replicas to other servers.
    MoveReplicas,
    /// A client changes how many in-sync replicas a stream needs.
    AlterStream,
    /// A client removes the beginning of a partition.
    Trim,
    /// The controller gives up its role.
    Resign,
    /// Time passes.
    Wait,
}

/// How likely each is, relative to the sum.
const ODDS: &[(u64, Accident)] = &[
    (350, Accident::Publish),
    (70, Accident::Read),
    (14, Accident::Create),
    (4, Accident::Delete),
    (4, Accident::PauseStream),
    (10, Accident::ResumeStream),
    (4, Accident::SetReadonly),
    (10, Accident::DisturbConsumer),
    (6, Accident::MoveGroup),
    (70, Accident::UseBookmark),
    (6, Accident::Compare),
    (8, Accident::CutPower),
    (2, Accident::CutAllPower),
    (5, Accident::Kill),
    (4, Accident::Stop),
    (30, Accident::Start),
    (6, Accident::Pause),
    (14, Accident::Resume),
    (5, Accident::CutOneWay),
    (4, Accident::Isolate),
    (14, Accident::MendNetwork),
    (5, Accident::ChangeWeather),
    (5, Accident::FailOperation),
    (1, Accident::FailSyncs),
    (2, Accident::FillDisk),
    (8, Accident::FreeDisk),
    (3, Accident::ExhaustFiles),
    (12, Accident::ReleaseFiles),
    (3, Accident::FlipBit),
    (4, Accident::SetClock),
    (2, Accident::LoseDisk),
    (4, Accident::LoseFiles),
    (2, Accident::Join),
    (6, Accident::MoveLeader),
    (6, Accident::MoveReplicas),
    (3, Accident::AlterStream),
    (4, Accident::Trim),
    (4, Accident::Resign),
    (30, Accident::Wait),
];

impl Accident {
    /// Chooses what happens next.
    pub(super) fn roll(dice: &mut Dice) -> Self {
        let sum = ODDS.iter().map(|(odds, _)| odds).sum();
        let mut place = dice.below(sum);
        for (odds, accident) in ODDS {
            match place.checked_sub(*odds) {
                Some(rest) => place = rest,
                None => return *accident,
            }
        }
        unreachable!("the place lies below the sum of the odds")
    }
}
