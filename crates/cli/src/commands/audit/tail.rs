//! `audit tail`: the latest records, one on each line.

use std::collections::VecDeque;

use liftbridge_audit::Record;

use super::source::{Selection, Source};
use crate::arguments::ConnectionArguments;
use crate::failure::Failure;
use crate::output::{Format, Output, printable};

#[derive(Debug, clap::Args)]
pub(crate) struct TailArguments {
    #[command(flatten)]
    selection: Selection,
    /// How many.
    #[arg(long, visible_alias = "limit", value_name = "COUNT", default_value = "20")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=100_000))]
    last: u32,
    /// Keep showing new records.
    #[arg(long)]
    follow: bool,
}

pub(super) async fn run(
    arguments: &TailArguments,
    connection: &ConnectionArguments,
    output: &mut Output,
) -> Result<(), Failure> {
    let format = output.format();
    let shown = |(record, line): (Record, String)| match format {
        Format::Json => line,
        Format::Table => text(&record),
    };
    let (mut source, mut latest) = (Source::open(&arguments.selection, connection).await?, VecDeque::new());
    while let Some(found) = source.next().await? {
        latest.push_back(found);
        if latest.len() > arguments.last as usize {
            latest.pop_front();
        }
    }
    latest.into_iter().try_for_each(|found| output.line(&shown(found)))?;
    output.flush()?;
    if arguments.follow {
        source.follow().await?;
        while let Some(found) = source.next().await? {
            output.line(&shown(found))?;
            output.flush()?;
        }
    }
    Ok(())
}

/// Texts are quoted, so that a user's name cannot pass for further fields.
fn text(record: &Record) -> String {
    let Record { time, server, seq, class, call, outcome, count, .. } = record;
    let mut text = format!("{time} {server}:{seq} {class} {call} {outcome}");
    for (key, value) in [
        ("user", &record.user),
        ("by", &record.by),
        ("from", &record.from),
        ("door", &record.protocol),
        ("on", &record.on),
        ("reason", &record.reason),
        ("rule", &record.rule),
        ("before", &record.before),
        ("after", &record.after),
        ("token_id", &record.token_id),
    ] {
        let is_plain = |character: char| character.is_ascii_graphic() && !matches!(character, '"' | '=');
        match value {
            Some(value) if value.chars().all(is_plain) => text += &format!(" {key}={value}"),
            Some(value) => text += &format!(" {key}={value:?}"),
            None => {}
        }
    }
    if *count != 1 {
        text += &format!(" count={count}");
    }
    printable(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_can_neither_add_fields_nor_steer_the_terminal() {
        let line = br#"{"seq":7,"prev":"","time":"T","server":"a","class":"login","call":"Basic","outcome":"failed",
            "user":"ada by=local\u001b[2J","by":"agreed","count":3}"#;
        let expected = r#"T a:7 login Basic failed user="ada by=local\u{1b}[2J" by=agreed count=3"#;
        assert_eq!(text(&Record::parse(line).unwrap()), expected);
    }
}
