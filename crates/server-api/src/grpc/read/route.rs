//! Routes `Read` requests past the generated service, which would copy each batch into its own buffer.

use std::convert::Infallible;

use http::header::CONTENT_TYPE;
use http::{Request, Response};
use tonic::body::Body;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Status, Streaming};

use super::body::ReadBody;
use crate::grpc::ApiService;
use crate::grpc::status;
use crate::grpc::subscribe::RequestDecoder;

/// The path of `Read` requests.
pub(crate) const READ_PATH: &str = "/liftbridge.v1.Batches/Read";

/// Serves one call. A refusal is an answer, too.
pub(crate) async fn serve_read(api: ApiService, request: Request<Body>) -> Result<Response<Body>, Infallible> {
    Ok(begin(&api, request).await.unwrap_or_else(Status::into_http))
}

async fn begin(api: &ApiService, request: Request<Body>) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let mut requests = Streaming::new_request(RequestDecoder, body, None, None);
    let asked = requests
        .message()
        .await?
        .ok_or_else(|| status::because("malformed", Status::internal("the call has no request")))?;
    requests.trailers().await?;
    let request = tonic::Request::from_http(Request::from_parts(head, asked));
    let (headers, batches, _) = api.begin_read(request).await?.into_parts();
    let mut response = Response::new(Body::new(ReadBody::new(batches)));
    *response.headers_mut() = headers.into_headers();
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Ok(response)
}
