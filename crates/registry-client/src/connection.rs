//! The way to one registry: its address, its login, and the bounds of an answer.

use std::error::Error;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_tls::{DialedName, KeyPair, ServerVerifier, Trust, TrustedCertificates, client_config};
use reqwest::{Client, Method, StatusCode, Url, header, redirect};
use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;

/// A list of subjects is the largest answer.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// An error repeats no more of what the registry says.
const REASON_CHARACTERS_MAX: usize = 300;
/// The pause after a 429 that names none.
const USUAL_PAUSE: Duration = Duration::from_secs(1);

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// How a client proves who it is. A file is read for each request, so that it can be replaced.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    /// For HTTP's `Basic`.
    pub user: Option<String>,
    /// That user's password.
    pub password: Option<String>,
    /// Or a file with it.
    pub password_file: Option<PathBuf>,
    /// A file with a token for HTTP's `Bearer`.
    pub token_file: Option<PathBuf>,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Where a registry is, and how it is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryConfig {
    /// With `http://` or `https://`, and perhaps a path.
    pub url: String,
    /// See [`Login`].
    pub login: Login,
    /// The authorities of its certificate. `None` = those of the system.
    pub authorities: Option<PathBuf>,
    /// The files of a client certificate and of its key.
    pub identity: Option<[PathBuf; 2]>,
    /// The time for one answer.
    pub timeout: Duration,
}

/// A request has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct RegistryFailure {
    /// The `error_code` of the answer, if the registry has refused.
    pub code: Option<u64>,
    /// The id of a schema that the registry has given, and that cannot be used.
    pub schema_id: Option<i32>,
    /// The status of the answer, if there was one.
    pub(crate) status: Option<StatusCode>,
    /// Set if the registry limits the rate of requests.
    retry_after: Option<Duration>,
    text: String,
}

impl RegistryFailure {
    /// Whether the registry has refused what this request has in it. Other requests may still succeed.
    pub fn concerns_content(&self) -> bool {
        matches!(
            self.status,
            Some(
                StatusCode::BAD_REQUEST
                    | StatusCode::CONFLICT
                    | StatusCode::PAYLOAD_TOO_LARGE
                    | StatusCode::UNPROCESSABLE_ENTITY
            )
        )
    }

    /// The registry has given a schema that cannot be used here.
    pub(crate) fn unusable_schema(schema_id: Option<i32>, reason: impl fmt::Display) -> Self {
        Self { schema_id, status: Some(StatusCode::UNPROCESSABLE_ENTITY), ..Self::new(reason) }
    }

    pub(crate) fn new(text: impl fmt::Display) -> Self {
        let printable = text.to_string().replace(char::is_control, " ");
        Self {
            code: None,
            status: None,
            schema_id: None,
            retry_after: None,
            text: printable.chars().take(REASON_CHARACTERS_MAX).collect(),
        }
    }
}

/// A registry.
#[derive(Debug)]
pub struct RegistryClient {
    url: Url,
    login: Login,
    http: Client,
    rate_limit_wait_max: Duration,
}

impl RegistryClient {
    /// Makes no request yet.
    ///
    /// # Errors
    /// When the address is wrong, or a file cannot be used.
    pub fn new(config: &RegistryConfig) -> Result<Self, RegistryFailure> {
        // The address is shown in errors, so it must have no secret.
        let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
        let url = Url::parse(&config.url).ok().filter(|url| ["http", "https"].contains(&url.scheme()) && is_plain(url));
        let url = url
            .ok_or_else(|| RegistryFailure::new("a registry is a URL with `http://` or `https://`, without a login"))?;

        let unusable =
            |path: &PathBuf, error: &dyn Error| RegistryFailure::new(format!("`{}`: {error}", path.display()));
        let trust = match &config.authorities {
            Some(path) => TrustedCertificates::read(path).map_err(|error| unusable(path, &error))?,
            None if url.scheme() == "https" => TrustedCertificates::of_system(),
            None => TrustedCertificates::none(),
        };
        let read = |[certificate, key]: &[PathBuf; 2]| {
            KeyPair::read(certificate, key).map_err(|it| unusable(certificate, &it))
        };

        let identity = config.identity.as_ref().map(read).transpose()?.map(|pair| pair.resolver() as _);
        let tls = client_config(Arc::new(ServerVerifier::new(Trust::Fixed(trust), DialedName)), identity);
        let builder = Client::builder().tls_backend_preconfigured(tls).redirect(redirect::Policy::none()).no_proxy();
        let http = builder.timeout(config.timeout).user_agent("liftbridge").build().map_err(RegistryFailure::new)?;

        // A file that cannot be read is reported now, and not at the first request.
        let Login { password_file, token_file, .. } = &config.login;
        for path in [password_file, token_file].into_iter().flatten() {
            secret_in(path)?;
        }
        Ok(Self { url, login: config.login.clone(), http, rate_limit_wait_max: Duration::ZERO })
    }

    /// Repeats a request that gets a 429, for at most this time. Without it, such a request fails at once.
    #[must_use]
    pub fn waiting_for_rate_limits(self, rate_limit_wait_max: Duration) -> Self {
        Self { rate_limit_wait_max, ..self }
    }

    /// Its address.
    pub fn url(&self) -> &str {
        self.url.as_str().trim_end_matches('/')
    }

    /// The context in its address, such as `.prod`.
    pub(crate) fn context(&self) -> Option<&str> {
        self.url().rsplit_once("/contexts/").map(|(_, context)| context.trim_matches(':'))
    }

    /// `None` if the registry says that it has no such thing.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &str,
    ) -> Result<Option<T>, RegistryFailure> {
        match self.call(Method::GET, path, query, None).await {
            // The 404 of a proxy, or that of a wrong path, has no such code.
            Err(RegistryFailure { code: Some(40401..=40409), .. }) => Ok(None),
            answer => answer.map(Some),
        }
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: &str,
        body: Option<Value>,
    ) -> Result<T, RegistryFailure> {
        let mut time_left = self.rate_limit_wait_max;
        loop {
            match self.call_once(method.clone(), path, query, body.as_ref()).await {
                Err(RegistryFailure { retry_after: Some(pause), .. }) if pause <= time_left => {
                    time_left -= pause;
                    tokio::time::sleep(pause).await;
                }
                answer => return answer,
            }
        }
    }

    async fn call_once<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: &str,
        body: Option<&Value>,
    ) -> Result<T, RegistryFailure> {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        let mut request =
            self.http.request(method, url).header(header::ACCEPT, format!("{MEDIA_TYPE}, application/json"));
        if let Some(user) = &self.login.user {
            let password = self.login.password_file.as_ref().map(secret_in).transpose()?;
            request = request.basic_auth(user, password.as_ref().or(self.login.password.as_ref()));
        }
        if let Some(path) = &self.login.token_file {
            request = request.bearer_auth(secret_in(path)?);
        }
        if let Some(body) = body {
            request = request.header(header::CONTENT_TYPE, MEDIA_TYPE).body(body.to_string());
        }

        let failed =
            |reason: &dyn fmt::Display| RegistryFailure::new(format!("the registry `{}`: {reason}", self.url()));
        let mut answer = request.send().await.map_err(|it| failed(&cause(&it)))?;
        let mut bytes = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(|it| failed(&cause(&it)))? {
            bytes.extend_from_slice(&piece);
            if bytes.len() > ANSWER_BYTES_MAX {
                return Err(failed(&format_args!("its answer has more than {ANSWER_BYTES_MAX} bytes")));
            }
        }
        if answer.status().is_success() {
            return serde_json::from_slice(&bytes).map_err(|_| failed(&"its answer is not that of a schema registry"));
        }
        let refusal: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let reason = format!("{}. {}", answer.status(), refusal["message"].as_str().unwrap_or_default());
        Err(RegistryFailure {
            code: refusal["error_code"].as_u64(),
            status: Some(answer.status()),
            retry_after: retry_after(&answer),
            ..failed(&reason.trim_end_matches([' ', '.']))
        })
    }
}

fn retry_after(answer: &reqwest::Response) -> Option<Duration> {
    let seconds = answer.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    (answer.status() == StatusCode::TOO_MANY_REQUESTS)
        .then(|| Duration::from_secs(seconds.unwrap_or(0)).max(USUAL_PAUSE))
}

fn secret_in(path: &PathBuf) -> Result<String, RegistryFailure> {
    let text = std::fs::read_to_string(path);
    let text = text.map_err(|error| RegistryFailure::new(format!("cannot read `{}`: {error}", path.display())))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// The innermost cause. The outer ones say little.
fn cause(error: &reqwest::Error) -> String {
    let innermost = std::iter::successors(Some(error as &dyn Error), |it| (*it).source()).last();
    match innermost {
        _ if error.is_timeout() => "it does not answer in time".to_owned(),
        Some(cause) if let Some(cause) = cause.downcast_ref() => liftbridge_tls::explain_connection(cause),
        other => other.map(ToString::to_string).unwrap_or_default(),
    }
}
