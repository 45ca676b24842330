//! Tests logins against the server's side of SCRAM.

use tonic::Code;

use super::*;
use crate::Credentials;
use crate::testing::MockBroker;

fn password(text: &str) -> Password {
    Password::new(text).unwrap()
}

async fn broker_with_password(text: &str) -> MockBroker {
    let broker = MockBroker::start().await;
    broker.script().auth.verifiers = Some(new_verifiers(&password(text), 4096));
    broker
}

#[tokio::test]
async fn a_client_that_may_do_nothing_logs_in_without_its_old_token() {
    let broker = broker_with_password("pencil").await;
    broker.script().refusals.push_back(Status::unauthenticated("expired"));
    let builder = broker.builder().credentials(Credentials::token("old").unwrap());
    let access = builder.connect_for_login().await.unwrap().access();
    let token = access.login("ada", &password("pencil")).await.unwrap();
    assert_eq!((token.expose(), token.expires_at().as_nanos()), ("secret", 7_000_000_000));
    assert!(!format!("{token:?}").contains("secret"));
    assert_eq!(broker.script().auth.headers[1], [None, None]);

    let error = access.login("ada", &password("pen")).await.unwrap_err();
    assert_eq!((error.code, error.message.as_str()), (Code::Unauthenticated, "wrong name or password"));
    assert_eq!(broker.script().auth.headers.len(), 3, "a wrong password is tried once");
}

#[tokio::test]
async fn only_a_server_that_knows_the_old_password_gets_the_new_verifiers() {
    let broker = broker_with_password("old").await;
    let access = broker.client().await.access();
    let stored = || broker.script().auth.verifiers.clone().unwrap();
    broker.script().auth.is_impostor = true;
    let error = access.change_password("ada", &password("old"), &password("new")).await.unwrap_err();
    assert!(error.message.contains("does not trust"), "{error}");
    assert!(stored().first().accepts(&password("old")));

    broker.script().auth.is_impostor = false;
    access.change_password("ada", &password("old"), &password("new")).await.unwrap();
    assert!(stored().first().accepts(&password("new")));
    assert!(stored().expose().starts_with("SCRAM-SHA-256$4097:"));
}

#[tokio::test]
async fn a_password_logs_in_whether_or_not_its_verifier_was_made_after_saslprep() {
    for stored in ["80m\u{b2}", "80m2"] {
        let broker = broker_with_password(stored).await;
        let access = broker.client().await.access();
        access.login("ada", &password("80m\u{b2}")).await.unwrap();
        access.change_password("ada", &password("80m\u{b2}"), &password("new")).await.unwrap();
    }
}

#[tokio::test]
async fn an_aborted_call_is_not_repeated() {
    let broker = MockBroker::start().await;
    let access = broker.client().await.access();
    broker.script().refusals.push_back(Status::aborted("another version"));
    assert_eq!(access.who_am_i().await.unwrap_err().code, Code::Aborted);
}
