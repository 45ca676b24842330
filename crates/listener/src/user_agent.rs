//! The library of a client that speaks HTTP.

use std::fmt;

use http::HeaderMap;
use http::header::USER_AGENT;
use liftbridge_gate::GateSession;

/// Notes the `User-Agent` of a request for the list of clients.
pub fn note_user_agent(gate_session: &GateSession, headers: &HeaderMap) {
    // Only the first request of a connection is looked at.
    let agent = fmt::from_fn(|f| f.write_str(headers.get(USER_AGENT).and_then(|it| it.to_str().ok()).unwrap_or("")));
    gate_session.activity().note_library(&agent);
}
