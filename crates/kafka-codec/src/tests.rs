use bytes::Bytes;

use crate::messages::{api_versions, metadata, recode};
use crate::*;

/// Each version of each message, as Kafka's own classes encode it.
fn samples() -> impl Iterator<Item = (&'static Api, i16, bool, Bytes)> {
    include_str!("../tests/kafka-messages.txt").lines().filter(|line| !line.starts_with('#')).map(|line| {
        let [name, kind, version, hex] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        (APIS.iter().find(|api| api.name == name).unwrap(), version.parse().unwrap(), kind == "Request", bytes)
    })
}

#[test]
fn every_version_of_every_message_has_the_bytes_that_kafka_writes() {
    let mut count = 0;
    for (api, version, is_request, bytes) in samples() {
        assert_eq!(recode(api, version, is_request, bytes.clone()), Ok(bytes.into()), "{} {version}", api.name);
        count += 1;
    }
    assert_eq!(count, APIS.iter().map(|api| 2 * api.versions.len()).sum::<usize>());
}

#[test]
fn a_message_that_is_cut_off_is_refused_and_a_changed_one_never_panics() {
    for (api, version, is_request, bytes) in samples() {
        for at in 0..bytes.len() {
            assert!(recode(api, version, is_request, bytes.slice(..at)).is_err(), "{} {version} {at}", api.name);
            let mut changed = bytes.to_vec();
            changed[at] ^= 0x80 >> (at % 3);
            let _ = recode(api, version, is_request, changed.into());
        }
    }
}

#[test]
fn the_length_of_an_array_takes_no_memory() {
    let form = metadata::Request::API.form(1);
    let decoded = |count: i32| metadata::Request::decode(Bytes::copy_from_slice(&count.to_be_bytes()), form);
    assert_eq!(decoded(i32::MAX), Err(DecodeError::TooManyElements));
    assert_eq!(decoded(1000), Err(DecodeError::Truncated));
    assert_eq!(decoded(-2), Err(DecodeError::Length));
}

#[test]
fn only_the_response_to_api_versions_has_no_tags_in_its_header() {
    let header = |key, version| RequestHeader { key, version, correlation_id: 7, client_id: "c".to_owned() };
    let versions = header(18, 3).response::<api_versions::Request>(&Default::default()).chunks.concat();
    assert_eq!(versions, [0, 0, 0, 7, 0, 0, 1, 0, 0, 0, 0, 0]);
    let listed = header(3, 9).response::<metadata::Request>(&Default::default()).chunks.concat();
    assert_eq!(listed[..9], [0, 0, 0, 7, 0, 0, 0, 0, 0]);
    assert!(decode_response::<metadata::Request>(&header(3, 9), listed.into()).is_ok());
}
