//! Messages of a few bytes that stand for much JSON.

use data_encoding::BASE64;

use super::*;

/// An array of 131,072 nulls, which has 655 kB as JSON.
const NULLS: [u8; 4] = [0x80, 0x80, 0x10, 0];

async fn with_messages(count: usize) -> Teams {
    let teams = Teams::start().await;
    let id = teams.register("ada-in-value", "AVRO", json!({ "type": "array", "items": "null" })).await;
    let message = json!({ "value_base64": BASE64.encode(&[&id[..], &NULLS].concat()) });
    teams.post("ada", "/v1/streams/ada-in/publish/json?as=messages", vec![message; count].into()).await.json(200);
    teams
}

#[tokio::test]
async fn a_decoded_take_ends_at_its_size_and_the_other_messages_lose_no_try() {
    let teams = with_messages(5).await;
    teams.run("ada", "queues create ada-q --streams ada-in --lock 1h").await;
    let mut offsets = Vec::new();
    while offsets.len() < 5 {
        let taken =
            teams.post("ada", "/v1/queues/ada-q/take?limit=1000&wait=60&values=decoded", json!({})).await.json(200);
        let messages = taken["messages"].as_array().unwrap();
        assert!((1..=2).contains(&messages.len()), "{} messages", messages.len());
        for message in messages {
            assert_eq!(message["tries"], 1);
            assert_eq!(message["json"].as_array().unwrap().len(), 131_072);
            offsets.push(message["offset"].as_u64().unwrap());
        }
    }
    offsets.sort_unstable();
    assert_eq!(offsets, [0, 1, 2, 3, 4]);
}

#[tokio::test]
async fn a_search_stops_within_its_first_window_and_offers_to_go_on() {
    let teams = with_messages(8000).await;
    let page = teams.get("ada", "/console/api/messages?stream=ada-in&from=earliest&text=zzz").await.json(200);
    assert_eq!(page["at_end"], false, "{page}");
    assert_ne!(page["next"], page["start"]);
}
