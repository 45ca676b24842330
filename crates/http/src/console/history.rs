//! The charts of a stream, a group or a queue.

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{ChartPeriod, ChartSubject, Reader};
use liftbridge_gate::Need;
use liftbridge_types::Timestamp;
use serde_json::{Value, json};

use super::call::Call;
use crate::refusal::Refusal;

pub(super) fn chart(call: &Call<'_>) -> Result<Value, Refusal> {
    let Call { broker, caller, .. } = call;
    let name = call.text("name");
    let reader = match call.text("kind") {
        "stream" => None,
        "liftbridge" => Some(Reader::Group(name.to_owned())),
        "kafka" => Some(Reader::KafkaGroup(name.to_owned())),
        "queue" => Some(Reader::Queue(name.to_owned())),
        _ => return Err(Refusal::bad_parameter("`kind` must be `stream`, `liftbridge`, `kafka` or `queue`")),
    };
    let period = match call.text("period") {
        "" | "15m" => ChartPeriod::QuarterHour,
        "1h" => ChartPeriod::Hour,
        "1d" => ChartPeriod::Day,
        _ => return Err(Refusal::bad_parameter("`period` must be `15m`, `1h` or `1d`")),
    };
    let (question, subject) = match reader {
        Some(reader) => (caller.ask(Need::on(Action::DescribeConsumerGroups, name))?, ChartSubject::Reader(reader)),
        None => {
            let question = call.ask(Action::FetchMetadata)?;
            // A hidden stream gets the answer of a missing one, so that its name stays secret.
            let stream = broker.kafka().stream(name).filter(|_| caller.sees_figures(Resource::stream(name)));
            (question, ChartSubject::Stream(stream.ok_or_else(|| Refusal::no_stream(name))?.id))
        }
    };
    let Some(chart) = broker.admin().chart(&question, caller, &subject, period) else {
        return Ok(json!({ "is_off": true }));
    };
    let millis = |time: Timestamp| time.as_nanos() / 1_000_000;
    Ok(json!({
        "step_seconds": period.step().as_secs(),
        "ends_at_ms": millis(chart.ends_at),
        "begins_at_ms": chart.begins_at.map(millis),
        "messages_in": chart.points.messages_in,
        "messages_out": chart.points.messages_out,
        "lag": chart.points.lag,
    }))
}
