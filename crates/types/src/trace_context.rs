//! The context of a trace, as the W3C's `traceparent` header carries it.

use std::fmt;

/// The header that names the trace and the span of a message or a request.
pub const TRACEPARENT: &str = "traceparent";
/// The header with the data of tracing vendors.
pub const TRACESTATE: &str = "tracestate";

/// The length of version 0, which later versions begin with.
const TEXT_BYTES: usize = 55;

/// One span of one trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The id of the trace. Never all zeros.
    pub trace: [u8; 16],
    /// The id of the span. Never all zeros.
    pub span: [u8; 8],
    /// Whether the trace is recorded.
    pub is_sampled: bool,
}

impl TraceContext {
    /// Reads the value of a `traceparent` header. `None` if it is malformed.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (text, rest) = text.trim_ascii().split_at_checked(TEXT_BYTES)?;
        let mut parts = text.split(|byte| *byte == b'-');
        let [version] = hex(parts.next()?)?;
        let (trace, span, [flags]) = (hex(parts.next()?)?, hex(parts.next()?)?, hex(parts.next()?)?);
        let ends_well = rest.is_empty() || (version > 0 && rest.starts_with(b"-"));
        let is_valid = ends_well && version != 0xff && trace != [0; 16] && span != [0; 8];
        is_valid.then_some(Self { trace, span, is_sampled: flags & 1 == 1 })
    }

    /// The id of the trace, as tracing tools show it.
    pub fn trace_id(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.trace))
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{}-{:016x}-{:02x}", self.trace_id(), u64::from_be_bytes(self.span), u8::from(self.is_sampled))
    }
}

/// Whether a header has this name. NATS clients often write it with a capital letter.
#[inline]
pub fn is_traceparent(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(TRACEPARENT.as_bytes())
}

fn hex<const BYTES: usize>(digits: &[u8]) -> Option<[u8; BYTES]> {
    let value = |digit: u8| match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    };
    let mut bytes = [0; BYTES];
    for (byte, [high, low]) in bytes.iter_mut().zip(digits.as_chunks().0) {
        *byte = value(*high)? << 4 | value(*low)?;
    }
    (digits.len() == 2 * BYTES).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn the_example_of_the_standard_is_read_and_written() {
        let context = TraceContext::parse(EXAMPLE.as_bytes()).unwrap();
        assert!(context.is_sampled);
        assert_eq!(context.to_string(), EXAMPLE);
        let later_version = format!("01{}-more", &EXAMPLE[2..]);
        assert_eq!(TraceContext::parse(later_version.as_bytes()), Some(context));
    }

    #[test]
    fn a_malformed_context_counts_as_none() {
        let changed = [
            EXAMPLE.to_uppercase(),
            format!("{EXAMPLE}-more"),
            format!("ff{}", &EXAMPLE[2..]),
            EXAMPLE.replace("00f067aa0ba902b7", "0000000000000000"),
            EXAMPLE.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
            EXAMPLE.replace("6-0", "-60"),
            EXAMPLE.replace('f', "é"),
        ];
        let cut = (0..EXAMPLE.len()).map(|end| EXAMPLE[..end].to_owned());
        for text in changed.into_iter().chain(cut) {
            assert_eq!(TraceContext::parse(text.as_bytes()), None, "{text}");
        }
    }
}
