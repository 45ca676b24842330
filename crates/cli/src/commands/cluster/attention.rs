//! `cluster attention`: the list of the console's first page.

use liftbridge_client::{Attention, Client};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, printable};

/// It has the fields of `GET /v1/attention`.
#[derive(Debug, Serialize)]
struct ListView<'a> {
    count: u64,
    items: Vec<ItemView<'a>>,
    partial: bool,
}

#[derive(Debug, Serialize)]
struct ItemView<'a> {
    kind: &'a str,
    name: Option<&'a str>,
    text: &'a str,
}

pub(super) async fn run(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let attention = client.attention().await?;
    let items = attention.items.iter().map(|item| ItemView {
        kind: &item.kind,
        name: Some(item.name.as_str()).filter(|name| !name.is_empty()),
        text: &item.text,
    });
    let view = ListView { count: attention.count, items: items.collect(), partial: attention.is_partial };
    output.result(&view, || text(&attention))
}

fn text(attention: &Attention) -> String {
    let mut lines = Vec::from_iter(attention.items.iter().map(|item| printable(&item.text)));
    if let more @ 1.. = attention.count.saturating_sub(lines.len() as u64) {
        lines.push(format!("There are {more} more."));
    }
    if attention.is_partial {
        lines.push("A server or a partition has not answered, so this list may lack something.".to_owned());
    }
    if lines.is_empty() { "Nothing needs attention.".to_owned() } else { lines.join("\n") }
}
