//! The header `Idempotency-Key`, or a message id as a header of the request. Each row gets a message id from it, so a
//! request that is sent again stores only the rows that are missing.

use axum::http::HeaderMap;
use liftbridge_broker::StreamOutline;
use liftbridge_types::{
    DUPLICATE_HEADER, Header, KeyHash, MESSAGE_ID_HEADER, Message, NATS_MESSAGE_ID_HEADER, message_id,
    refuses_duplicate,
};

use crate::parameters::header_text;
use crate::refusal::Refusal;

const KEY_HEADER: &str = "Idempotency-Key";
/// The header of an answer whose rows were all stored before.
pub(super) const REPLAYED_HEADER: &str = "idempotency-replayed";
/// A message id has room for a key of this length, a slash and a row number.
const KEY_BYTES_MAX: usize = 235;

/// What a request says about duplicates.
#[derive(Debug, Default)]
pub(crate) struct Idempotency {
    key: Option<String>,
    /// Whether the key is a message id. The first row then gets it unchanged, as from any other client.
    is_message_id: bool,
    /// Whether a row that was stored before makes the answer an error.
    pub(super) refuses_duplicates: bool,
}

impl Idempotency {
    pub(crate) fn of_request(headers: &HeaderMap) -> Result<Self, Refusal> {
        let name =
            [KEY_HEADER, MESSAGE_ID_HEADER, NATS_MESSAGE_ID_HEADER].into_iter().find(|it| headers.contains_key(*it));
        let read = |name| {
            // The draft standard has `Idempotency-Key` in quotes. Most clients send it bare.
            let text = header_text(headers, name);
            let unquoted =
                text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).filter(|_| name == KEY_HEADER);
            let key = Some(unquoted.unwrap_or(text).to_owned()).filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
            key.ok_or_else(|| Refusal::bad_parameter(format!("`{name}` needs 1 to {KEY_BYTES_MAX} ASCII characters")))
        };
        let wish = (DUPLICATE_HEADER.as_bytes(), header_text(headers, DUPLICATE_HEADER).as_bytes());
        Ok(Self {
            key: name.map(read).transpose()?,
            is_message_id: name.is_some_and(|name| name != KEY_HEADER),
            refuses_duplicates: refuses_duplicate([wish]),
        })
    }

    /// Refuses a key that would have no effect on this stream.
    pub(super) fn check_against(&self, stream: &StreamOutline) -> Result<(), Refusal> {
        if self.key.is_none() || self.is_message_id || stream.compares_ids {
            return Ok(());
        }
        Err(Refusal::bad_parameter(
            "`Idempotency-Key` needs a stream whose `duplicate-window` is not 0, and feature level 6 on all servers",
        ))
    }

    /// The partition for rows without a key. It follows from the request's key, because ids count per partition.
    pub(super) fn partition(&self, stream: &StreamOutline) -> Option<u32> {
        // A repeated request must find its ids, even if the stream's hash has changed meanwhile.
        self.key.as_ref().map(|key| KeyHash::Crc32.partition_of(key.as_bytes(), stream.partition_count).get())
    }

    /// Gives a row its id, unless it has its own. `row` counts good and bad rows from 1.
    #[inline]
    pub(super) fn identify(&self, message: &mut Message, row: u64) {
        if let Some(key) = &self.key
            && message_id(message.header_pairs()) == Ok(None)
        {
            let id = if self.is_message_id && row == 1 { key.clone() } else { format!("{key}/{row}") };
            message.headers.push(Header { name: MESSAGE_ID_HEADER.into(), value: id.into() });
        }
    }
}
