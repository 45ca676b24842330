//! The id that a publisher gives a message in a header, so that a stream stores the message only once.

use thiserror::Error;

/// The name of the header. It is stored with messages, so it must not change.
pub const MESSAGE_ID_HEADER: &str = "Liftbridge-Message-Id";
/// The header that JetStream has for the same purpose.
pub const NATS_MESSAGE_ID_HEADER: &str = "Nats-Msg-Id";
/// With the value `refuse`, a message whose id is known gets an error instead of the ack of the first one.
pub const DUPLICATE_HEADER: &str = "Liftbridge-Duplicate";
/// The most bytes of an id.
pub const MESSAGE_ID_BYTES_MAX: usize = 256;

/// The id of a message is empty or too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("header `{MESSAGE_ID_HEADER}` must have 1 to {MESSAGE_ID_BYTES_MAX} bytes")]
pub struct InvalidMessageId;

/// The id of a message with these headers, given as names and values. Names may have any case. If the message has
/// both headers, ours counts.
///
/// # Errors
/// If our header is empty or too long. JetStream's header may have any length there, and so it may here.
pub fn message_id<'a>(
    headers: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<Option<&'a [u8]>, InvalidMessageId> {
    let mut of_nats = None;
    for (name, value) in headers {
        if name.eq_ignore_ascii_case(MESSAGE_ID_HEADER.as_bytes()) {
            return (1..=MESSAGE_ID_BYTES_MAX).contains(&value.len()).then_some(Some(value)).ok_or(InvalidMessageId);
        }
        if name.eq_ignore_ascii_case(NATS_MESSAGE_ID_HEADER.as_bytes()) && !value.is_empty() {
            of_nats = of_nats.or(Some(value));
        }
    }
    Ok(of_nats)
}

/// Whether the publisher of a message with these headers wants an error if the id is known.
pub fn refuses_duplicate<'a>(headers: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> bool {
    let refuses = |(name, value): (&[u8], &[u8])| {
        name.eq_ignore_ascii_case(DUPLICATE_HEADER.as_bytes()) && value.eq_ignore_ascii_case(b"refuse")
    };
    headers.into_iter().any(refuses)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id<'a>(headers: &[(&'a str, &'a str)]) -> Result<Option<&'a str>, InvalidMessageId> {
        let found = message_id(headers.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())))?;
        Ok(found.map(|id| str::from_utf8(id).unwrap()))
    }

    #[test]
    fn our_header_counts_before_that_of_jetstream() {
        assert_eq!(id(&[("unit", "F")]), Ok(None));
        assert_eq!(id(&[("Nats-Msg-Id", "a")]), Ok(Some("a")));
        assert_eq!(id(&[("Nats-Msg-Id", "a"), ("liftbridge-message-id", "b")]), Ok(Some("b")));
    }

    #[test]
    fn only_our_header_has_a_limit() {
        let long = "x".repeat(MESSAGE_ID_BYTES_MAX + 1);
        assert_eq!(id(&[(MESSAGE_ID_HEADER, &long)]), Err(InvalidMessageId));
        assert_eq!(id(&[(MESSAGE_ID_HEADER, "")]), Err(InvalidMessageId));
        assert_eq!(id(&[("Nats-Msg-Id", &long)]), Ok(Some(&long[..])));
        assert_eq!(id(&[("Nats-Msg-Id", "")]), Ok(None));
    }
}
