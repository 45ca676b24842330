//! `liftbridge-admin publish --csv` and the HTTP API judge a file alike.

use liftbridge_tests::admin::admin;

use super::{STREAM, Site};

#[tokio::test]
async fn the_command_and_http_refuse_the_same_line_or_store_the_same_messages() {
    let site = Site::start(1).await;
    let file = site.directory.path().join("table.csv");
    let publish = ["publish", STREAM, "--csv", "--json-rows", "--file", file.to_str().unwrap()];
    for (body, line) in [
        ("id,city,temp\n1,Boston,23.5\n7,Er", 3),
        ("id,city,temp\n1,Boston,23.5\n2,Denver\n3,Austin,7,extra\n", 3),
        ("Boston,23.5\nDenver,4\n", 1),
        ("id\ttitle\tyear\nt1\t\"Rolling\t2019\nt2\t12\"\t2022\n", 2),
    ] {
        std::fs::write(&file, body).unwrap();
        let refusal = site.publish("/csv", body).send().await.refusal(400, "bad_row");
        let ran = admin(&site.server, &publish).await;
        assert!(refusal["line"] == line && ran.code == 1 && ran.stderr.contains(&format!("line {line}:")), "{ran:?}");
    }
    assert_eq!(site.stored(0).await, []);

    let body = "Cities\r\nCITY|note\r\nOslo|\"a\r\nCITY|note\r\n";
    std::fs::write(&file, body).unwrap();
    site.publish("/csv?key_field=city&quotes=none", body).send().await.json(200);
    admin(&site.server, &[&publish[..], &["--key-column", "city", "--quotes", "none"]].concat()).await.succeeded();
    assert_eq!(site.stored_values().await, [r#"{"CITY":"Oslo","note":"\"a"}"#; 2]);
    let stored = site.stored(0).await;
    assert_eq!((&stored[0].key, &stored[0].headers), (&stored[1].key, &stored[1].headers));
}

#[tokio::test]
async fn the_command_knows_the_words_of_kafkas_tools_and_names_its_columns() {
    let site = Site::start(1).await;
    assert!(admin(&site.server, &["topic", "list"]).await.succeeded().contains(STREAM));
    admin(&site.server, &["produce", STREAM, "rain"]).await.succeeded();
    let table = admin(&site.server, &["consume", STREAM]).await.succeeded();
    let [header, row] = table.lines().collect::<Vec<_>>()[..] else { panic!("{table}") };
    assert!(header.split_whitespace().eq(["PARTITION", "OFFSET", "TIME", "KEY", "VALUE"]), "{table}");
    assert_eq!(header.find("VALUE"), row.find("rain"), "{table}");
}
