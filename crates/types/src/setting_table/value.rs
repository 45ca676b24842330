//! The value of any setting, and its conversion from and to the typed fields.

use std::time::Duration;

use crate::compression::StreamCompression;
use crate::sync_policy::SyncPolicy;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Number(u64),
    Duration(Duration),
    Flag(bool),
    Compression(StreamCompression),
    Sync(SyncPolicy),
    Text(String),
}

/// The type of a field that holds a setting.
pub(super) trait FieldType: Sized {
    fn into_value(self) -> Value;

    /// `None` if the value has another type.
    fn from_value(value: Value) -> Option<Self>;
}

macro_rules! field_types {
    ($($type:ty => $variant:ident,)*) => {$(
        impl FieldType for $type {
            fn into_value(self) -> Value {
                Value::$variant(self)
            }

            fn from_value(value: Value) -> Option<Self> {
                if let Value::$variant(inner) = value { Some(inner) } else { None }
            }
        }
    )*};
}

field_types! {
    u64 => Number,
    Duration => Duration,
    bool => Flag,
    StreamCompression => Compression,
    SyncPolicy => Sync,
}

impl FieldType for u32 {
    fn into_value(self) -> Value {
        Value::Number(self.into())
    }

    fn from_value(value: Value) -> Option<Self> {
        u64::from_value(value).map(|number| Self::try_from(number).unwrap_or(Self::MAX))
    }
}

/// An applied setting has `None` for no limit. Users write that as 0.
impl<T: FieldType + Default> FieldType for Option<T> {
    fn into_value(self) -> Value {
        self.unwrap_or_default().into_value()
    }

    fn from_value(value: Value) -> Option<Self> {
        T::from_value(value).map(Some)
    }
}
