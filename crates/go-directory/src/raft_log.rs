//! The commands in `raft/raft.db`. Most clusters never took a snapshot, so only these have the settings of streams.

use bytes::Buf;
use rmp::Marker;

use crate::bolt;

/// The type of an entry that has a command for the metadata.
const COMMAND: u64 = 0;

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The index and bytes of each command, in order. `None` if the file is damaged.
pub(crate) fn commands(file: &[u8]) -> Option<Vec<(u64, &[u8])>> {
    let mut commands = Vec::new();
    for (mut key, mut entry) in bolt::bucket(file, b"logs")? {
        let (index, mut kind, mut data) = (key.try_get_u64().ok()?, None, None);
        for _ in 0..rmp::decode::read_map_len(&mut entry).ok()? {
            match (value(&mut entry)?, value(&mut entry)?) {
                (Value::Bytes(b"Type"), Value::Number(number)) => kind = Some(number),
                (Value::Bytes(b"Data"), Value::Bytes(bytes)) => data = Some(bytes),
                _ => {}
            }
        }
        commands.extend(data.filter(|_| kind == Some(COMMAND)).map(|data| (index, data)));
    }
    Some(commands)
}

/// Reads one of the values of `MessagePack` that an entry has.
fn value<'a>(bytes: &mut &'a [u8]) -> Option<Value<'a>> {
    let marker = Marker::from_u8(bytes.try_get_u8().ok()?);
    let mut number = |width| bytes.try_get_uint(width).ok();
    let length = match marker {
        Marker::FixPos(number) => return Some(Value::Number(number.into())),
        Marker::U8 | Marker::I8 => return number(1).map(Value::Number),
        Marker::U16 | Marker::I16 => return number(2).map(Value::Number),
        Marker::U32 | Marker::I32 => return number(4).map(Value::Number),
        Marker::U64 | Marker::I64 => return number(8).map(Value::Number),
        Marker::Null => 0,
        Marker::FixStr(length) => length.into(),
        Marker::Str8 | Marker::Bin8 => number(1)?,
        Marker::Str16 | Marker::Bin16 => number(2)?,
        Marker::Str32 | Marker::Bin32 => number(4)?,
        // Times are extensions in some versions. The length does not count the type.
        Marker::FixExt4 => 5,
        Marker::FixExt8 => 9,
        Marker::Ext8 => number(1)? + 1,
        _ => return None,
    };
    bytes.split_off(..usize::try_from(length).ok()?).map(Value::Bytes)
}
