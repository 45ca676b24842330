//! Iceberg's REST catalog, without the calls that change something, and the files of its tables as S3 would serve them.
//!
//! ```text
//! POST /iceberg/v1/oauth/tokens                    name and password  -> the usual token
//! GET  /iceberg/v1/namespaces/streams/tables/NAME  that token         -> metadata, and a token for this table's files
//! GET  /iceberg/files/BUCKET/KEY                   the table's token  -> the bytes
//! ```
//!
//! Readers send what they like, so unknown parameters are ignored.

mod catalog;
mod files;
mod tokens;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::{IntoResponse, Response};
pub(crate) use files::TableFiles;

use crate::context::Api;

/// The pattern of all paths.
pub(super) const PATHS: &str = "/iceberg/{*rest}";

pub(super) async fn answer(State(api): State<Arc<Api>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let path = head.uri.path().strip_prefix("/iceberg/").unwrap_or_default();
    match path.strip_prefix("files/") {
        Some(object) => Box::pin(files::serve(&api, &head, object)).await.into_response(),
        None if path == "v1/oauth/tokens" && head.method == Method::POST => {
            Box::pin(tokens::give(&api, &head, body)).await.into_response()
        }
        None => Box::pin(catalog::answer(&api, &head, path, body)).await.into_response(),
    }
}
