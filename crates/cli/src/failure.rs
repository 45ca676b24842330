//! The errors of commands: the line that each one prints to standard error, and its exit code.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use liftbridge_client::{
    CallError, ChangeStreamError, Code, ConnectError, CreateStreamError, CursorError, ElectLeaderError, ExplainError,
    MoveReplicasError, Offset, PartitionInfoError, PartitionName, PreferLeaderError, PublishError, QueueError, Reason,
    RemoveMemberError, RouteError, SchemaError, SubscribeError, TransactionError, TrimError,
};
use liftbridge_log_tools::ToolError;
use liftbridge_types::InvalidSettingValue;
use thiserror::Error;

use crate::output::printable;
use crate::program::Program;

/// Replaces the server's text for a client without a login, which is that of the Go server.
const NO_LOGIN: &str = "log in: this cluster needs --user, a token or a client certificate";

/// The command was refused or failed.
const EXIT_FAILED: u8 = 1;
/// `cluster health` found that the cluster is degraded, or that a part of it is unavailable.
const EXIT_DEGRADED: u8 = 1;
const EXIT_UNAVAILABLE: u8 = 2;
/// The command line is invalid. Clap exits with the same code.
const EXIT_USAGE: u8 = 2;
/// No broker could be reached.
const EXIT_UNREACHABLE: u8 = 3;

const READONLY_ADVICE: &str = "`liftbridge-admin streams set-readonly STREAM --off` makes it writable, unless it is a \
                               mirror (`links status`), a mount, an import or a restore (`partitions explain STREAM 0`)";
const KEY_ADVICE: &str = "--key-file names the file with the master keys; --stored-as says where a copy was made";

/// Every error of a command.
#[derive(Debug, Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Bridge(#[from] liftbridge_kafka_bridge::Trouble),
    #[error(transparent)]
    GoDirectory(#[from] liftbridge_go_directory::GoError),
    #[error(transparent)]
    Archive(#[from] liftbridge_tiered_storage::ArchiveError),
    #[error(transparent)]
    Table(#[from] liftbridge_tables::TableError),
    #[error("{count} partitions are not exported to their end: run the command again when they can be read")]
    NotExported { count: usize },
    #[error("{0}. With --allow-other-registry, such a value becomes an error row")]
    IdOfOtherRegistry(String),
    #[error("the archive has faults: see the list on standard output")]
    ArchiveFaults,
    #[error(transparent)]
    CreateStream(#[from] CreateStreamError),
    #[error(transparent)]
    ChangeStream(#[from] ChangeStreamError),
    #[error(transparent)]
    PartitionInfo(#[from] PartitionInfoError),
    #[error(transparent)]
    RemoveMember(#[from] RemoveMemberError),
    #[error(transparent)]
    PreferLeader(#[from] PreferLeaderError),
    #[error(transparent)]
    MoveReplicas(#[from] MoveReplicasError),
    #[error(
        "`{server}` still keeps {partitions} partitions, which no other server can: all that run have them already, or \
         have no room. Add a server, or have the streams kept by fewer. If the queue of moves was full, run this again"
    )]
    NotDrained { server: String, partitions: u32 },
    #[error("the moves have ended without reaching their goal: {reason}")]
    GoalMissed { reason: String },
    #[error("there is no server `{id}`: the cluster has `{known}`")]
    NoSuchServer { id: String, known: String },
    #[error(
        "`{server}` still has {partitions} leaderships to hand over, and none moves: see `liftbridge-admin cluster health`"
    )]
    NotHandedOver { server: String, partitions: u32 },
    #[error("the upgrade is {state}")]
    UpgradeOpen { state: &'static str, is_blocked: bool },
    #[error(transparent)]
    ElectLeader(#[from] ElectLeaderError),
    #[error(transparent)]
    Explain(#[from] ExplainError),
    #[error("the cluster is degraded: {reasons}")]
    Degraded { reasons: String },
    #[error("the cluster is unavailable, in part or as a whole: {reasons}")]
    Unavailable { reasons: String },
    #[error(transparent)]
    Publish(#[from] PublishError),
    #[error(transparent)]
    Subscribe(#[from] SubscribeError),
    #[error(transparent)]
    Cursor(#[from] CursorError),
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    #[error("there is no transactional name `{name}`")]
    NoTransactionalName { name: String },
    #[error("the input is stored whole or not at all: `liftbridge-admin transactions describe {name}` says which")]
    CommitUnknown { name: String },
    #[error("interrupted")]
    Interrupted,
    #[error("no such cursor: `{cursor}` in {partition}")]
    NoSuchCursor { cursor: String, partition: PartitionName },
    #[error("the cluster does not publish activity events")]
    NoActivity,
    #[error("there is no consumer group `{group}`")]
    NoSuchGroup { group: String },
    #[error("group `{group}` has no position there")]
    NoPositions { group: String },
    #[error("--{name} cannot have this value: {reason}")]
    RefusedSetting { name: &'static str, reason: InvalidSettingValue },
    #[error("{partition} ends at offset {end}: there is no message {offset} yet")]
    BeyondEnd { partition: PartitionName, offset: Offset, end: Offset },
    #[error("{partition} is paused, and a time can be looked up only when it is not")]
    PausedTimes { partition: PartitionName },
    #[error("no server says where {partition} ends")]
    NoLeader { partition: PartitionName },
    #[error("{partition} cannot be read: {reason}")]
    NotLed { partition: PartitionName, reason: String },
    #[error("there is no {partition}")]
    NoSuchPartition { partition: PartitionName },
    #[error("{count} consumers are in group `{group}`: stop them first")]
    GroupHasMembers { group: String, count: u32 },
    #[error(transparent)]
    Trim(#[from] TrimError),
    #[error("nothing was done: the answer was not yes")]
    NotConfirmed,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{0}")]
    Handover(String),
    #[error(transparent)]
    Queue(QueueError),
    #[error(transparent)]
    Schema(SchemaError),
    #[error(transparent)]
    OtherRegistry(#[from] liftbridge_registry_client::RegistryFailure),
    #[error("the schema is not compatible with subject `{subject}`")]
    Incompatible { subject: String },
    #[error("cannot encode for stream `{stream}`: {reason}")]
    NotEncoded { stream: String, reason: String },
    #[error("cannot copy {version}: {cause}")]
    NotCopied { version: String, cause: Box<Self> },
    #[error("the copy is not complete: the warnings name what was skipped, {count} in all")]
    PartlyCopied { count: usize },
    #[error("the command cannot be run, so no further message is taken: {reason}")]
    NotRun { reason: String },
    #[error("there is no stream `{name}`")]
    NoSuchStream { name: String },
    #[error("{failed} of {attempted} messages were not acknowledged{}, the first because: {first}", unsent_text(*.rest_unsent))]
    NotAcknowledged {
        failed: u64,
        attempted: u64,
        first: PublishError,
        /// Whether there were more messages, which were not sent at all.
        rest_unsent: bool,
    },
    #[error("{count} messages were not stored for their ids: a stream with `--duplicate-window 0` stores them all")]
    KnownIds { count: u64 },
    #[error("{}", losses.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    AcknowledgedLost { losses: Vec<liftbridge_client::Lost> },
    #[error("not everything was read: {}", unread_text(*.damaged, *.broken_off))]
    NotAllRead {
        /// The number of damaged ranges of offsets. Each was reported when it was found, and reading continued after
        /// it if there were more messages.
        damaged: u64,
        /// The number of partitions that could not be read to their end for another reason.
        broken_off: u64,
    },
    #[error("the last word is not in the place of a stream")]
    NoStreamAtCursor,
    #[error("cannot read `{}`: {source}", path.display())]
    ReadFile { path: PathBuf, source: io::Error },
    #[error("cannot write `{}`: {source}", path.display())]
    WriteFile { path: PathBuf, source: io::Error },
    #[error("{place}: {reason}")]
    BadInput { place: String, reason: String },
    #[error(transparent)]
    LogTool(#[from] ToolError),
    #[error("`{}` is damaged, in {ranges} places", path.display())]
    Damaged { path: PathBuf, ranges: usize },
    #[error("messages of `{}` cannot be read", path.display())]
    Lost { path: PathBuf },
    #[error("left out {partitions}: {reason}")]
    Locked { partitions: String, reason: String },
    #[error("not all keys could be inspected: {troubles}")]
    Keys { troubles: String },
    #[error("the request is denied")]
    Denied,
    #[error("the list is not complete: {troubles}")]
    Incomplete { troubles: String },
    #[error("no server has sent its part of the bundle")]
    EmptyBundle,
    #[error("nothing was imported: {reason}")]
    NotImported { reason: String },
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
    #[error("cannot start: {0}")]
    Runtime(io::Error),
}

impl From<QueueError> for Failure {
    fn from(error: QueueError) -> Self {
        if let QueueError::Call(call) = error { Self::Call(call) } else { Self::Queue(error) }
    }
}

impl From<SchemaError> for Failure {
    fn from(error: SchemaError) -> Self {
        if let SchemaError::Call(call) = error { Self::Call(call) } else { Self::Schema(error) }
    }
}

impl Failure {
    pub(crate) fn usage(reason: impl ToString) -> Self {
        Self::Usage(reason.to_string())
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_)
            | Self::Connect(
                ConnectError::InvalidAddress { .. } | ConnectError::NoAddresses | ConnectError::Tls { .. },
            ) => EXIT_USAGE,
            Self::Connect(ConnectError::Unreachable { last, .. }) if last.is_callers_fault() => EXIT_FAILED,
            Self::Connect(_) => EXIT_UNREACHABLE,
            Self::Bridge(trouble) if trouble.is_passing() => EXIT_UNREACHABLE,
            Self::Degraded { .. } => EXIT_DEGRADED,
            Self::Unavailable { .. } | Self::UpgradeOpen { is_blocked: true, .. } => EXIT_UNAVAILABLE,
            _ => EXIT_FAILED,
        }
    }

    /// The whole line that is printed.
    fn line(&self) -> String {
        let text = self.to_string();
        match self.advice() {
            _ if let Some(said) = self.missing_login() => format!("error: {}", text.replace(said, NO_LOGIN)),
            Some(advice) => format!("error: {text} ({advice})"),
            None => format!("error: {text}"),
        }
    }

    /// The server's text, if it has refused because the client has not logged in.
    fn missing_login(&self) -> Option<&str> {
        let call = match self {
            Self::Publish(error) | Self::NotAcknowledged { first: error, .. } => match error {
                PublishError::PermissionDenied { message } if error.reason() == Some(Reason::NoCredentials) => {
                    return Some(message);
                }
                PublishError::Refused(call) => call,
                _ => return None,
            },
            _ => self.call()?,
        };
        (call.reason() == Some(Reason::NoCredentials)).then_some(&call.message)
    }

    /// Whether the server has refused a login or a right.
    pub(crate) fn is_denied(&self) -> bool {
        self.call().is_some_and(CallError::is_denied)
    }

    /// Whether the server has found fault with the request or with its sender.
    pub(crate) fn is_callers_fault(&self) -> bool {
        self.call().is_some_and(CallError::is_callers_fault)
    }

    /// Whether a change may have been made in spite of this failure.
    pub(crate) fn is_outcome_unknown(&self) -> bool {
        self.call().is_some_and(|call| !call.never_sent && !call.is_callers_fault())
    }

    /// The call that has failed.
    fn call(&self) -> Option<&CallError> {
        use {CursorError as Cursor, RouteError as Route};
        match self {
            Self::Call(call)
            | Self::Connect(ConnectError::Unreachable { last: call, .. })
            | Self::CreateStream(CreateStreamError::Call(call))
            | Self::ChangeStream(ChangeStreamError::Call(call))
            | Self::RemoveMember(RemoveMemberError::Call(call))
            | Self::PreferLeader(PreferLeaderError::Call(call))
            | Self::MoveReplicas(MoveReplicasError::Call(call))
            | Self::ElectLeader(ElectLeaderError::Call(call))
            | Self::PartitionInfo(PartitionInfoError::Call(call) | PartitionInfoError::Route(Route::Call(call)))
            | Self::Explain(ExplainError::Call(call) | ExplainError::Route(Route::Call(call)))
            | Self::Subscribe(SubscribeError::Call(call) | SubscribeError::Route(Route::Call(call)))
            | Self::Cursor(Cursor::Call(call) | Cursor::Route(Route::Call(call)))
            | Self::Trim(TrimError::Call(call) | TrimError::Route(Route::Call(call))) => Some(call),
            _ => None,
        }
    }

    /// Advice on what the user can do about the error.
    fn advice(&self) -> Option<&'static str> {
        match self {
            Self::Connect(ConnectError::Unreachable { last: error, .. }) | Self::Call(error) if error.is_denied() => {
                match (error.code, error.never_sent) {
                    (Code::Unauthenticated, true) => {
                        Some("see --tls and --tls-ca, or --plaintext-credentials behind a proxy that encrypts")
                    }
                    (Code::Unauthenticated, false) => Some("check --user and its password, or the token"),
                    (_, true) => None,
                    (_, false) => Some("`liftbridge-admin whoami` shows who you are to the cluster"),
                }
            }
            // The server is there, and its text says what to do.
            Self::Connect(ConnectError::Unreachable { last, .. })
                if matches!(last.reason(), Some(Reason::Quota | Reason::AccessUnavailable)) =>
            {
                None
            }
            Self::Connect(ConnectError::Unreachable { last, .. }) if last.address.ends_with(".sock") => {
                Some("--local needs the data directory of a running server, and the right to read it")
            }
            Self::Connect(ConnectError::Unreachable { last, .. }) if !last.is_callers_fault() => {
                Some("start liftbridged, name another broker with --address, or see --tls and --tls-ca")
            }
            Self::Connect(ConnectError::Tls { .. }) => {
                Some("check the PEM files of --tls-ca, --tls-cert and --tls-key")
            }
            Self::NoSuchStream { .. }
            | Self::ChangeStream(ChangeStreamError::StreamNotFound { .. })
            | Self::Subscribe(SubscribeError::Route(RouteError::UnknownStream { .. }))
            | Self::PartitionInfo(PartitionInfoError::Route(RouteError::UnknownStream { .. }))
            | Self::Explain(ExplainError::Route(RouteError::UnknownStream { .. }))
            | Self::Publish(PublishError::NotFound { .. })
            | Self::NotAcknowledged { first: PublishError::NotFound { .. }, .. } => {
                Some("`liftbridge-admin streams list` shows what there is")
            }
            Self::Trim(TrimError::Refused { .. }) => {
                Some("`liftbridge-admin streams describe` shows the high watermark")
            }
            Self::Incompatible { .. } => Some("`liftbridge-admin schemas config` shows and changes its level"),
            Self::NoActivity => Some("set `activity.stream.enabled: true` on its servers"),
            Self::BeyondEnd { .. } => Some("a number alone is an offset: a Unix time needs `time:` in front"),
            Self::PausedTimes { .. } => Some("without --dry-run it is woken"),
            Self::NoLeader { partition: _ } => Some("`liftbridge-admin partitions explain` tells why"),
            Self::NoSuchGroup { .. } | Self::NoPositions { .. } => {
                Some("`liftbridge-admin groups list` shows what there is")
            }
            Self::RemoveMember(RemoveMemberError::NotFound { .. }) => {
                Some("`liftbridge-admin cluster members` shows who is in it")
            }
            Self::Subscribe(SubscribeError::Paused(_)) => Some("--resume wakes it"),
            Self::Subscribe(SubscribeError::DataLoss { go_on: Some(_), .. }) => {
                Some("this command does that by itself")
            }
            Self::NotAcknowledged { first, .. } => publish_advice(first),
            Self::LogTool(error) if error.lacks_key() => Some(KEY_ADVICE),
            Self::Locked { .. } => Some(KEY_ADVICE),
            Self::LogTool(error) if error.is_in_use() => Some("stop the server first"),
            Self::Lost { .. } => Some(
                "a server gets them from the other replicas when it is started; only where there are none, --write makes readers pass them",
            ),
            Self::Damaged { .. } => Some("a replica or a backup has the data; the rest of the log can be served"),
            _ => None,
        }
    }
}

/// Advice for a message without an ack.
fn publish_advice(error: &PublishError) -> Option<&'static str> {
    match error {
        PublishError::Readonly { .. } => Some(READONLY_ADVICE),
        PublishError::AckTimeout { .. } => Some("--timeout waits longer"),
        _ if error.reason() == Some(Reason::TooFewInSync) => {
            Some("--timeout waits longer; `--ack leader` stores with fewer copies, which a failure can lose")
        }
        PublishError::OutcomeUnknown { .. } => {
            Some("`publish --ack all` publishes such messages again, and stores each only once")
        }
        _ => None,
    }
}

fn unsent_text(rest_unsent: bool) -> &'static str {
    if rest_unsent { " and the rest was not sent" } else { "" }
}

fn unread_text(damaged: u64, broken_off: u64) -> String {
    let mut reasons = Vec::new();
    match damaged {
        0 => {}
        1 => reasons.push("1 range of offsets is damaged".to_owned()),
        _ => reasons.push(format!("{damaged} ranges of offsets are damaged")),
    }
    match broken_off {
        0 => {}
        1 => reasons.push("1 partition was not read to its end".to_owned()),
        _ => reasons.push(format!("{broken_off} partitions were not read to their end")),
    }
    reasons.join(", ")
}

/// Prints the error in one line and returns the exit code. If the program that reads our output has closed it, that
/// is not an error.
pub(crate) fn report(failure: &Failure, program: Program) -> ExitCode {
    if matches!(failure, Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    tell_line(&program.advise(&failure.line()));
    ExitCode::from(failure.exit_code())
}

/// Prints the error in one line. The command continues.
pub(crate) fn tell(failure: &Failure) {
    tell_line(&failure.line());
}

/// Prints a warning in one line.
pub(crate) fn warn(warning: &str) {
    tell_line(&format!("warning: {warning}"));
}

fn tell_line(line: &str) {
    let line = printable(&line.replace('\n', " ")) + "\n";
    // If standard error is closed, the line cannot be shown anywhere.
    let _ = io::Write::write_all(&mut io::stderr(), line.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreachable_with(code: Code) -> Failure {
        let last = CallError {
            address: "a:1".to_owned(),
            code,
            message: String::new(),
            never_sent: false,
            not_in_group: false,
        };
        Failure::Connect(ConnectError::Unreachable { tried: 1, last })
    }

    #[test]
    fn a_missing_login_is_said_plainly() {
        let (address, message) = ("a:1".to_owned(), "api: Failed to retrieve client ID: no credentials".to_owned());
        let call = CallError { address, code: Code::Unauthenticated, message, never_sent: false, not_in_group: false };
        let line = Failure::Subscribe(SubscribeError::Call(call)).line();
        assert_eq!(line, format!("error: broker `a:1` answered Unauthenticated: {NO_LOGIN}"));
    }

    #[test]
    fn exit_codes_tell_usage_refusal_and_connection_apart() {
        assert_eq!(Failure::Usage(String::new()).exit_code(), 2);
        assert_eq!(unreachable_with(Code::Unavailable).exit_code(), 3);
        assert_eq!(unreachable_with(Code::PermissionDenied).exit_code(), 1);
        assert_eq!(Failure::NoSuchStream { name: String::new() }.exit_code(), 1);
        assert_eq!(Failure::Degraded { reasons: String::new() }.exit_code(), 1);
        assert_eq!(Failure::Unavailable { reasons: String::new() }.exit_code(), 2);
    }
}
