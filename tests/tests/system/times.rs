//! Times on the command line, wherever a command takes one, as people and other programs write them.

use std::process::Command;

use liftbridge_tests::admin::admin;
use liftbridge_tests::server::Server;
use tempfile::TempDir;

/// What `date` prints for this time in India.
fn date(format: &str, nanos: i64) -> String {
    let time = format!("--date=@{}.{:09}", nanos / 1_000_000_000, nanos % 1_000_000_000);
    let printed = Command::new("date").args([&time, format]).env("TZ", "IST-5:30").output().unwrap();
    assert!(printed.status.success(), "{}", String::from_utf8_lossy(&printed.stderr));
    String::from_utf8(printed.stdout).unwrap().trim_end().to_owned()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs GNU date")]
async fn every_command_takes_a_time_in_every_form() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let run = async |arguments: &[&str]| admin(&server, arguments).await.succeeded();
    run(&["streams", "create", "orders"]).await;
    for message in ["before", "after"] {
        run(&["publish", "orders", message]).await;
    }
    let told = run(&["--format", "json", "subscribe", "orders", "--from", "offset:1"]).await;
    let message: serde_json::Value = serde_json::from_str(&told).unwrap();
    let utc = message["timestamp"].as_str().unwrap();
    let nanos = liftbridge_types::parse_time(utc, liftbridge_types::Timestamp::EPOCH).unwrap().time.as_nanos();

    let forms = [
        utc.to_owned(),
        utc.replace('T', " ").replace('Z', ""),
        date("--iso-8601=ns", nanos),
        date("--rfc-3339=ns", nanos),
        format!("time:{nanos}"),
        format!("time:{}", date("+%s.%N", nanos)),
    ];
    for time in forms.iter().map(String::as_str) {
        assert_eq!(run(&["subscribe", "orders", "--from", time, "--values"]).await, "after\n", "{time}");
        let sought = run(&["groups", "seek", "billing", "--stream", "orders", "--dry-run", "--to", time]).await;
        assert!(sought.trim_end().ends_with('1'), "{time}: {sought}");
        assert!(run(&["subscribe", "orders", "--to", time, "--values"]).await.starts_with("before\n"), "{time}");
    }
    assert_eq!(run(&["subscribe", "orders", "--from", "-1h", "--values"]).await, "before\nafter\n");
    let truncated = run(&["streams", "truncate", "--name", "orders", "--yes", "--before", &forms[2]]).await;
    assert!(truncated.trim_end().ends_with('1'), "{truncated}");
    let refused = admin(&server, &["subscribe", "orders", "--from", &format!("time:{nanos}s")]).await;
    assert_eq!((refused.code, refused.stderr.contains("in ns it is")), (2, true), "{}", refused.stderr);
}
