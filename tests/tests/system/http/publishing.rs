//! Where rows go, and what the answer says about them.

use std::io::Write;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
use liftbridge_client::partition_of_key;
use liftbridge_tests::api::{connect, offsets, open, values};
use serde_json::json;

use super::{STREAM, Site, assert_has, assert_says, lines, list};

pub(super) fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn each_format_is_stored_the_same_by_its_type_and_by_its_path() {
    let site = Site::start(1).await;
    let point = r#"{"measurement":"weather","tags":{"loc":"us"},"fields":{"temp":82}}"#;
    let cases: [(&str, &str, &[u8], &str); 6] = [
        ("csv", "Text/CSV; charset=utf-8", b"id,temp\n007,23.5", r#"{"id":"007","temp":23.5}"#),
        ("lineprotocol", "application/x-influxdb-line-protocol", b"weather,loc=us temp=82 1465839830", point),
        ("msgpack", "application/msgpack", b"\x81\xa2id\x01", r#"{"id":1}"#),
        ("msgpack-columnar", "application/x-msgpack-columnar", b"\x81\xa7columns\x81\xa2id\x91\x02", r#"{"id":2}"#),
        ("json", "application/vnd.api+json", br#"[{"a": 1.10}]"#, r#"{"a": 1.10}"#),
        ("raw", "text/plain", b"two\nlines", "two\nlines"),
    ];
    for (format, media_type, body, _) in cases {
        site.publish("", body).header("content-type", media_type).send().await.json(200);
        site.publish(&format!("/{format}"), body).header("content-type", "image/png").send().await.json(200);
    }
    let stored = site.stored(0).await;
    assert_eq!(stored.len(), 2 * cases.len());
    for (pair, (format, _, _, value)) in stored.chunks(2).zip(cases) {
        assert_eq!(values(pair), [value, value]);
        assert!(pair.iter().all(|message| message.headers["X-Liftbridge-Format"] == format.as_bytes()), "{pair:?}");
    }
}

#[tokio::test]
async fn keys_choose_the_partitions_that_the_rust_client_chooses() {
    let site = Site::start(3).await;
    let keys: Vec<String> = (0..30).map(|number| format!("sensor-{number}")).collect();
    let request = site.publish("/csv?offsets=true", format!("id\n{}", keys.join("\n")));
    let answer = request.header("x-liftbridge-key-field", "id").send().await.json(200);
    let stored = [site.stored(0).await, site.stored(1).await, site.stored(2).await];
    assert_eq!(list(&answer["offsets"]).len(), keys.len());
    for (key, place) in keys.iter().zip(list(&answer["offsets"])) {
        let (partition, offset): (usize, usize) = serde_json::from_value(place.clone()).unwrap();
        assert_eq!(partition, partition_of_key(key.as_bytes(), 3).get() as usize);
        assert_eq!(stored[partition][offset].key, key.as_bytes());
    }
    let ranges = stored.iter().map(Vec::len).enumerate();
    let ranges = ranges.map(|(id, count)| json!({"partition": id, "first": 0, "last": count - 1, "count": count}));
    assert_has(&answer, json!({"published": 30, "partitions": ranges.collect::<Vec<_>>(), "columns": ["id"]}));
}

#[tokio::test]
async fn the_answer_to_csv_names_the_types_and_warns_of_a_mixed_column() {
    let site = Site::start(1).await;
    let body = "city,zip\nLA,90210\nBoston,01234\n";
    let answer = site.publish("/csv", body).send().await.json(200);
    assert_eq!(answer["types"], json!({"city": "text", "zip": "mixed"}));
    assert_eq!(
        answer["warnings"],
        json!(["column `zip` is stored as numbers and text: next time, say `types=zip:text` to get only text"])
    );
    let cured = site.publish("/csv?types=zip:text", body).send().await.json(200);
    assert_eq!(cured["types"], json!({"city": "text", "zip": "text"}));
    assert_eq!(cured.get("warnings"), None);
}

#[tokio::test]
async fn rows_without_a_key_stay_together_and_requests_take_turns() {
    let site = Site::start(3).await;
    for _ in 0..3 {
        site.publish("/json", lines(0..50)).send().await.json(200);
    }
    for partition in 0..3 {
        assert_eq!(values(&site.stored(partition).await), lines(0..50).lines().collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn the_status_says_what_was_waited_for() {
    let site = Site::start(1).await;
    let unacknowledged = site.publish("/raw", "a").header("x-liftbridge-ack-policy", "none").send().await.json(202);
    assert_eq!(unacknowledged, json!({"stream": STREAM, "published": 1}));
    site.publish("/raw?ack=leader&ttl=1h", "b").send().await.json(200);
    site.publish("/raw", "c").header("prefer", "return=minimal").send().await.assert_status(204);
    let stored = open(&mut connect(&site.server).await, offsets(STREAM, 0, 0, 2)).await.unwrap().take(3).await;
    assert_eq!(values(&stored), ["a", "b", "c"]);
    assert!(stored[1].headers.contains_key("Liftbridge-TTL") && !stored[2].headers.contains_key("Liftbridge-TTL"));
}

#[tokio::test]
async fn one_bad_row_refuses_all_unless_bad_rows_are_skipped() {
    let site = Site::start(1).await;
    let body = format!("temp\n1\n{}2\n", "warm\n".repeat(12));
    let refusal = site.publish("/csv?types=temp:number", body.clone()).send().await.refusal(400, "bad_row");
    assert_has(&refusal, json!({"line": 3, "row": 2, "column": "temp", "published": 0, "stored": "no"}));
    site.publish("/csv?types=temp:number&bad_rows=skip", "temp\nwarm\n").send().await.refusal(400, "bad_row");
    assert_eq!(site.stored(0).await, []);

    let answer = site.publish("/csv?types=temp:number&bad_rows=skip", body).send().await.json(200);
    let refused = &answer["refused"];
    assert_eq!((&answer["published"], &refused["count"]), (&json!(2), &json!(12)));
    assert_eq!((list(&refused["first"]).len(), &refused["first"][0]["line"]), (10, &json!(3)));
    assert_eq!(site.stored_values().await, [r#"{"temp":1}"#, r#"{"temp":2}"#]);
    for (outcome, count) in [("published", 2.0), ("bad", 14.0)] {
        let name = format!(r#"liftbridge_http_rows_total{{format="csv",outcome="{outcome}"}}"#);
        assert_eq!(site.server.metric(&name).await, count, "{name}");
    }
}

#[tokio::test]
async fn a_retry_with_an_expected_offset_stores_nothing_twice() {
    let site = Site::start(1).await;
    let publish = |offset: u64| site.publish(&format!("/json?partition=0&expected_offset={offset}"), "1 2 3").send();
    assert_says(&publish(0).await.refusal(400, "bad_parameter"), "concurrency control");
    site.streams("delete weather").await;
    site.streams("create --name weather --optimistic-concurrency-control true").await;
    assert_eq!(publish(0).await.json(200)["published"], 3);
    // With 2, the second row of the request would expect the right offset.
    for wrong in [0, 2, 4] {
        let refusal = publish(wrong).await.refusal(412, "wrong_offset");
        assert_has(&refusal, json!({"next_offset": 3, "published": 0, "stored": "no"}));
    }
    assert_eq!(site.publish("/json?ack=none", "4").send().await.json(400)["stored"], "no");
    assert_has(&publish(3).await.json(200)["partitions"][0], json!({"first": 3, "last": 5}));
    assert_eq!(site.stored_values().await, ["1", "2", "3", "1", "2", "3"]);
}

#[tokio::test]
async fn compressed_bodies_are_stored_whole_or_not_at_all() {
    let site = Site::start(1).await;
    let plain = lines(0..100).into_bytes();
    let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
    let mut deflate = DeflateEncoder::new(Vec::new(), Compression::fast());
    let mut frames = snap::write::FrameEncoder::new(Vec::new());
    for encoder in [&mut zlib as &mut dyn Write, &mut deflate, &mut frames] {
        encoder.write_all(&plain).unwrap();
    }
    let bodies = [
        ("gzip", [gzip(&plain[..101]), gzip(&plain[101..])].concat()),
        ("deflate", zlib.finish().unwrap()),
        ("deflate", deflate.finish().unwrap()),
        ("zstd", zstd::encode_all(&plain[..], 1).unwrap()),
        ("snappy", snap::raw::Encoder::new().compress_vec(&plain).unwrap()),
        ("snappy", frames.into_inner().unwrap()),
    ];
    for (encoding, body) in &bodies {
        let send = |body: &[u8]| site.publish("/json", body.to_vec()).header("content-encoding", encoding).send();
        assert_eq!(send(body).await.json(200)["published"], 100, "{encoding}");
        assert_eq!(send(&body[..body.len() - 3]).await.refusal(400, "bad_body")["stored"], "no", "{encoding}");
    }
    assert_says(&site.publish("/csv", gzip(&plain)).send().await.json(400), "Content-Encoding");
    assert_eq!(site.stored_values().await, lines(0..100).repeat(bodies.len()).lines().collect::<Vec<_>>());
}
