//! `links status`: how each link and each linked stream is doing.

use liftbridge_client::LinkedStream;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::{Output, printable, table};
use crate::values;

const COLUMNS: [&str; 8] = ["LINK", "STREAM", "KIND", "STATE", "SINCE", "BEHIND", "WORST", "BYTES/S"];

pub(super) fn show(rows: &[LinkedStream], output: &mut Output) -> Result<(), Failure> {
    output.result(&Vec::from_iter(rows.iter().map(view)), || {
        if rows.is_empty() {
            return "There are no links.".to_owned();
        }
        let mut lines = vec![table(&COLUMNS, rows.iter().map(cells))];
        for row in rows {
            let name = if row.stream.is_empty() { &row.link } else { &row.stream };
            let remarks = std::iter::once(&row.detail).chain(&row.notes).filter(|it| !it.is_empty());
            lines.extend(remarks.map(|remark| printable(&format!("{name}: {remark}"))));
        }
        lines.join("\n")
    })
}

fn cells(row: &LinkedStream) -> Vec<String> {
    let copies = matches!(row.kind.as_str(), "mirror" | "merge");
    let figures = [behind(row), format!("{:.1} s", row.worst_lag.as_secs_f64()), row.bytes_per_second.to_string()];
    let since =
        if row.since.as_nanos() == 0 { String::new() } else { format!("{:.19}Z", values::time_text(row.since)) };
    let names = [&row.link, &row.stream, &row.kind, &row.state, &since].map(|it| printable(it));
    let all = names.into_iter().chain(figures.map(|it| if copies { it } else { String::new() }));
    all.map(|it| if it.is_empty() { "-".to_owned() } else { it }).collect()
}

fn behind(row: &LinkedStream) -> String {
    let count = row.lag_messages;
    let messages = match row.lag_as_of {
        _ if !row.is_lag_partial => format!("{count} messages"),
        _ if count == 0 => "unknown".to_owned(),
        Some(time) => format!("at least {count} messages, as of {:.19}Z", values::time_text(time)),
        None => format!("at least {count} messages"),
    };
    let missed = if row.missed_offsets > 0 { format!(", {} missed", row.missed_offsets) } else { String::new() };
    format!("{messages}, {:.1} s{missed}", row.lag.as_secs_f64())
}

fn view(row: &LinkedStream) -> Value {
    json!({
        "link": row.link,
        "stream": row.stream,
        "kind": row.kind,
        "state": row.state,
        "since": (row.since.as_nanos() != 0).then(|| values::time_text(row.since)),
        "detail": row.detail,
        "degraded": row.is_degraded,
        "lag_messages": row.lag_messages,
        "lag_partial": row.is_lag_partial,
        "lag_as_of": row.lag_as_of.map(values::time_text),
        "lag_seconds": row.lag.as_secs_f64(),
        "worst_lag_seconds": row.worst_lag.as_secs_f64(),
        "bytes_per_second": row.bytes_per_second,
        "copied_bytes": row.copied_bytes,
        "missed_offsets": row.missed_offsets,
        "conflicts": row.conflicts,
        "restarts": row.restarts,
        "notes": row.notes,
        "facts": Vec::from_iter(row.facts.iter().map(super::fact_view)),
    })
}
