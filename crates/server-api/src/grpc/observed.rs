//! The span of a call, and its line in the log if it is slow.

use liftbridge_gate::Caller;
use liftbridge_listener::carried;
use liftbridge_trace::{Kind, Span, slow};
use liftbridge_types::span_attributes as names;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Status};

use crate::metrics::code_name;

/// The calls that get a span. A subscription's span ends when it has begun.
const TRACED: [&str; 3] = ["Publish", "PublishToSubject", "Subscribe"];

/// This call lasts as long as its client wants to wait, so its time says nothing about the server.
const WAITS_FOR_MESSAGES: &str = "Take";

/// A call that is under way.
pub(super) struct Observed {
    rpc: &'static str,
    began: Instant,
    caller: Option<Caller>,
    span: Option<Span>,
}

impl Observed {
    pub(super) fn begin(rpc: &'static str, metadata: &MetadataMap, extensions: &Extensions) -> Self {
        let span = liftbridge_trace::tracer().filter(|_| TRACED.contains(&rpc)).and_then(|tracer| {
            let parent = carried(metadata.as_ref())?;
            let method = || format!("proto.API/{rpc}");
            let mut span = tracer.begin(Some(parent), Kind::Server, method)?;
            span.set(names::RPC_SYSTEM, "grpc");
            span.set(names::RPC_METHOD, method().as_str());
            Some(span)
        });
        Self { rpc, began: Instant::now(), caller: extensions.get().cloned(), span }
    }

    pub(super) fn end(self, result: Result<(), Status>) -> Result<(), Status> {
        let Self { rpc, began, caller, mut span } = self;
        let (took, code) = (began.elapsed(), code_name(result.as_ref().map_or_else(Status::code, |_| Code::Ok)));
        if let Some(span) = &mut span {
            let code = code.to_uppercase();
            span.set(names::RPC_STATUS, code.as_str());
            result.as_ref().err().inspect(|status| span.fail(&code, status.message().to_owned()));
        }
        if rpc != WAITS_FOR_MESSAGES
            && let Some(left_out) = slow::gets_a_line(rpc, took)
        {
            let (client, address) =
                (caller.as_ref().map(|it| &*it.identity().name), caller.as_ref().and_then(Caller::address));
            let (address, trace_id) = (address.map(|it| it.to_string()), span.map(|span| span.context().trace_id()));
            tracing::warn!(rpc, code, client, address, ?took, trace_id, left_out, "slow request");
        }
        result
    }
}
