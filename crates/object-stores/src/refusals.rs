//! Finds the cause of a failed request. `object_store` reduces many answers to the same error, and puts bodies and URLs
//! into its texts, which may have secrets. So the answer is caught before `object_store` sees it.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use http::response::Parts;
use liftbridge_tiered_storage::{Cause, Operation};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

use crate::measured::Failed;
use crate::url::Provider;

/// Stores refuse signatures from a clock that differs by more than 15 minutes.
const SKEW_MAX: Duration = Duration::from_mins(14);

/// The parts of an answer that tell why a request has failed.
#[derive(Debug, Default, thiserror::Error)]
#[error("the store answers {status} {code}")]
struct Refusal {
    status: u16,
    /// The provider's name for the error, such as `SlowDown`.
    code: String,
    region: Option<String>,
    /// The difference between the clocks.
    skew: Duration,
    /// The host that has answered, if it was asked for credentials.
    issuer: Option<String>,
}

impl Refusal {
    fn of(head: &Parts, body: &str) -> Self {
        let header = |name: &str| head.headers.get(name)?.to_str().ok();
        let element = |name: &str| Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
        let word = |text: &str| text.chars().filter(|it| it.is_ascii_alphanumeric() || *it == '-').take(48).collect();
        let skew = |time: SystemTime| time.elapsed().unwrap_or_else(|ahead| ahead.duration());
        Self {
            status: head.status.as_u16(),
            code: element("Code").or_else(|| header("x-ms-error-code")).map(word).unwrap_or_default(),
            region: element("Region").or_else(|| header("x-amz-bucket-region")).map(word),
            skew: header("date").and_then(|date| httpdate::parse_http_date(date).ok()).map(skew).unwrap_or_default(),
            issuer: None,
        }
    }

    /// Azure deletes by a batch, whose answer is a success. `object_store` has the blob's own status only in a text.
    fn in_batch(text: &str) -> Option<Self> {
        let (_, status) = text.strip_prefix("Bulk delete request failed")?.rsplit_once("(code: ")?;
        Some(Self { status: status.strip_suffix(')')?.parse().ok()?, ..Self::default() })
    }

    fn failed(&self, right: &'static str) -> Failed {
        let cause = self.cause(right);
        let is_passing = cause == Cause::Throttled || matches!(self.status, 408 | 429 | 500 | 502..=504);
        Failed { cause, is_passing }
    }

    fn cause(&self, right: &'static str) -> Cause {
        if let Some(issuer) = &self.issuer {
            let answer = format!("{} {}", self.status, self.code);
            return Cause::Credentials(format!(
                "`{issuer}` gives no credentials ({}). Check the role of this machine or pod, and its trust policy",
                answer.trim_end()
            ));
        }
        match (self.status, self.code.as_str()) {
            (_, "NoSuchBucket" | "ContainerNotFound") => Cause::NoBucket,
            (404, _) => Cause::Missing,
            (429, _) | (_, "SlowDown" | "ServerBusy") => Cause::Throttled,
            (301, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                Cause::WrongRegion(self.region.clone())
            }
            (400..=403, code) if self.skew > SKEW_MAX || code == "RequestTimeTooSkewed" => {
                Cause::ClockSkew((self.skew.as_secs() + 30) / 60)
            }
            (_, "InvalidObjectState" | "BlobArchived") => Cause::Frozen,
            (507, _) | (_, "QuotaExceeded" | "XMinioStorageFull" | "XMinioAdminBucketQuotaExceeded") => Cause::Full,
            (401, _)
            | (_, "ExpiredToken" | "InvalidToken" | "InvalidAccessKeyId" | "SignatureDoesNotMatch")
            | (_, "InvalidTokenId" | "AuthenticationFailed") => {
                Cause::Credentials(format!("the credentials are expired or wrong ({} {})", self.status, self.code))
            }
            (403, _) => Cause::Denied { right },
            (503, _) => Cause::Throttled,
            _ => Cause::Other(self.to_string().trim_end().to_owned()),
        }
    }
}

/// Makes HTTP clients that turn every refusal into an error.
///
/// A builder of `object_store` first makes the clients that ask for credentials, and the one for the store last. The
/// address cannot tell them apart, because MinIO gives credentials at the address of the store.
#[derive(Debug, Default)]
pub(crate) struct Connector {
    client_count: Arc<AtomicUsize>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let (client, client_count) = (ReqwestConnector::default().connect(options)?, Arc::clone(&self.client_count));
        let number = client_count.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(HttpClient::new(Catching { client, number, client_count }))
    }
}

#[derive(Debug)]
struct Catching {
    client: HttpClient,
    /// Its place among the clients of its connector, from 1.
    number: usize,
    client_count: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl HttpService for Catching {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let asks_for_credentials = self.number < self.client_count.load(Ordering::Relaxed);
        let issuer = asks_for_credentials.then(|| request.uri().host().unwrap_or_default().to_owned());
        let response = self.client.execute(request).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await.unwrap_or_default();
        let refusal = Refusal { issuer, ..Refusal::of(&head, &String::from_utf8_lossy(&body)) };
        Err(HttpError::new(HttpErrorKind::Unknown, refusal))
    }
}

/// Whether a range was asked for that begins after the end of its object.
pub(crate) fn is_beyond_end(error: &object_store::Error) -> bool {
    chain(error).filter_map(|error| error.downcast_ref::<Refusal>()).any(|refusal| refusal.status == 416)
}

/// The cause of an error, in words without a secret.
pub(crate) fn failed(error: &object_store::Error, provider: Provider, operation: Operation) -> Failed {
    if let Some(refusal) = chain(error).find_map(|error| error.downcast_ref::<Refusal>()) {
        return refusal.failed(right(provider, operation));
    }
    // Only the outer errors have the URL.
    let innermost: String = chain(error).last().map(ToString::to_string).unwrap_or_default();
    if let Some(refusal) = Refusal::in_batch(&innermost) {
        return refusal.failed(right(provider, operation));
    }
    let text: String = innermost.split(['?', '\n']).next().unwrap_or_default().chars().take(200).collect();
    if text.contains("invalid peer certificate") {
        let remedy = "Put the authority of the store's certificate into `storage.tiered.remote.ca`, and use a name that \
                      the certificate has";
        return Cause::Other(format!("{text}. {remedy}")).into();
    }
    let is_of_network = chain(error).any(|error| error.is::<reqwest::Error>() || error.is::<HttpError>());
    if is_of_network { Cause::Unreachable(text) } else { Cause::Other(text) }.into()
}

fn chain(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error as &(dyn Error + 'static)), |error| (*error).source())
}

fn right(provider: Provider, operation: Operation) -> &'static str {
    match (provider, operation) {
        (Provider::S3, Operation::Put) => "s3:PutObject",
        // Without the second one, a missing object is denied too.
        (Provider::S3, Operation::Get) => "s3:GetObject and s3:ListBucket",
        (Provider::S3, Operation::List) => "s3:ListBucket",
        (Provider::S3, Operation::Delete) => "s3:DeleteObject",
        (Provider::Gcs, _) => "the role Storage Object User",
        (Provider::Azure, _) => "the role Storage Blob Data Contributor",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(status: u16, date: SystemTime, body: &str) -> Cause {
        let response = http::Response::builder().status(status).header("date", httpdate::fmt_http_date(date));
        Refusal::of(&response.body(()).unwrap().into_parts().0, body).cause("a right")
    }

    #[test]
    fn a_refusal_of_credentials_is_neither_a_missing_object_nor_a_missing_right() {
        for status in [403, 404] {
            let cause = Refusal { status, issuer: Some("sts".to_owned()), ..Refusal::default() }.cause("a right");
            assert!(matches!(cause, Cause::Credentials(text) if text.contains("`sts` gives no credentials")));
        }
    }

    /// Answers one batch of deletions as Azure does.
    fn answer_batch(listener: &std::net::TcpListener, status: u16) {
        use std::io::{BufRead as _, Write as _};
        let (mut stream, _) = listener.accept().unwrap();
        let mut lines = std::io::BufReader::new(&stream).lines().map(Result::unwrap);
        lines.find(|line| line.starts_with("--") && line.ends_with("--"));
        let body = format!("--r\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status} No\r\nx: y\r\n\r\n--r--\r\n");
        let head = "HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Type: multipart/mixed; boundary=r";
        write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    }

    #[tokio::test]
    async fn the_status_within_a_batch_of_azure_counts_like_that_of_an_answer() {
        use object_store::ObjectStoreExt as _;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = Some(format!("http://{}", listener.local_addr().unwrap()));
        let access = crate::StoreAccess { endpoint, account: Some("a".to_owned()), ..Default::default() };
        let client = crate::clients::build(Provider::Azure, "b", &access, Some("dGVzdA==")).unwrap();
        let store = std::thread::spawn(move || [404, 503, 403].map(|status| answer_batch(&listener, status)));
        let denied = Cause::Denied { right: right(Provider::Azure, Operation::Delete) };
        for expected in [Cause::Missing, Cause::Throttled, denied] {
            let error = client.delete(&"blob".into()).await.unwrap_err();
            assert_eq!(failed(&error, Provider::Azure, Operation::Delete).cause, expected);
        }
        store.join().unwrap();
    }

    #[test]
    fn each_refusal_has_its_own_cause() {
        let (now, code) = (SystemTime::now(), |code: &str| format!("<Error><Code>{code}</Code><Region>eu-1</Region>"));
        assert_eq!(cause(404, now, &code("NoSuchKey")), Cause::Missing);
        assert_eq!(cause(404, now, &code("NoSuchBucket")), Cause::NoBucket);
        assert_eq!(cause(400, now, &code("AuthorizationHeaderMalformed")), Cause::WrongRegion(Some("eu-1".into())));
        assert_eq!(cause(403, now, &code("AccessDenied")), Cause::Denied { right: "a right" });
        assert_eq!(cause(403, now, &code("InvalidObjectState")), Cause::Frozen);
        assert_eq!(cause(403, now + Duration::from_mins(20), &code("AuthenticationFailed")), Cause::ClockSkew(20));
        assert!(matches!(cause(400, now, &code("ExpiredToken")), Cause::Credentials(_)));
        assert_eq!(cause(500, now, "<Token>secret</Token>"), Cause::Other("the store answers 500".into()));
    }
}
