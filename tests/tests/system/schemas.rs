//! Schemas on real servers, through the Rust client and the command line.

use std::fmt::Display;

use futures_util::StreamExt;
use futures_util::future::join_all;
use liftbridge_client::{
    AckPolicy, CheckChanges, Client, NewSchema, NewStream, Outgoing, PublishError, Record, SchemaCheck,
    SchemaDefinition, SchemaName, SchemaType, Start, Subscribe,
};
use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, next_check, within};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http::client;

const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "zip", "type": "string"}, {"name": "count", "type": "int"}]}"#;
/// Avro's bytes for the zip `a` and the count 3, behind the id 1.
const GOOD: &[u8] = b"\0\0\0\0\x01\x02a\x06";
/// The same without the count.
const CUT_OFF: &[u8] = b"\0\0\0\0\x01\x02a";
const MONEY: &str = r#"syntax = "proto3"; package shop; message Money { int32 cents = 1; }"#;
const BILL: &str = r#"syntax = "proto3"; package shop; import "money.proto"; message Bill { Money total = 1; }"#;

/// One server, and a directory for files.
struct Shop {
    server: Server,
    directory: TempDir,
}

impl Shop {
    async fn start_in(directory: TempDir) -> Self {
        Self { server: Server::start(&directory.path().join("data")).await, directory }
    }

    async fn empty() -> Self {
        Self::start_in(TempDir::new().unwrap()).await
    }

    /// Has the stream `orders`, whose values must fit `ORDER`.
    async fn with_orders() -> Self {
        let shop = Self::empty().await;
        shop.run("streams create orders").await;
        let put = shop.run(format!("schemas put orders-value {}", shop.file("order.avsc", ORDER))).await;
        assert_eq!(put, "subject `orders-value`: id 1, version 1\n");
        shop.run("streams alter orders --schema-check full").await;
        shop
    }

    /// Adds `bills-value`, which refers to a subject that sorts behind it.
    async fn put_bills(&self) {
        self.run(format!("schemas put money {}", self.file("money.proto", MONEY))).await;
        let bill = self.file("bill.proto", BILL);
        self.run(format!("schemas put bills-value {bill} --reference money.proto=money")).await;
    }

    /// Writes a file, and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    async fn try_run(&self, line: impl Display) -> Ran {
        admin(&self.server, &Vec::from_iter(line.to_string().split_whitespace())).await
    }

    async fn run(&self, line: impl Display) -> String {
        self.try_run(line).await.succeeded()
    }

    /// The objects that a command prints.
    async fn json(&self, line: impl Display) -> Vec<Value> {
        let output = self.run(format!("--format json {line}")).await;
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    async fn rows(&self, stream: &str) -> Vec<Value> {
        self.json(format!("subscribe {stream} --decode --values")).await
    }

    async fn post(&self, path: &str, body: &str) -> String {
        post(&self.server, path, body).await
    }
}

/// Returns the whole answer.
async fn post(server: &Server, path: &str, body: &str) -> String {
    let (host, length) = (server.http, body.len());
    let head = format!("POST {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: {length}");
    let (mut stream, mut answer) = (TcpStream::connect(host).await.unwrap(), String::new());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    within("an HTTP answer", stream.read_to_string(&mut answer)).await.unwrap();
    answer
}

async fn client_of(server: &Server) -> Client {
    Client::builder([server.grpc.to_string()]).connect().await.unwrap()
}

#[track_caller]
fn assert_fails(ran: &Ran, part: &str) {
    assert!(ran.code == 1 && ran.stderr.contains(part), "`{part}` is missing, code {}: {}", ran.code, ran.stderr);
}

#[track_caller]
fn assert_names_count(error: &PublishError) {
    let is_named = error.to_string().contains("orders-value version 1, field `count`");
    assert!(is_named && !error.retryable(), "{error:?}");
}

#[tokio::test]
async fn csv_from_http_is_stored_as_avro_and_read_as_json_also_after_a_kill() {
    let shop = Shop::with_orders().await;
    let answer = shop.post("/v1/streams/orders/publish/csv", "zip,count\na,3\n42,007\n").await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(r#""schema_id":1"#), "{answer}");
    shop.server.kill().await;

    let shop = Shop::start_in(shop.directory).await;
    assert!(shop.run("subscribe orders --decode").await.contains(r#"{"zip":"42","count":7}"#));
    let client = client_of(&shop.server).await;
    let mut messages = client.subscribe(Subscribe::new("orders").start(Start::Earliest)).await.unwrap();
    let first = messages.next().await.unwrap().unwrap();
    assert_eq!((first.schema_id(), &first.value[..]), (Some(1), GOOD));
    assert_names_count(&client.publish("orders", Outgoing::new(CUT_OFF)).await.unwrap_err());
    let put = shop.json(format!("schemas put money {}", shop.file("money.proto", MONEY))).await;
    assert_eq!(put, [json!({"subject": "money", "id": 2, "version": 1})]);

    let printed = shop.run("--format json subscribe orders --decode").await;
    let answer = shop.post("/v1/streams/orders/publish/json?as=messages", &printed).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let rows = shop.rows("orders").await;
    assert_eq!(rows[..2], rows[2..]);
}

#[tokio::test]
async fn the_command_line_encodes_csv_and_json_and_a_bad_row_stores_nothing() {
    let shop = Shop::with_orders().await;
    let publish = async |flags: &str, text: &str| {
        shop.try_run(format!("publish orders {flags} --file {}", shop.file("rows", text))).await
    };
    assert_fails(&publish("--csv", "zip,count\na,1\nb,1.5\n").await, "line 3, column `count`");
    assert_fails(&publish("--csv", "zip,count,note\na,1,x\n").await, "note");
    assert_fails(&publish("--encode", "{\"zip\":\"a\",\"count\":1}\n{\"zip\":\"a\"}\n").await, "line 2: field `count`");
    assert_fails(&publish("", "{\"zip\":\"a\",\"count\":1}\n").await, "not with a schema id");
    publish("--csv --key-column zip --extra drop", "zip,count,note\n42,007,x\n").await.succeeded();
    publish("--encode", &shop.run("subscribe orders --decode --values").await).await.succeeded();
    let row = json!({"zip": "42", "count": 7});
    assert_eq!(shop.rows("orders").await, [row.clone(), row.clone()]);
    let first = &shop.json("subscribe orders --decode").await[0];
    let shown = [&first["key"], &first["json"], &first["schema_id"], &first["headers"]];
    assert_eq!(shown, [&json!("42"), &row, &json!(1), &json!({"X-Liftbridge-Format": "csv"})]);

    shop.put_bills().await;
    shop.run("streams create bills --schema-check id").await;
    shop.run(format!("publish bills --csv --file {}", shop.file("bills.csv", "total.cents\n250\n"))).await;
    assert_eq!(shop.rows("bills").await, [json!({"total": {"cents": 250}})]);
}

#[tokio::test]
async fn a_message_that_cannot_be_decoded_does_not_end_the_read() {
    let shop = Shop::with_orders().await;
    shop.run("streams alter orders --schema-failures count").await;
    let checks = &shop.json("streams describe orders").await[0]["schemas"];
    assert_eq!([&checks["check"], &checks["subject"], &checks["failures"]], ["full", "%-value", "count"]);
    let client = client_of(&shop.server).await;
    for value in [b"text", CUT_OFF, b"\0\0\0\0\x09", GOOD] {
        client.publish("orders", Outgoing::new(value).ack(AckPolicy::All)).await.unwrap();
    }
    let read = shop.json("subscribe orders --decode").await;
    for (message, part) in read.iter().zip(["not with a schema id", "field `count`", "does not have schema 9"]) {
        assert!(message["value"].is_string() && message["decode_error"].as_str().unwrap().contains(part), "{message}");
    }
    assert_eq!(read[3]["json"], json!({"zip": "a", "count": 3}));

    shop.run(format!("publish orders --csv --file {}", shop.file("rows.csv", "zip,count\na,many\na,3\n"))).await;
    let read = shop.json("subscribe orders --decode --from offset:4").await;
    assert!(read[0]["decode_error"].is_string() && read[1]["schema_id"] == 1, "{read:?}");
}

#[tokio::test]
async fn a_refusal_names_the_field_and_the_messages_around_it_are_stored() {
    let shop = Shop::with_orders().await;
    let client = client_of(&shop.server).await;
    assert_names_count(&client.publish("orders", Outgoing::new(CUT_OFF)).await.unwrap_err());
    client.publish("orders", Outgoing::new(GOOD)).await.unwrap();

    let (producer, mut acks) = (client.producer(), Vec::new());
    for value in [GOOD, CUT_OFF, GOOD] {
        acks.push(producer.publish("orders", Outgoing::new(value)).await.unwrap());
    }
    let outcomes = within("the acks", join_all(acks)).await;
    assert!(outcomes[0].is_ok() && outcomes[2].is_ok(), "{outcomes:?}");
    assert_names_count(outcomes[1].as_ref().unwrap_err());

    // This producer keeps nothing for single messages, so a refusal is that of a whole batch.
    let producer = client.producer_for("orders").ack(AckPolicy::All).build().await.unwrap();
    assert_names_count(&producer.send(Record::new(CUT_OFF)).await.unwrap().await.unwrap_err());
    producer.send(Record::new(GOOD)).await.unwrap().await.unwrap();
    assert_eq!(shop.rows("orders").await, vec![json!({"zip": "a", "count": 3}); 4]);
}

#[tokio::test]
async fn a_check_that_would_refuse_all_messages_gets_a_warning() {
    let shop = Shop::with_orders().await;
    for (line, reason) in [
        ("alter orders --schema-check plain", "cannot work with Avro"),
        ("alter orders --schema-check full --schema-key-check plain", "`orders-key`"),
        ("create bills --schema-check plain", "`bills-value`"),
    ] {
        let ran = shop.try_run(format!("streams {line}")).await;
        assert!(ran.code == 0 && ran.stderr.contains(reason), "{line}: {}", ran.stderr);
    }
    // A serializer registers its schema with its first message.
    assert_eq!(shop.try_run("streams alter bills --schema-check full").await.stderr, "");
}

#[tokio::test]
async fn the_level_and_the_mode_decide_which_versions_a_subject_takes() {
    let shop = Shop::with_orders().await;
    let wider = shop.file("wider.avsc", &ORDER.replace("}]}", r#"}, {"name": "city", "type": "string"}]}"#));
    let (check, put) = (format!("schemas check orders-value {wider}"), format!("schemas put orders-value {wider}"));
    let checked = shop.try_run(&check).await;
    assert!(checked.code == 1 && checked.stdout.contains("field `city`"), "{}{}", checked.stdout, checked.stderr);
    assert_fails(&shop.try_run(&put).await, "version 2 cannot read version 1");
    shop.run("schemas config orders-value --level forward").await;
    shop.run(&check).await;
    shop.run("schemas mode orders-value --set readonly").await;
    assert_fails(&shop.try_run(&put).await, "READONLY");
    assert_eq!(shop.run("schemas mode orders-value --unset").await, "subject `orders-value`: mode READWRITE\n");
    shop.run(&put).await;
    assert!(shop.run("schemas get orders-value").await.contains("city"));

    shop.run("schemas delete orders-value --version 2").await;
    let listed = json!([{"subject": "orders-value", "versions": [1], "deleted_versions": [2]}]);
    assert_eq!(shop.json("schemas list").await, [listed]);
    shop.run("schemas get --id 2").await;
    shop.run("schemas delete orders-value --version 2 --permanent --yes").await;
    assert_fails(&shop.try_run("schemas get --id 2").await, "does not have schema 2");
}

#[tokio::test]
async fn an_export_and_an_import_keep_ids_references_and_levels_and_can_be_repeated() {
    let (first, second, third) = tokio::join!(Shop::with_orders(), Shop::empty(), Shop::empty());
    first.put_bills().await;
    first.run(format!("schemas put orders-value {}", first.file("long.avsc", &ORDER.replace("int", "long")))).await;
    first.run("schemas delete orders-value --version 1").await;
    first.run("schemas config money --level full").await;
    let url = format!("http://{}", second.server.http);
    for copied in [4, 0] {
        let counts = [json!({"subjects": 3, "copied_versions": copied, "present_versions": 4 - copied})];
        assert_eq!(first.json(format!("schemas export {url}")).await, counts);
        assert_eq!(third.json(format!("schemas import {url}")).await, counts);
    }
    for question in ["list", "get --id 1", "get bills-value", "get orders-value", "config money", "mode money"] {
        let line = format!("schemas {question}");
        let (expected, exported, imported) = tokio::join!(first.json(&line), second.json(&line), third.json(&line));
        assert_eq!([&exported, &imported], [&expected; 2], "{question}");
    }
    for (shop, text) in [(&second, "\"int\""), (&third, "\"long\"")] {
        assert_eq!(shop.json(format!("schemas put new {}", shop.file("new.avsc", text))).await[0]["id"], 5);
    }
    assert_fails(&third.try_run(format!("schemas import {url}")).await, "cannot copy new version 1");
}

#[tokio::test]
async fn an_id_that_one_server_has_given_is_at_once_known_on_the_others() {
    let cluster = Cluster::start(3, &Options::default()).await;
    let clients = join_all(cluster.members.iter().map(|it| client_of(it.running()))).await;
    let checks = CheckChanges::new().check(SchemaCheck::Full).subject("@");
    clients[0].create_checked_stream(NewStream::new("orders"), checks).await.unwrap();
    for number in 0..9 {
        let name = format!("Order{number}");
        let schema = NewSchema::new(&name, SchemaDefinition::new(SchemaType::Avro, ORDER.replace("Order", &name)));
        let id = clients[number % 3].register_schema(schema).await.unwrap().id;
        let value = [&[0][..], &id.to_be_bytes(), &GOOD[5..]].concat();
        clients[0].publish("orders", Outgoing::new(value)).await.unwrap();
        for (client, member) in clients.iter().zip(&cluster.members) {
            let (status, body) = member.running().http_get(&format!("/schemas/ids/{id}")).await;
            assert!(status == 200 && body.contains(&name), "{status}: {body}");
            assert_eq!(client.schema(&SchemaName::Latest(name.clone())).await.unwrap().id, id);
        }
    }
}

/// Other servers may have a new leader by then, and more schemas.
#[tokio::test]
async fn a_leader_that_hears_from_no_controller_calls_no_schema_missing() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let first = cluster.members[0].id.clone();
    let schema = NewSchema::new("orders-value", SchemaDefinition::new(SchemaType::Avro, ORDER));
    client_of(cluster.members[0].running()).await.register_schema(schema).await.unwrap();
    let leader = cluster.until("a leader", &first, "__schemas", |it| it.isr.len() == 3).await.leader;
    assert_eq!(cluster.member(&leader).running().http_get("/schemas/ids/2").await.0, 404);
    for other in cluster.members.iter_mut().filter(|it| it.id != leader) {
        other.kill().await;
    }
    let server = cluster.member(&leader).running();
    within("the end of the lease", async {
        while server.http_get("/schemas/ids/2").await.0 != 503 {
            next_check().await;
        }
    })
    .await;
    assert_eq!(server.http_get("/schemas/ids/1").await.0, 200);
}

#[tokio::test]
async fn rows_are_encoded_by_a_version_that_another_server_has_just_taken() {
    let cluster = Cluster::start(3, &Options::default()).await;
    let client = client_of(cluster.members[0].running()).await;
    client.create_checked_stream(NewStream::new("orders"), CheckChanges::new().check(SchemaCheck::Id)).await.unwrap();
    for number in 0..6 {
        let field = format!(r#"}}, {{"name": "new{number}", "type": "int", "default": 0}}]}}"#);
        let definition = SchemaDefinition::new(SchemaType::Avro, ORDER.replace("}]}", &field));
        let id = client.register_schema(NewSchema::new("orders-value", definition)).await.unwrap().id;
        for member in &cluster.members {
            let body = format!("zip,count,new{number}\na,1,2\n");
            let answer = post(member.running(), "/v1/streams/orders/publish/csv?extra=drop", &body).await;
            assert!(answer.contains(&format!(r#""schema_id":{id}"#)), "{answer}");
        }
    }
}

#[tokio::test]
async fn an_empty_value_passes_only_as_a_tombstone() {
    let shop = Shop::with_orders().await;
    let answer = shop.post("/v1/streams/orders/publish/raw?ttl=1h", "").await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    let answer = shop.post("/v1/streams/orders/publish/json?as=messages&ttl=1h", r#"{"key":"k","value":""}"#).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[tokio::test]
async fn a_spreadsheets_file_gives_the_rows_of_a_clean_one() {
    let shop = Shop::empty().await;
    let sale = r#"{"type": "record", "name": "Sale", "fields": [
        {"name": "sold_at", "type": {"type": "long", "logicalType": "timestamp-millis"}}, {"name": "sum", "type": "double"}]}"#;
    shop.run(format!("schemas put sales-value {}", shop.file("sale.avsc", sale))).await;
    shop.run("streams create sales --schema-check full").await;
    let saved = "Sales in April;\r\n;\r\nSold At;SUM\r\n03/04/2026 10:00;1234,5\r\n";
    let publish = format!("publish sales --csv --file {}", shop.file("sales.csv", saved));
    assert!(shop.try_run(&publish).await.stderr.contains("with --dates"));
    shop.run(format!("{publish} --dates dmy --utc-offset -02:00")).await;
    let path = "/v1/streams/sales/publish/csv?dates=dmy&utc_offset=-02:00&extra=drop";
    assert!(shop.post(path, &saved.replace("1234,5", "1.234")).await.contains("decimal sign"));
    assert!(shop.post(path, "when,total\nnow,1\n").await.contains("nor any other of these columns"));
    assert!(shop.post("/v1/streams/sales/publish/json?extra=drop", r#"{"Sum":1}"#).await.contains("spells it `sum`"));
    assert!(shop.post(path, saved).await.starts_with("HTTP/1.1 200"));
    assert_eq!(shop.rows("sales").await, vec![json!({"sold_at": "2026-04-03T12:00:00Z", "sum": 1234.5}); 2]);
}

#[tokio::test]
async fn a_decoded_protobuf_message_names_its_type() {
    let shop = Shop::empty().await;
    let events =
        r#"syntax = "proto3"; package shop; message Paid { int64 cents = 1; } message Refunded { int64 cents = 1; }"#;
    shop.run(format!("schemas put events-value {}", shop.file("events.proto", events))).await;
    shop.run("streams create events").await;
    shop.run("queues create books --streams events").await;
    let refund = &b"\0\0\0\0\x01\x02\x02\x08\x05"[..];
    client::post(&shop.server, "/v1/streams/events/publish/raw?ack=all", refund).send().await.json(200);

    let read: Value = serde_json::from_str(&shop.run("subscribe events --decode --format json").await).unwrap();
    let jobs = client::post(&shop.server, "/v1/queues/books/take?wait=20&values=decoded", "").send().await.json(200);
    assert_eq!([&read["message_type"], &jobs["messages"][0]["message_type"]], ["shop.Refunded"; 2]);
}

#[tokio::test]
async fn an_export_stops_at_a_schema_that_its_user_may_not_read() {
    let shop = Shop::empty().await;
    shop.put_bills().await;
    shop.run("streams create bills --schema-check full").await;
    shop.run(r#"publish bills {"total":{"cents":4}} --encode --ack all"#).await;
    let password = shop.file("password", "a-long-password");
    for user in ["ops", "ada"] {
        shop.run(format!("users add {user} --new-password-file {password}")).await;
    }
    shop.run("acl add ops --allow all --cluster --stream *").await;
    shop.run("acl add ada --allow read --stream bills").await;
    shop.run(format!("acl mode enforce --user ops --password-file {password}")).await;

    let folder = shop.directory.path().join("table");
    let export = format!("export bills --to {} --format json --user ada --password-file {password}", folder.display());
    let denied = shop.try_run(&export).await;
    assert!(denied.code != 0 && denied.stdout.is_empty() && denied.stderr.contains("FetchMetadata"), "{denied:?}");
    shop.run(format!("acl add ada --allow FetchMetadata --stream money --user ops --password-file {password}")).await;
    let file: Value = serde_json::from_str(&shop.run(export).await).unwrap();
    assert_eq!([&file["rows"], &file["undecoded_rows"]], [1, 0], "{file}");
}
