//! Remembers the names of an object from one row to the next.
//!
//! Line protocol and MessagePack repeat their names in every row. A name that stands where it stood in the row before
//! needs no search for its end, no escapes and no comparison with the other names.

use std::ops::Range;

use crate::bad_row::Fault;
use crate::json_text::check_names;

/// The most bytes of a remembered name, as the sender wrote it and as JSON. Copies of a fixed size need no call.
const NAME_BYTES_MAX: usize = 32;
/// How many names of an object are remembered.
const NAMES_MAX: usize = 256;

/// The first names of the object before, in their order. No two of them are equal.
#[derive(Debug, Default)]
pub(crate) struct KnownNames {
    known: Vec<Known>,
    /// The places of the present object's names in its JSON, without their quotes.
    places: Vec<Range<usize>>,
    /// How many of the present object's first names were known.
    repeated: usize,
    /// How many of `known` are checked against each other.
    checked: usize,
}

#[derive(Debug)]
struct Known {
    written: Padded,
    /// The comma if one is needed, the name in quotes, and the colon.
    json: Padded,
}

#[derive(Debug)]
struct Padded {
    bytes: [u8; NAME_BYTES_MAX],
    length: usize,
}

impl Padded {
    fn new(text: &[u8]) -> Option<Self> {
        let mut bytes = [0; NAME_BYTES_MAX];
        bytes.get_mut(..text.len())?.copy_from_slice(text);
        Some(Self { bytes, length: text.len() })
    }

    #[inline]
    fn begins(&self, input: &[u8]) -> bool {
        match (input.first_chunk(), self.bytes.first_chunk()) {
            (Some(input), Some(own)) if self.length < 16 => {
                (u128::from_le_bytes(*input) ^ u128::from_le_bytes(*own)).trailing_zeros() as usize >= 8 * self.length
            }
            _ => input.starts_with(&self.bytes[..self.length]),
        }
    }
}

impl KnownNames {
    /// Begins the next object.
    pub(crate) fn begin(&mut self) {
        // The object before may have failed before its names were checked.
        self.known.truncate(self.checked);
        self.places.clear();
        self.repeated = 0;
    }

    /// If `input` begins with the name that is expected next, writes it and returns its length in `input`.
    #[inline]
    pub(crate) fn write_expected(&mut self, input: &[u8], json: &mut Vec<u8>) -> Option<usize> {
        let known = self.known.get(self.places.len()).filter(|known| known.written.begins(input))?;
        let (start, end) = (json.len() + usize::from(self.repeated > 0), json.len() + known.json.length);
        json.extend_from_slice(&known.json.bytes);
        json.truncate(end);
        self.places.push(start + 1..end - 2);
        self.repeated += 1;
        Some(known.written.length)
    }

    /// Takes back the name that [`Self::write_expected`] has just written.
    pub(crate) fn take_back(&mut self, json: &mut Vec<u8>) {
        if let Some(place) = self.places.pop() {
            self.repeated -= 1;
            json.truncate(place.start - 1 - usize::from(self.repeated > 0));
        }
    }

    /// Notes a name that was not expected. `json` ends with its colon, and `place` is the name in it. `written` is
    /// the name in the input, if the same bytes always give the same JSON.
    pub(crate) fn add(&mut self, written: Option<&[u8]>, json: &[u8], place: Range<usize>) {
        let number = self.places.len();
        self.known.truncate(number);
        self.checked = self.checked.min(number);
        let as_json = &json[place.start - 1 - usize::from(number > 0)..];
        if self.known.len() == number
            && number < NAMES_MAX
            && let Some((written, json)) = written.and_then(Padded::new).zip(Padded::new(as_json))
        {
            self.known.push(Known { written, json });
        }
        self.places.push(place);
    }

    /// The place of the last name in the JSON.
    pub(crate) fn last(&self) -> Range<usize> {
        self.places.last().cloned().unwrap_or_default()
    }

    /// Ends the object. Refuses it if it has a name twice.
    #[inline]
    pub(crate) fn end(&mut self, json: &[u8]) -> Result<(), Fault> {
        if self.repeated < self.places.len() {
            check_names(json, &mut self.places)?;
            self.checked = self.known.len();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::testing::in_pieces;
    use crate::{Layout, LineProtocolOptions, Options};

    const NAMES: [&str; 6] = ["a", "b", "ab", "a_base64", "a\\ \"b", "a_name_that_is_too_long_to_be_remembered"];

    /// Checks that rows give the same messages and faults in one body as each one does alone.
    fn assert_same_as_alone(layout: Layout, rows: &[Vec<u8>]) {
        let options = Options::new(layout);
        let parse = |body: &[u8]| -> Vec<_> {
            let rows = in_pieces(&options, body, usize::MAX).into_iter();
            rows.map(|row| row.map_err(|bad| (bad.column, bad.reason))).collect()
        };
        assert_eq!(parse(&rows.concat()), rows.iter().flat_map(|row| parse(row)).collect::<Vec<_>>());
    }

    /// The numbers of the name and of the value of each member, for several rows.
    fn rows() -> impl Strategy<Value = Vec<Vec<(usize, usize)>>> {
        prop::collection::vec(prop::collection::vec((0..NAMES.len(), 0..4_usize), 1..4), 1..40)
    }

    proptest! {
        #[test]
        fn a_line_does_not_depend_on_the_lines_before(rows in rows()) {
            let line = |members: &Vec<(usize, usize)>| {
                let member = |&(name, value): &(usize, usize)| format!("{}={}", NAMES[name], ["1", "2i", "t", ""][value]);
                let members: Vec<String> = members.iter().map(member).collect();
                format!("m,{} {}\n", members[0], members.join(",")).into_bytes()
            };
            let rows: Vec<_> = rows.iter().map(line).collect();
            assert_same_as_alone(Layout::LineProtocol(LineProtocolOptions::default()), &rows);
        }

        #[test]
        fn a_map_does_not_depend_on_the_maps_before(rows in rows()) {
            // A number, bytes, a map, and a map with a name twice.
            let values: [&[u8]; 4] = [b"\x01", b"\xc4\x01x", b"\x81\xa1a\x01", b"\x82\xa1a\x01\xa1a\x02"];
            let map = |members: &Vec<(usize, usize)>| {
                let mut map = vec![0x80 + u8::try_from(members.len()).unwrap()];
                for &(name, value) in members {
                    rmp::encode::write_str(&mut map, NAMES[name]).unwrap();
                    map.extend(values[value]);
                }
                map
            };
            assert_same_as_alone(Layout::Msgpack, &rows.iter().map(map).collect::<Vec<_>>());
        }
    }
}
