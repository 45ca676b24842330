use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

struct Mock {
    issuer: Issuer,
    /// The number of the published key, or `None` for an outage, and the count of requests for the keys.
    state: Arc<Mutex<(Option<u8>, usize)>>,
}

fn key(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).unwrap()
}

fn config(issuer: &str) -> OidcConfig {
    let (audience, claim, groups) = ("lift".to_owned(), "sub".to_owned(), Some("realm.roles".to_owned()));
    OidcConfig { issuer: issuer.to_owned(), audience, claim, groups, authorities: None }
}

impl Mock {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mock = Self { issuer: Issuer::open(&config(&url)).unwrap(), state: Arc::new(Mutex::new((Some(1), 0))) };
        let state = Arc::clone(&mock.state);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                state.lock().1 += usize::from(request.starts_with(b"GET /keys "));
                let answer = state.lock().0.map_or("HTTP/1.1 503 Away\r\n\r\n".to_owned(), |number| {
                    let x = BASE64.encode(key(number).public_key());
                    let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": number.to_string(), "x": x});
                    let body = json!({"issuer": url, "jwks_uri": format!("{url}/keys"), "keys": [key]});
                    format!("HTTP/1.1 200 OK\r\n\r\n{body}")
                });
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        mock
    }

    /// Verifies a token of this key. `changes` replaces fields of its header and of its claims.
    async fn verify(&self, number: u8, changes: Value, seconds: u64) -> Result<Identity, String> {
        let mut fields = json!({
            "alg": "EdDSA", "kid": number.to_string(), "iss": self.issuer.config.issuer, "aud": ["other", "lift"],
            "sub": "ada", "exp": 9000, "realm": {"roles": ["staff"]},
        });
        fields.as_object_mut().unwrap().extend(changes.as_object().cloned().unwrap_or_default());
        let signed = format!("{0}.{0}", BASE64.encode(fields.to_string()));
        let token = format!("{signed}.{}", BASE64.encode(key(number).sign(signed.as_bytes())));
        let now = Timestamp::from_nanos(0).plus(Duration::from_secs(seconds));
        let verified = self.issuer.verify(&Jws::split(&token).unwrap(), now).await.map_err(|error| error.0)?;
        verified.map(|(identity, _)| identity).map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn only_a_signed_token_of_the_issuer_for_this_audience_and_time_names_a_client() {
    let mock = Mock::start().await;
    let identity = mock.verify(1, json!({"exp": 71}), 100).await.unwrap();
    assert_eq!((&*identity.name, &*identity.groups), ("oidc:ada", &["staff".to_owned()][..]));
    for (number, changes, reason) in [
        (1, json!({"exp": 70}), "expired"),
        (1, json!({"exp": null}), "no `exp`"),
        (1, json!({"nbf": 131}), "not valid yet"),
        (1, json!({"aud": "other"}), "another audience"),
        (1, json!({"iss": "other"}), "another issuer"),
        (1, json!({"sub": "a\nb"}), "no valid name"),
        (1, json!({"realm": {"roles": [1]}}), "groups"),
        (1, json!({"realm": null, "_claim_names": {"realm": "src1"}}), "left the groups out"),
        (1, json!({"_claim_names": {"realm.roles": "src1"}}), "left the groups out"),
        (1, json!({"realm": null, "hasgroups": true}), "left the groups out"),
        (1, json!({"alg": "none"}), "algorithm"),
        (1, json!({"alg": "HS256"}), "algorithm"),
        (1, json!({"alg": "ES256"}), "signature"),
        (2, json!({"kid": "1"}), "signature"),
    ] {
        let error = mock.verify(number, changes, 100).await.unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[tokio::test]
async fn groups_that_are_left_out_do_not_matter_if_another_claim_is_used() {
    let left_out = json!({"_claim_names": {"groups": "src1"}, "hasgroups": true});
    assert_eq!(*Mock::start().await.verify(1, left_out, 100).await.unwrap().groups, ["staff"]);
}

#[tokio::test]
async fn unknown_keys_cause_one_request_in_30_seconds_which_finds_a_new_key() {
    let mock = Mock::start().await;
    let errors = futures_util::future::join_all((0..1000).map(|_| mock.verify(2, Value::Null, 0))).await;
    assert!(errors.iter().all(|error| *error == Err(InvalidToken::UNKNOWN_KEY.to_string())));
    mock.state.lock().0 = Some(2);
    assert!(mock.verify(2, Value::Null, 29).await.is_err());
    assert_eq!(mock.state.lock().1, 1);
    assert!(mock.verify(2, Value::Null, 30).await.is_ok());
    assert!(mock.verify(1, Value::Null, 30).await.is_err());
}

#[tokio::test]
async fn keys_outlast_an_outage_for_an_hour_and_their_removal_for_ten_minutes() {
    let mock = Mock::start().await;
    assert!(mock.verify(1, Value::Null, 0).await.is_ok());
    mock.state.lock().0 = None;
    assert!(mock.verify(1, Value::Null, 3599).await.is_ok());
    assert!(mock.verify(1, Value::Null, 3600).await.unwrap_err().contains("503"));
    mock.state.lock().0 = Some(1);
    assert!(mock.verify(1, Value::Null, 4000).await.is_ok());
    mock.state.lock().0 = Some(2);
    assert!(mock.verify(1, Value::Null, 4599).await.is_ok());
    assert!(mock.verify(1, Value::Null, 4600).await.is_err());
}

#[test]
fn an_issuer_on_another_machine_needs_https() {
    assert!(Issuer::open(&config("http://issuer.invalid")).unwrap_err().0.contains("`https://`"));
    assert!(Issuer::open(&config("https://issuer.invalid/realm/")).is_ok());
}
