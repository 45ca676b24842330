use tokio_postgres::config::SslMode;

use super::*;
use crate::config::Secret;

const QUERY: &str = "SELECT verifier FROM users WHERE name = $1";

fn open(url: &str, query: &str) -> Result<SqlStore, StoreError> {
    SqlStore::open(&SqlConfig { url: Secret::Given(url.to_owned()), query: query.to_owned(), authorities: None })
}

#[test]
fn a_connection_that_leaves_the_machine_needs_tls_unless_the_url_turns_it_off() {
    for (url, mode) in [
        ("postgres://u@localhost/d", SslMode::Disable),
        ("host=/run/postgresql user=u", SslMode::Disable),
        ("postgres://u@db.invalid/d?sslmode=disable", SslMode::Disable),
        ("postgres://u@db.invalid/d?sslmode=prefer", SslMode::Require),
        ("postgres://u@localhost,db.invalid/d", SslMode::Require),
        ("postgres://u@localhost/d?sslmode=verify-full", SslMode::Require),
        ("postgres://u@localhost/d?channel_binding=require", SslMode::Require),
    ] {
        assert_eq!(open(url, QUERY).unwrap().connector.config.get_ssl_mode(), mode, "{url}");
    }
}

#[test]
fn a_bad_setting_is_named_without_the_password() {
    let error = open("postgres://u:x?hunter2=1", QUERY).unwrap_err().0;
    assert!(error.contains("`auth.sql.url`") && !error.contains("hunter2"), "{error}");
    assert!(open("postgres://u@localhost/d", "SELECT 1").unwrap_err().0.contains("`$1`"));
    let error = open("postgres://u@localhost/d?sslmode=disable&channel_binding=require", QUERY).unwrap_err().0;
    assert!(error.contains("needs TLS"), "{error}");
}

#[tokio::test]
async fn a_database_that_is_away_fails_the_login_with_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(&format!("host={} user=u password=hunter2", directory.path().display()), QUERY).unwrap();
    let error = store.find("ada", None).await.unwrap_err().0;
    assert!(error.contains("cannot connect: No such file") && !error.contains("hunter2"), "{error}");
}
