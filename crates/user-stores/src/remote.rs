//! What the stores on other machines share: their time, their trust, and the text of their errors.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use liftbridge_auth::StoreError;
use liftbridge_tls::{DialedName, ServerVerifier, Trust, TrustedCertificates};
use rustls::ClientConfig;

/// The time for one answer, with the wait for a connection.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// An error repeats no more of what another machine says.
const REASON_CHARACTERS_MAX: usize = 600;
/// A login with more groups fails. Leaving some out could hide a group that a deny rule names.
pub(crate) const GROUPS_MAX: usize = 256;

/// Waits for a store. `place` begins the error.
pub(crate) async fn in_time<T>(place: &str, answer: impl Future<Output = Result<T, String>>) -> Result<T, StoreError> {
    let answer = tokio::time::timeout(ANSWER_TIME_MAX, answer).await;
    answer.unwrap_or_else(|_| Err(format!("no answer within {ANSWER_TIME_MAX:?}"))).map_err(|reason| {
        let printable = reason.chars().map(|character| if character.is_control() { ' ' } else { character });
        StoreError(format!("{place}: {}", printable.take(REASON_CHARACTERS_MAX).collect::<String>()))
    })
}

/// The innermost cause of an error. The outer ones say little, such as `db error`.
pub(crate) fn cause(mut error: &(dyn Error + 'static)) -> String {
    loop {
        match (error.downcast_ref::<io::Error>(), error.source()) {
            (Some(error), _) => return liftbridge_tls::explain_connection(error),
            (None, Some(source)) => error = source,
            (None, None) => return error.to_string(),
        }
    }
}

/// TLS that checks the certificate and its name. A file is read again for each connection.
pub(crate) fn tls(setting: &str, authorities: Option<&Path>) -> Result<Arc<ClientConfig>, StoreError> {
    let trust = match authorities {
        None => Trust::Fixed(TrustedCertificates::of_system()),
        Some(path) => {
            let unusable = |error| StoreError(format!("`{setting}`: cannot use `{}`: {error}", path.display()));
            TrustedCertificates::read(path).map_err(unusable)?;
            Trust::OnDisk(Some(path.to_owned()))
        }
    };
    Ok(Arc::new(liftbridge_tls::client_config(Arc::new(ServerVerifier::new(trust, DialedName)), None)))
}

/// A URL with a host, a valid port if it has one, and no credentials.
pub(crate) fn url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let (authority, host) = (url.authority()?.as_str(), url.host()?);
    let is_valid = !host.is_empty() && !authority.contains('@') && (authority == host || url.port_u16().is_some());
    is_valid.then_some(url)
}
