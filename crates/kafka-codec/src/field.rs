//! The types of fields.

use bytes::Bytes;

use crate::form::Form;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// A value in a message, or a whole message.
pub trait Field: Sized {
    /// Reads the value.
    ///
    /// # Errors
    /// When the next bytes are no such value.
    fn read(reader: &mut Reader) -> Result<Self, DecodeError>;

    /// Writes the value.
    fn write(&self, writer: &mut Writer);

    /// Reads the value from the start of `bytes`.
    ///
    /// # Errors
    /// When they begin with no such value.
    fn decode(bytes: Bytes, form: Form) -> Result<Self, DecodeError> {
        Self::read(&mut Reader::new(bytes, form))
    }

    /// The bytes of the value alone.
    fn encode(&self, form: Form) -> Vec<u8> {
        let mut writer = Writer::new(form);
        self.write(&mut writer);
        writer.into_chunks().concat()
    }
}

/// The id of a topic. Zero means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub u128);

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Field for $number {
            fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                reader.array().map(Self::from_be_bytes)
            }

            fn write(&self, writer: &mut Writer) {
                writer.put(&self.to_be_bytes());
            }
        }
    )*};
}

numbers!(i8, i16, u16, i32, i64, u128);

/// A floating-point number. It is kept as its bits, so that messages can be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Double(i64);

impl Double {
    /// The field with this value.
    pub const fn new(value: f64) -> Self {
        Self(value.to_bits().cast_signed())
    }

    /// Its value.
    pub const fn get(self) -> f64 {
        f64::from_bits(self.0.cast_unsigned())
    }
}

impl Field for Double {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        i64::read(reader).map(Self)
    }

    fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
    }
}

impl Field for bool {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        i8::read(reader).map(|byte| byte != 0)
    }

    fn write(&self, writer: &mut Writer) {
        i8::from(*self).write(writer);
    }
}

impl Field for Uuid {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        u128::read(reader).map(Self)
    }

    fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
    }
}

impl Field for Option<String> {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let Some(length) = reader.text_length()? else { return Ok(None) };
        String::from_utf8(reader.take(length)?.into()).map(Some).map_err(|_| DecodeError::NotUtf8)
    }

    fn write(&self, writer: &mut Writer) {
        writer.put_text(self.as_deref());
    }
}

/// Some clients send null where the schema has none. It is read as empty, here and for bytes and arrays.
impl Field for String {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Option::read(reader).map(Option::unwrap_or_default)
    }

    fn write(&self, writer: &mut Writer) {
        writer.put_text(Some(self));
    }
}

impl Field for Bytes {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let length = reader.length()?.unwrap_or_default();
        reader.take(length)
    }

    fn write(&self, writer: &mut Writer) {
        writer.put_length(Some(self.len()));
        writer.put_shared(self);
    }
}

impl<T: Field> Field for Option<Vec<T>> {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let Some(count) = reader.length()? else { return Ok(None) };
        reader.count_elements(count)?;
        (0..count).map(|_| T::read(reader)).collect::<Result<_, _>>().map(Some)
    }

    fn write(&self, writer: &mut Writer) {
        match self {
            Some(elements) => elements.write(writer),
            None => writer.put_length(None),
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Option::read(reader).map(Option::unwrap_or_default)
    }

    fn write(&self, writer: &mut Writer) {
        writer.put_length(Some(self.len()));
        self.iter().for_each(|element| element.write(writer));
    }
}
