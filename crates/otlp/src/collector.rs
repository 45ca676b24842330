//! The address of a collector, and the headers that it wants.

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use thiserror::Error;

const GRPC_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const HTTP_PATH: &str = "/v1/traces";

/// How spans travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// By gRPC. Collectors listen on port 4317.
    Grpc,
    /// As protobuf in HTTP requests. Collectors listen on port 4318.
    Http,
}

/// A collector cannot be used. No text repeats the address or a header, because these may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidCollector {
    /// The address is no URL.
    #[error("write the collector's address with `http://` or `https://`, such as `http://127.0.0.1:4317`")]
    Address,
    /// The address has a name and a password, or a query.
    #[error("the collector's address must not have credentials or a query: use `OTEL_EXPORTER_OTLP_HEADERS`")]
    Credentials,
    /// A header is malformed.
    #[error("`OTEL_EXPORTER_OTLP_HEADERS` must have the form `name=value,name=value`")]
    Headers,
}

/// Where spans go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    /// The address of each request, with its path.
    pub(crate) uri: Uri,
    pub(crate) protocol: Protocol,
    pub(crate) headers: HeaderMap,
}

impl Collector {
    /// The path for traces is added to `address`. `headers` has the form of `OTEL_EXPORTER_OTLP_HEADERS`.
    ///
    /// # Errors
    /// See [`InvalidCollector`].
    pub fn new(address: &str, protocol: Protocol, headers: &str) -> Result<Self, InvalidCollector> {
        let base = address.trim_end_matches('/').trim_end_matches(HTTP_PATH);
        let path = if protocol == Protocol::Grpc { GRPC_PATH } else { HTTP_PATH };
        Self::at(&format!("{base}{path}"), protocol, headers)
    }

    /// Like [`Self::new`], for `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT`. Requests by HTTP go to exactly this address.
    ///
    /// # Errors
    /// See [`InvalidCollector`].
    pub fn for_traces(address: &str, protocol: Protocol, headers: &str) -> Result<Self, InvalidCollector> {
        match protocol {
            Protocol::Grpc => Self::new(address, protocol, headers),
            Protocol::Http => Self::at(address, protocol, headers),
        }
    }

    fn at(address: &str, protocol: Protocol, headers: &str) -> Result<Self, InvalidCollector> {
        if address.contains(['@', '?']) {
            return Err(InvalidCollector::Credentials);
        }
        let is_url = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some();
        let uri = address.parse().ok().filter(is_url).ok_or(InvalidCollector::Address)?;
        let header = |(name, value): (String, String)| {
            let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name).ok()?, value))
        };
        let headers = pairs(headers).and_then(|pairs| pairs.into_iter().map(header).collect());
        Ok(Self { uri, protocol, headers: headers.ok_or(InvalidCollector::Headers)? })
    }
}

/// Reads `name=value,name=value` with percent escapes, as OpenTelemetry's variables have it.
pub fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let pair = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        Some((name.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
    };
    text.split(',').filter(|pair| !pair.trim().is_empty()).map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_its_scheme_and_gets_its_path() {
        let uri = |address| Collector::new(address, Protocol::Http, "").map(|collector| collector.uri.to_string());
        for address in ["http://host:4318", "http://host:4318/", "http://host:4318/v1/traces"] {
            assert_eq!(uri(address).unwrap(), "http://host:4318/v1/traces");
        }
        assert_eq!(uri("host:4318"), Err(InvalidCollector::Address));
        assert_eq!(uri("https://ada:secret@host"), Err(InvalidCollector::Credentials));
    }

    #[test]
    fn the_address_for_traces_stays_as_it_is() {
        let path = |address, protocol| Collector::for_traces(address, protocol, "").unwrap().uri.path().to_owned();
        assert_eq!(path("http://host/v2/trace/otlp", Protocol::Http), "/v2/trace/otlp");
        assert_eq!(path("http://host", Protocol::Http), "/");
        assert_eq!(path("http://host", Protocol::Grpc), GRPC_PATH);
    }

    #[test]
    fn headers_are_decoded_and_never_shown() {
        let collector = Collector::new("http://host", Protocol::Grpc, "authorization=Basic%20secret=, a=b").unwrap();
        assert_eq!(collector.headers["authorization"], "Basic secret=");
        assert!(!format!("{collector:?}").contains("secret"));
        let collector = Collector::new("http://host", Protocol::Http, "tenant=M%C3%BCller").unwrap();
        assert_eq!(collector.headers["tenant"].as_bytes(), "Müller".as_bytes());
        assert_eq!(Collector::new("http://host", Protocol::Grpc, "secret"), Err(InvalidCollector::Headers));
    }
}
