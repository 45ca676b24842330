//! The server's spans, and the limit from which a request is logged as slow.
//!
//! Like the log and the metrics, both belong to the process. While tracing is off, [`tracer`] is one atomic load, and
//! no header is searched. A span exists only for a request that is sampled. `liftbridge-otlp` sends the finished ones.

mod carried;
pub mod slow;
mod span;
mod tracer;

pub use carried::Carried;
pub use span::{FinishedSpan, Kind, Span, Value};
pub use tracer::{Outcome, Sampling, Tracer, tracer};
