//! The commands for a job that commits its position together with its results.

use std::sync::Arc;

use liftbridge_broker::{Outputs, PositionKind, Positions};

use crate::rules::outputs::{Ends, HeldPositions, Snapshot};

#[derive(Default)]
pub(super) struct Job {
    newest: Option<Snapshot>,
    mirrors: Ends,
    held: HeldPositions,
}

/// Reads words such as `invoices=10,4`, with one end for each partition. `invoices=?` is left out.
fn ends_in(words: &[&str]) -> Ends {
    let known = words.iter().map(|word| word.split_once('=').unwrap()).filter(|(_, ends)| *ends != "?");
    known.map(|(name, ends)| (name.to_owned(), ends.split(',').map(|end| end.parse().unwrap()).collect())).collect()
}

impl Job {
    pub(super) fn run(&mut self, words: &[&str]) -> Vec<String> {
        match words {
            ["commits", position, "with", outputs @ ..] => {
                let mut positions = Positions::new(PositionKind::Kafka, "job".to_owned(), "orders".to_owned());
                positions.offsets.insert(0, position.parse().unwrap());
                let names = outputs.iter().map(|word| word.split_once('=').unwrap().0.to_owned());
                positions.outputs = Outputs::Streams(names.collect());
                let answer = self.newest.as_ref().map_or(1, |it| it.answer + 1);
                self.newest = Some(Snapshot { answer, positions, output_ends: Arc::new(ends_in(outputs)) });
            }
            ["results", "mirrored", ends @ ..] => self.mirrors.extend(ends_in(ends)),
            _ => panic!("unknown command {words:?}"),
        }
        let Some(newest) = self.newest.clone() else { return Vec::new() };
        let missing = self.held.advance(newest, &self.mirrors);
        let position = self.held.released.as_ref().map_or("none".to_owned(), |it| it.positions.offsets[&0].to_string());
        let waits = missing.map(|output| format!(", waits for {output}")).unwrap_or_default();
        vec![format!("copied position: {position}{waits}")]
    }
}
