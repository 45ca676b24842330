//! Any bytes as the files of an Iceberg table, as the name of one, and as lines that become its rows.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use liftbridge_metadata_raft::TableObject;
use liftbridge_tables::iceberg::{
    Added, Converter, DataFile, Join, TableColumns, TableMetadata, decode_manifest, decode_manifest_list,
};
use liftbridge_tables::{Content, Row};
use liftbridge_types::{Offset, Timestamp};

fn convert(values: &[&[u8]]) -> Vec<DataFile> {
    let mut converter = Converter::new(TableColumns::default(), &BTreeMap::new(), 1 << 20);
    let mut files = Vec::new();
    for value in values {
        let row = Row {
            partition: 0,
            offset: Offset::new(0),
            time: Timestamp::EPOCH,
            producer_time: None,
            key: Some(value),
            decoded_key: None,
            headers: Vec::new(),
            content: Content::Plain(value),
        };
        while converter.add(&row).expect("no value is refused") != Added::Yes {
            files.extend(converter.finish().expect("memory takes all"));
            converter.settle();
        }
    }
    files.extend(converter.finish().expect("memory takes all"));
    files
}

fuzz_target!(|data: &[u8]| {
    drop((decode_manifest(data), decode_manifest_list(data)));
    if let Ok(mut metadata) = TableMetadata::decode(data) {
        metadata.expire(Some(Timestamp::EPOCH));
        assert_eq!(TableMetadata::decode(&metadata.encode()).map(|read| read.totals()), Ok(metadata.totals()));
    }
    if let Ok(object) = String::from_utf8_lossy(data).parse::<TableObject>() {
        assert_eq!(object.to_string().as_bytes(), data);
    }

    let values = Vec::from_iter(data.split(|byte| *byte == b'\n'));
    let files = convert(&values);
    assert_eq!(files.iter().map(|file| file.summary.rows).sum::<u64>(), values.len() as u64);
    let last = files.last().expect("there is at least one line");
    let mut join = Join::new(vec![last.content.clone(); 2], last.columns_version).expect("a file is like itself");
    let joined = std::iter::repeat_with(|| join.step().expect("the files are whole")).flatten().next();
    assert_eq!(joined.map(|file| file.summary.rows), Some(2 * last.summary.rows));
});
