//! The requests that have no configuration.

use liftbridge_nats::ApiError;
use liftbridge_subject_index::{NotLoaded, SubjectFilter, SubjectIndex};
use liftbridge_types::{Offset, Subject};
use serde::{Deserialize, Serialize};

use super::json::{self, Time, Unsupported};
use super::stream_config::reachable_subject;

const ONE_AT_A_TIME: &str = "get one message at a time, or use an ordered consumer";
const UNSUPPORTED_IN_GET: &[Unsupported] = &[
    Unsupported { field: "batch", alternative: ONE_AT_A_TIME },
    Unsupported { field: "max_bytes", alternative: ONE_AT_A_TIME },
    Unsupported { field: "multi_last", alternative: ONE_AT_A_TIME },
    Unsupported { field: "up_to_seq", alternative: ONE_AT_A_TIME },
    Unsupported { field: "up_to_time", alternative: ONE_AT_A_TIME },
];

/// Asks for a page of streams or consumers.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ListRequest {
    pub(crate) offset: usize,
    /// Only streams that can have messages on this subject are wanted.
    pub(crate) subject: String,
}

/// Asks for the state of a stream.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct InfoRequest {
    pub(crate) offset: usize,
    pub(crate) subjects_filter: String,
    /// Asks for the sequences without a message between the first and the last one.
    pub(crate) deleted_details: bool,
}

/// Pauses a consumer until this time, or resumes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PauseRequest {
    pub(crate) pause_until: Option<Time>,
}

/// Removes the oldest messages of a stream, or of some of its subjects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PurgeRequest {
    pub(crate) seq: u64,
    pub(crate) keep: u64,
    filter: String,
}

impl PurgeRequest {
    pub(crate) fn parse(request: &[u8]) -> Result<Self, ApiError> {
        let request: Self = json::parse(request)?;
        if request.seq > 0 && request.keep > 0 {
            return Err(ApiError::bad_request("a purge has either `seq` or `keep`"));
        }
        Ok(request)
    }

    /// `None` if it is for all subjects.
    pub(crate) fn subject(&self) -> Result<Option<Subject>, ApiError> {
        Ok(optional_subject(&self.filter)?.filter(|subject| subject.as_str() != ">"))
    }

    /// The messages from this offset on stay, whatever `keep` says.
    pub(crate) fn end(&self) -> Offset {
        self.seq.checked_sub(1).map_or(Offset::MAX, Offset::new)
    }

    /// The first offset that stays, if it is for all subjects.
    pub(crate) fn new_start(&self, index: &SubjectIndex) -> Result<Offset, NotLoaded> {
        if self.keep > 0 {
            return index.start_of_last(&SubjectFilter::default(), self.keep);
        }
        // The removal records behind the last message stay, because they have its sequence.
        Ok(self.end().min(index.sequence_end()))
    }
}

/// Deletes one message.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DeleteRequest {
    pub(crate) seq: u64,
    pub(crate) no_erase: bool,
}

impl DeleteRequest {
    pub(crate) fn parse(request: &[u8]) -> Result<Self, ApiError> {
        let fields = json::fields_of(request)?;
        if fields.is_empty() { Err(ApiError::bad_request("bad request")) } else { json::read(fields) }
    }
}

/// Asks for one message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct GetRequest {
    pub(crate) wanted: Wanted,
    /// If set, only a message on this subject is wanted.
    pub(crate) subject: Option<Subject>,
    pub(crate) wants_headers: bool,
}

/// Which message a [`GetRequest`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    At(Offset),
    FirstFrom(Offset),
    FirstSince(Time),
    Last,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct WrittenGet {
    seq: u64,
    last_by_subj: String,
    next_by_subj: String,
    start_time: Option<Time>,
    no_hdr: bool,
}

impl GetRequest {
    pub(crate) fn parse(request: &[u8]) -> Result<Self, ApiError> {
        let mut fields = json::fields_of(request)?;
        json::remove_unsupported(&mut fields, UNSUPPORTED_IN_GET).map_err(ApiError::bad_request)?;
        let written: WrittenGet = json::read(fields)?;
        let offset = written.seq.checked_sub(1).map(Offset::new);
        let last = optional_subject(&written.last_by_subj)?;
        let next = optional_subject(&written.next_by_subj)?;
        let wanted = match (offset, written.start_time, &last, &next) {
            (None, None, Some(_), None) => Wanted::Last,
            (Some(offset), None, None, None) => Wanted::At(offset),
            (offset, None, None, Some(_)) => Wanted::FirstFrom(offset.unwrap_or_default()),
            (None, Some(time), None, _) => Wanted::FirstSince(time),
            _ => return Err(ApiError::bad_request("Bad Request")),
        };
        Ok(Self { wanted, subject: last.or(next), wants_headers: !written.no_hdr })
    }

    /// The request for the last message of a subject.
    pub(crate) fn last_of(subject: &str) -> Result<Self, ApiError> {
        Ok(Self { wanted: Wanted::Last, subject: optional_subject(subject)?, wants_headers: true })
    }
}

/// `None` for an empty text.
pub(crate) fn optional_subject(text: &str) -> Result<Option<Subject>, ApiError> {
    if text.is_empty() {
        return Ok(None);
    }
    reachable_subject(text).map(Some).ok_or_else(|| ApiError::bad_request("invalid subject"))
}
