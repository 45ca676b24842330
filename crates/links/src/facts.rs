//! What commands and the status tell operators. Each fact gives both the sentence for people and the fields for
//! programs, so the two cannot differ. Scripts read the kinds and the fields, so those never change.

mod groups;
mod kinds;

use std::fmt;
use std::ops::Range;

use liftbridge_proto::v1::{LinkFact, LinkedStreamStatus, StoredTakeover};
use liftbridge_types::Timestamp;
use liftbridge_types::internal_streams::SCHEMAS;

pub(crate) use self::groups::GroupProblem;
pub(crate) use self::kinds::FactKind;
use crate::group_names::queue_label;
use crate::state::format_time;

/// What a command has done, or what a dry run has found.
pub(crate) enum Outcome<'a> {
    LinkAdded { link: &'a str, cluster_id: &'a str },
    Removed { link: &'a str },
    MergeEnded { stream: &'a str },
    MirrorWithoutLink { stream: &'a str },
    MirrorWithoutPattern { stream: &'a str },
    Linked(LinkedNames<'a>),
    NothingMatched { link: &'a str },
    WouldSwitch { stream: &'a str },
    Writable { stream: &'a str },
    TakenAlong { stream: &'a str, group: &'a str },
    RegistryTakenAlong,
    GroupMoves { group: &'a str },
    QueueMoves { queue: &'a str },
    QueueResumed { stream: &'a str, queue: &'a str },
    TakeoverBegun { stream: &'a str },
    SwitchBegun { stream: &'a str },
    Rejoined(LinkedNames<'a>),
    Accepted { stream: &'a str, partition: u32, state: &'a str },
    NewSourceAccepted(LinkedNames<'a>),
    CompetingSourceDismissed { stream: &'a str, link: &'a str },
    WouldReset { stream: &'a str, link: &'a str, strays: u64 },
    Reset { stream: &'a str },
    Strays { stream: &'a str, partition: u32, offsets: Range<u64>, fate: StrayFate },
    NoStrays,
}

/// A stream here, and the stream of another cluster that it copies.
#[derive(Clone, Copy)]
pub(crate) struct LinkedNames<'a> {
    pub(crate) stream: &'a str,
    pub(crate) link: &'a str,
    pub(crate) source_stream: &'a str,
}

/// What has become of some strays.
#[derive(Clone, Copy)]
pub(crate) enum StrayFate {
    Kept,
    Published,
    RemovedByRetention,
    Discarded,
    Damaged,
}

/// A remark in the status of a stream.
pub(crate) enum Note<'a> {
    SwitchGivenUp {
        reason: &'a str,
    },
    TakeoverUnconfirmed {
        cluster_id: &'a str,
    },
    /// Older servers have stored only the text.
    TakenOver {
        partition: u32,
        text: &'a str,
        figures: Option<StoredTakeover>,
    },
    HasStrays {
        partition: u32,
        count: u64,
    },
    GroupHasCommitted {
        group: &'a str,
    },
    Group {
        group: &'a str,
        problem: &'a GroupProblem,
    },
    QueueMoved {
        queue: &'a str,
    },
    SwitchWaits {
        cause: &'a str,
    },
}

/// Why the copy of a partition needs an operator. Partitions and offsets are those of the source.
pub(crate) enum Cause<'a> {
    Missed { partition: u32, offsets: Range<u64> },
    StoppedAtLoss { offsets: Range<u64> },
    TooLarge { offset: u64, limit_bytes: u64 },
    SchemaMismatch { partition: u32, offset: u64, reason: &'a str },
    ClockAhead { theirs: Timestamp, own: Timestamp },
    Other { detail: &'a str },
}

pub(crate) fn fact(kind: FactKind, text: impl fmt::Display) -> LinkFact {
    LinkFact { kind: kind.name().to_owned(), text: text.to_string(), ..LinkFact::default() }
}

/// `offsets` must not be empty.
fn with_offsets(offsets: &Range<u64>, fact: LinkFact) -> LinkFact {
    LinkFact {
        first_offset: Some(offsets.start),
        last_offset: Some(offsets.end - 1),
        count: Some(offsets.end - offsets.start),
        ..fact
    }
}

fn offsets_text(offsets: &Range<u64>) -> String {
    format!("{} to {}", offsets.start, offsets.end - 1)
}

impl Outcome<'_> {
    pub(crate) fn to_fact(&self) -> LinkFact {
        let of_link = |kind, link: &str| LinkFact { link: link.to_owned(), ..fact(kind, self) };
        let of_stream = |kind, stream: &str| LinkFact { stream: stream.to_owned(), ..fact(kind, self) };
        let of_names = |kind, names: LinkedNames<'_>| LinkFact {
            link: names.link.to_owned(),
            source_stream: names.source_stream.to_owned(),
            ..of_stream(kind, names.stream)
        };
        match *self {
            Self::LinkAdded { link, cluster_id } => {
                LinkFact { cluster_id: cluster_id.to_owned(), ..of_link(FactKind::LinkAdded, link) }
            }
            Self::Removed { link } => of_link(FactKind::Removed, link),
            Self::MergeEnded { stream } => of_stream(FactKind::MergeEnded, stream),
            Self::MirrorWithoutLink { stream } => of_stream(FactKind::MirrorWithoutLink, stream),
            Self::MirrorWithoutPattern { stream } => of_stream(FactKind::MirrorWithoutPattern, stream),
            Self::Linked(names) => of_names(FactKind::Linked, names),
            Self::NothingMatched { link } => of_link(FactKind::NothingMatched, link),
            Self::WouldSwitch { stream } => of_stream(FactKind::WouldSwitch, stream),
            Self::Writable { stream } => of_stream(FactKind::Writable, stream),
            Self::TakenAlong { stream, group } => {
                LinkFact { group: group.to_owned(), ..of_stream(FactKind::TakenAlong, stream) }
            }
            Self::RegistryTakenAlong => of_stream(FactKind::TakenAlong, SCHEMAS.name),
            Self::GroupMoves { group } => LinkFact { group: group.to_owned(), ..fact(FactKind::GroupMoves, self) },
            Self::QueueMoves { queue } => LinkFact { group: queue_label(queue), ..fact(FactKind::GroupMoves, self) },
            Self::QueueResumed { stream, queue } => {
                LinkFact { group: queue_label(queue), ..of_stream(FactKind::QueueResumed, stream) }
            }
            Self::TakeoverBegun { stream } => of_stream(FactKind::TakeoverBegun, stream),
            Self::SwitchBegun { stream } => of_stream(FactKind::SwitchBegun, stream),
            Self::Rejoined(names) => of_names(FactKind::Rejoined, names),
            Self::Accepted { stream, partition, state } => LinkFact {
                partition: Some(partition),
                state: state.to_owned(),
                ..of_stream(FactKind::Accepted, stream)
            },
            Self::NewSourceAccepted(names) => of_names(FactKind::NewSourceAccepted, names),
            Self::CompetingSourceDismissed { stream, link } => {
                LinkFact { link: link.to_owned(), ..of_stream(FactKind::CompetingSourceDismissed, stream) }
            }
            Self::WouldReset { stream, link, strays } => {
                LinkFact { link: link.to_owned(), count: Some(strays), ..of_stream(FactKind::WouldReset, stream) }
            }
            Self::Reset { stream } => of_stream(FactKind::Reset, stream),
            Self::Strays { stream, partition, ref offsets, fate } => {
                let kind = match fate {
                    StrayFate::Kept => FactKind::Strays,
                    StrayFate::Published => FactKind::StraysPublished,
                    StrayFate::Discarded => FactKind::StraysDiscarded,
                    StrayFate::Damaged => FactKind::StraysDamaged,
                    StrayFate::RemovedByRetention => FactKind::StraysRemoved,
                };
                with_offsets(offsets, LinkFact { partition: Some(partition), ..of_stream(kind, stream) })
            }
            Self::NoStrays => fact(FactKind::NoStrays, self),
        }
    }
}

impl fmt::Display for Outcome<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LinkAdded { link, cluster_id } => write!(f, "The link `{link}` leads to the cluster {cluster_id}."),
            Self::Removed { .. } => f.write_str("Removed."),
            Self::MergeEnded { stream } => write!(f, "`{stream}` is not merged any more."),
            Self::MirrorWithoutLink { stream } => {
                write!(f, "`{stream}` is still a mirror. Open it with `links takeover`, or delete it.")
            }
            Self::MirrorWithoutPattern { stream } => {
                write!(f, "`{stream}` is still a mirror. It copies on until it is deleted.")
            }
            Self::Linked(LinkedNames { stream, link, source_stream }) => {
                write!(f, "{link}/{source_stream} -> {stream}")
            }
            Self::NothingMatched { .. } => {
                f.write_str("The source has no such stream that the link may read. Later ones will be copied.")
            }
            Self::WouldSwitch { stream } => write!(f, "{stream}  would become writable here"),
            Self::Writable { stream } => write!(f, "{stream}  is writable here"),
            Self::TakenAlong { stream, group } => write!(f, "{stream}  comes along, because `{group}` needs it"),
            Self::RegistryTakenAlong => {
                write!(f, "{}  comes along, so that new schemas can be registered", SCHEMAS.name)
            }
            Self::GroupMoves { group } => write!(f, "`{group}` goes on here at its copied position"),
            Self::QueueMoves { queue } => write!(f, "The queue `{queue}` goes on here"),
            Self::QueueResumed { stream, queue } => write!(f, "{stream}  the queue `{queue}` delivers here again"),
            Self::TakeoverBegun { stream } => write!(f, "{stream}  is being taken over"),
            Self::SwitchBegun { stream } => write!(f, "{stream}  is being switched"),
            Self::Rejoined(LinkedNames { stream, link, source_stream }) => {
                write!(f, "{stream}  mirrors {link}/{source_stream}")
            }
            Self::Accepted { stream, partition, state } => write!(f, "{stream}/{partition}  goes on after `{state}`"),
            Self::NewSourceAccepted(LinkedNames { stream, link, source_stream }) => {
                write!(f, "{stream}  goes on with the new {link}/{source_stream}")
            }
            Self::CompetingSourceDismissed { stream, link } => write!(f, "{stream}  leaves `{link}` alone"),
            Self::WouldReset { stream, link, strays } => write!(
                f,
                "{stream}  is deleted, and copied anew from `{link}`. {strays} strays go to `{stream}.strays`. Any \
                 other message that the source lacks is lost"
            ),
            Self::Reset { stream } => write!(f, "{stream}  is copied anew"),
            Self::Strays { stream, partition, offsets, fate } => {
                let fate = match fate {
                    StrayFate::Kept => "",
                    StrayFate::Published => " were published",
                    StrayFate::Discarded => " were discarded",
                    StrayFate::Damaged => " are damaged on disk, and lost",
                    StrayFate::RemovedByRetention => " were removed by retention",
                };
                write!(f, "{stream}/{partition}  {}{fate}", offsets_text(offsets))
            }
            Self::NoStrays => f.write_str("There are no strays."),
        }
    }
}

impl Note<'_> {
    /// Adds the sentence and the fields to the row of a stream.
    pub(crate) fn add_to(self, row: &mut LinkedStreamStatus) {
        let fact = match self {
            // `links switch` knows by the first words of this text that it has failed.
            Self::SwitchGivenUp { reason } => {
                fact(FactKind::SwitchGivenUp, format_args!("the last switch was given up: {reason}"))
            }
            Self::TakeoverUnconfirmed { cluster_id } => LinkFact {
                cluster_id: cluster_id.to_owned(),
                ..fact(FactKind::TakeoverUnconfirmed, "the former source does not know of the takeover yet")
            },
            Self::TakenOver { partition, text, figures } => LinkFact {
                partition: Some(partition),
                last_offset: figures.and_then(|it| it.copied_end.checked_sub(1)),
                time: figures.and_then(|it| it.last_time),
                count: figures.filter(|it| it.missing > 0 || !it.is_partial).map(|it| it.missing),
                next_offset: figures.map(|it| it.next_offset),
                ..fact(FactKind::TakenOver, format_args!("{}/{partition}  {text}", row.stream))
            },
            Self::HasStrays { partition, count } => LinkFact {
                partition: Some(partition),
                count: Some(count),
                ..fact(
                    FactKind::HasStrays,
                    format_args!("partition {partition} has {count} strays: see `links strays`"),
                )
            },
            Self::GroupHasCommitted { group } => {
                let text = format!("`{group}` has committed here, so its position is not copied");
                LinkFact { group: group.to_owned(), ..fact(FactKind::GroupHasCommitted, text) }
            }
            Self::Group { group, problem } => problem.to_fact(group),
            Self::QueueMoved { queue } => {
                let text = format!("the queue `{queue}` has moved to the other cluster, and delivers nothing here");
                LinkFact { group: queue_label(queue), ..fact(FactKind::QueueMoved, text) }
            }
            Self::SwitchWaits { cause } => {
                fact(FactKind::SwitchWaits, format_args!("the switch waits, because {cause}"))
            }
        };
        row.notes.push(fact.text.clone());
        row.facts.push(fact);
    }
}

impl Cause<'_> {
    pub(crate) fn into_fact(self) -> LinkFact {
        match self {
            Self::Missed { partition, offsets } => {
                let text = format!("the source has lost offsets {} of partition {partition}", offsets_text(&offsets));
                with_offsets(&offsets, LinkFact { partition: Some(partition), ..fact(FactKind::Missed, text) })
            }
            Self::StoppedAtLoss { offsets } => {
                let text = format!("the source has lost offsets {}", offsets_text(&offsets));
                with_offsets(&offsets, fact(FactKind::Missed, text))
            }
            Self::TooLarge { offset, limit_bytes } => {
                let text = format!(
                    "message {offset} is above this cluster's limit of {limit_bytes} bytes: raise \
                     `clustering.replication.max.bytes`"
                );
                LinkFact {
                    first_offset: Some(offset),
                    limit_bytes: Some(limit_bytes),
                    ..fact(FactKind::TooLarge, text)
                }
            }
            Self::SchemaMismatch { partition, offset, reason } => {
                let text = format!(
                    "offset {offset} of the source's partition {partition} fails the schema check here: {reason}. \
                     Change the check, or repeat `links merge` with all its options and `--ignore-schemas`"
                );
                LinkFact {
                    partition: Some(partition),
                    first_offset: Some(offset),
                    ..fact(FactKind::SchemaMismatch, text)
                }
            }
            Self::ClockAhead { theirs, own } => {
                let text = format!(
                    "a message of the source has the time {}, and here it is {}",
                    format_time(theirs),
                    format_time(own)
                );
                LinkFact { time: Some(theirs.as_nanos()), ..fact(FactKind::ClockAhead, text) }
            }
            Self::Other { detail } => fact(FactKind::Stopped, detail),
        }
    }
}

pub(crate) fn about_registry(kind: FactKind, text: &str) -> LinkFact {
    LinkFact { stream: SCHEMAS.name.to_owned(), ..fact(kind, format_args!("{}  {text}", SCHEMAS.name)) }
}
