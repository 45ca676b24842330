//! Avro's container files with one block and no compression, and the few types that manifests have.

use super::FormatError;

const MAGIC: &[u8] = b"Obj\x01";
/// It need not be random, because no reader searches a file with one block for it.
const SYNC_MARKER: &[u8] = b"liftbridge-table";
/// Avro has no checksum without compression. Other readers ignore this entry of the header.
const CHECKSUM_KEY: &str = "liftbridge.crc32";

/// Appends values.
#[derive(Default)]
pub(super) struct Encoder(Vec<u8>);

impl Encoder {
    /// An `int` or a `long`.
    pub(super) fn long(&mut self, value: impl Into<i64>) {
        let value = value.into();
        let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while zigzag >= 0x80 {
            self.0.push(zigzag.to_le_bytes()[0] | 0x80);
            zigzag >>= 7;
        }
        self.0.push(zigzag.to_le_bytes()[0]);
    }

    pub(super) fn count(&mut self, value: u64) {
        self.long(i64::try_from(value).unwrap_or(i64::MAX));
    }

    /// A `string` or `bytes`.
    pub(super) fn bytes(&mut self, value: impl AsRef<[u8]>) {
        self.count(value.as_ref().len() as u64);
        self.0.extend_from_slice(value.as_ref());
    }

    pub(super) fn boolean(&mut self, value: bool) {
        self.0.push(value.into());
    }

    /// Says that a union with `null` has its other branch.
    pub(super) fn some(&mut self) -> &mut Self {
        self.long(1);
        self
    }

    pub(super) fn null(&mut self) {
        self.long(0);
    }

    /// An array or a map.
    pub(super) fn array<T>(&mut self, items: &[T], put: impl Fn(&mut Self, &T)) {
        if !items.is_empty() {
            self.count(items.len() as u64);
            items.iter().for_each(|item| put(self, item));
        }
        self.long(0);
    }
}

/// A whole file with these entries in its header.
pub(super) fn encode_file<T>(
    schema: &serde_json::Value,
    header: &[(&str, String)],
    records: &[T],
    put: impl Fn(&mut Encoder, &T),
) -> Vec<u8> {
    let mut block = Encoder::default();
    records.iter().for_each(|record| put(&mut block, record));
    let own = [
        ("avro.schema", schema.to_string()),
        ("avro.codec", "null".to_owned()),
        (CHECKSUM_KEY, crc32fast::hash(&block.0).to_string()),
    ];

    let mut file = Encoder(MAGIC.to_vec());
    file.array(&[&own[..], header].concat(), |file, (key, value)| {
        file.bytes(key);
        file.bytes(value);
    });
    file.0.extend_from_slice(SYNC_MARKER);
    if !records.is_empty() {
        file.count(records.len() as u64);
        file.bytes(&block.0);
        file.0.extend_from_slice(SYNC_MARKER);
    }
    file.0
}

/// Takes values from the front of some bytes. Each method returns `None` if they are not there.
pub(super) struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    pub(super) fn long<T: TryFrom<i64>>(&mut self) -> Option<T> {
        let length = self.0.iter().take(10).position(|byte| *byte < 0x80)? + 1;
        let zigzag = self.0.split_off(..length)?.iter().rfold(0_u64, |high, byte| high << 7 | u64::from(byte & 0x7f));
        ((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()).try_into().ok()
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.long()?;
        self.0.split_off(..length)
    }

    pub(super) fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }

    pub(super) fn boolean(&mut self) -> Option<bool> {
        self.0.split_off_first().map(|byte| *byte != 0)
    }

    pub(super) fn some(&mut self) -> Option<&mut Self> {
        self.expect(1).map(|()| self)
    }

    pub(super) fn expect(&mut self, value: i64) -> Option<()> {
        (self.long::<i64>()? == value).then_some(())
    }

    pub(super) fn array<T>(&mut self, take: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count: u64 = self.long()?;
        let items = (0..count).map(|_| take(self)).collect::<Option<_>>()?;
        if count > 0 {
            self.expect(0)?;
        }
        Some(items)
    }

    fn skip(&mut self, expected: &[u8]) -> Option<()> {
        self.0 = self.0.strip_prefix(expected)?;
        Some(())
    }
}

/// What [`encode_file`] has written.
pub(super) struct DecodedFile<'a, T> {
    header: Vec<(&'a str, &'a str)>,
    pub(super) records: Vec<T>,
}

impl<'a, T> DecodedFile<'a, T> {
    pub(super) fn new(bytes: &'a [u8], take: impl Fn(&mut Decoder<'a>) -> Option<T>) -> Result<Self, FormatError> {
        Self::parse(Decoder(bytes), take).ok_or_else(|| FormatError::because("it is not as a server has written it"))
    }

    fn parse(mut file: Decoder<'a>, take: impl Fn(&mut Decoder<'a>) -> Option<T>) -> Option<Self> {
        file.skip(MAGIC)?;
        let mut decoded = Self { header: file.array(|file| Some((file.text()?, file.text()?)))?, records: Vec::new() };
        file.skip(SYNC_MARKER)?;
        let mut count = 0_u64;
        let mut block = Decoder(&[]);
        if !file.0.is_empty() {
            count = file.long()?;
            block = Decoder(file.bytes()?);
            file.skip(SYNC_MARKER)?;
        }
        (decoded.header_entry(CHECKSUM_KEY)?.parse() == Ok(crc32fast::hash(block.0))).then_some(())?;
        decoded.records = (0..count).map(|_| take(&mut block)).collect::<Option<_>>()?;
        (block.0.is_empty() && file.0.is_empty()).then_some(decoded)
    }

    pub(super) fn header_entry(&self, key: &str) -> Option<&'a str> {
        self.header.iter().find(|(own, _)| *own == key).map(|(_, value)| *value)
    }
}

/// A field of a record in a schema, with Iceberg's id.
pub(super) fn required(id: i32, name: &str, avro_type: impl Into<serde_json::Value>) -> serde_json::Value {
    serde_json::json!({ "name": name, "type": avro_type.into(), "field-id": id })
}

/// The same for a field that may be null.
pub(super) fn optional(id: i32, name: &str, avro_type: impl Into<serde_json::Value>) -> serde_json::Value {
    serde_json::json!({ "name": name, "type": ["null", avro_type.into()], "default": null, "field-id": id })
}

pub(super) fn record(name: &str, fields: &[serde_json::Value]) -> serde_json::Value {
    serde_json::json!({ "type": "record", "name": name, "fields": fields })
}
