//! `GET /v1/streams/{stream}/messages`: one URL, read as JSON, as NDJSON, as Server-Sent Events or by WebSocket.

mod condition;
mod decoder;
mod events;
mod filter;
mod item;
mod merged;
mod page;
mod position;
mod reader;
mod request;
mod socket;
mod source;
mod window;

pub(crate) use decoder::{DecodedValues, StreamRecord, decode_first};
pub(crate) use item::{Values, write_message};

use std::sync::Arc;

use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};

use super::context::Api;
use super::parameters::Known;
pub(super) use request::ReadRequest;
use request::ResponseMode;

pub(super) use condition::field;
pub(super) use filter::{DecodedValue, Filter, Match};
pub(super) use item::Item;
pub(super) use merged::MergedReader;
pub(super) use position::Position;
pub(super) use reader::Reader;
pub(super) use window::Direction;

pub(super) async fn read(api: Arc<Api>, known: Known, head: Parts) -> Response {
    let way = ResponseMode::of(&head.headers);
    let request = ReadRequest::parse(way, known, &head);
    let answer = match (way, request) {
        (ResponseMode::WebSocket, request) => socket::upgrade(api, head, request).await,
        (_, Err(refusal)) => Err(refusal),
        (ResponseMode::Page, Ok(request)) => page::page(&api, &request).await,
        (ResponseMode::Export, Ok(request)) => page::export(&api, &request).await,
        (ResponseMode::Events, Ok(request)) => events::events(api, request).await,
    };
    answer.into_response()
}
