//! Reads MessagePack token by token. A length in the data is only compared with the input, and never allocated.

use rmp::Marker;

use crate::bad_row::Fault;
use crate::syntax::{Input, Step};
use crate::text_decoder::{SIGNATURE_BYTES, why_no_text};

/// A value, or the start of an array or a map.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Token<'a> {
    Nil,
    Boolean(bool),
    Unsigned(u64),
    Signed(i64),
    Float32(f32),
    Float64(f64),
    /// It should be UTF-8, but old encoders send bytes this way.
    Text(&'a [u8]),
    Binary(&'a [u8]),
    Extension(i8, &'a [u8]),
    /// The number of elements that follow.
    Array(u32),
    /// The number of pairs that follow.
    Map(u32),
}

/// Why a value was not read.
#[derive(Debug)]
pub(super) enum Stop {
    /// The input ends within it.
    Short,
    /// This byte is not MessagePack, so the end of the value is not known.
    Invalid(usize),
    /// It is valid, and cannot become a message.
    Bad(Box<Fault>),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Bad(Box::new(fault))
    }
}

impl Stop {
    /// The step that ends the body, or waits for more of it. `at` is where the value begins.
    pub(super) fn into_fatal(self, input: Input<'_>, at: usize) -> Step {
        match self {
            Self::Short if !input.is_last => Step::Short,
            Self::Short => Step::fatal(Fault::new("the body ends within a value"), at),
            Self::Invalid(at) => Step::fatal(Fault::new("this is not MessagePack"), at),
            Self::Bad(fault) => Step::fatal(*fault, at),
        }
    }
}

/// The step for a body that is compressed or another kind of file. No row begins like these.
pub(super) fn refuse_other_file(input: Input<'_>) -> Option<Step> {
    if input.bytes.len() < SIGNATURE_BYTES && !input.is_last {
        return Some(Step::Short);
    }
    why_no_text(input.bytes).map(|reason| Step::fatal(Fault::new(reason), 0))
}

/// A position in the input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) at: usize,
}

impl<'a> Reader<'a> {
    #[inline]
    pub(super) fn token(&mut self) -> Result<Token<'a>, Stop> {
        let [first] = self.array()?;
        Ok(match Marker::from_u8(first) {
            Marker::Null => Token::Nil,
            Marker::True => Token::Boolean(true),
            Marker::False => Token::Boolean(false),
            Marker::FixPos(number) => Token::Unsigned(number.into()),
            Marker::U8 => Token::Unsigned(self.length::<1>()?.into()),
            Marker::U16 => Token::Unsigned(self.length::<2>()?.into()),
            Marker::U32 => Token::Unsigned(self.length::<4>()?.into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.array()?)),
            Marker::FixNeg(number) => Token::Signed(number.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.array()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.array()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.array()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.array()?)),
            Marker::F32 => Token::Float32(f32::from_be_bytes(self.array()?)),
            Marker::F64 => Token::Float64(f64::from_be_bytes(self.array()?)),
            Marker::FixStr(length) => Token::Text(self.take(length.into())?),
            Marker::Str8 => Token::Text(self.sized::<1>()?),
            Marker::Str16 => Token::Text(self.sized::<2>()?),
            Marker::Str32 => Token::Text(self.sized::<4>()?),
            Marker::Bin8 => Token::Binary(self.sized::<1>()?),
            Marker::Bin16 => Token::Binary(self.sized::<2>()?),
            Marker::Bin32 => Token::Binary(self.sized::<4>()?),
            Marker::FixArray(count) => Token::Array(count.into()),
            Marker::Array16 => Token::Array(self.length::<2>()?),
            Marker::Array32 => Token::Array(self.length::<4>()?),
            Marker::FixMap(count) => Token::Map(count.into()),
            Marker::Map16 => Token::Map(self.length::<2>()?),
            Marker::Map32 => Token::Map(self.length::<4>()?),
            Marker::FixExt1 => self.extension(1)?,
            Marker::FixExt2 => self.extension(2)?,
            Marker::FixExt4 => self.extension(4)?,
            Marker::FixExt8 => self.extension(8)?,
            Marker::FixExt16 => self.extension(16)?,
            Marker::Ext8 => self.length::<1>().and_then(|length| self.extension(length))?,
            Marker::Ext16 => self.length::<2>().and_then(|length| self.extension(length))?,
            Marker::Ext32 => self.length::<4>().and_then(|length| self.extension(length))?,
            Marker::Reserved => return Err(Stop::Invalid(self.at - 1)),
        })
    }

    /// The next token, which stays unread.
    pub(super) fn peek(mut self) -> Result<Token<'a>, Stop> {
        self.token()
    }

    /// Passes one value, however deeply it is nested.
    pub(super) fn skip(&mut self) -> Result<(), Stop> {
        let mut left: u64 = 1;
        while left > 0 {
            left = (left - 1).saturating_add(match self.token()? {
                Token::Array(count) => count.into(),
                Token::Map(count) => 2 * u64::from(count),
                _ => 0,
            });
        }
        Ok(())
    }

    fn extension(&mut self, length: u32) -> Result<Token<'a>, Stop> {
        Ok(Token::Extension(i8::from_be_bytes(self.array()?), self.take(length)?))
    }

    fn sized<const N: usize>(&mut self) -> Result<&'a [u8], Stop> {
        self.length::<N>().and_then(|length| self.take(length))
    }

    fn length<const N: usize>(&mut self) -> Result<u32, Stop> {
        Ok(self.array::<N>()?.into_iter().fold(0, |number, byte| number << 8 | u32::from(byte)))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        let bytes = self.bytes[self.at..].first_chunk().ok_or(Stop::Short)?;
        self.at += N;
        Ok(*bytes)
    }

    fn take(&mut self, length: u32) -> Result<&'a [u8], Stop> {
        let bytes = self.bytes[self.at..].get(..length as usize).ok_or(Stop::Short)?;
        self.at += bytes.len();
        Ok(bytes)
    }
}
