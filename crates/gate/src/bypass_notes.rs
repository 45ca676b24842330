//! Keeps the notes of `acl explain` short, however many streams or queues lead around a rule.

/// How many notes of one kind an answer has.
const NOTES_MAX: usize = 5;

/// The first notes, and a last one that counts the others: "and 3 more streams", if `plural` is "streams".
pub(crate) fn first_notes(mut all: impl Iterator<Item = String>, plural: &str) -> Vec<String> {
    let mut notes = Vec::from_iter(all.by_ref().take(NOTES_MAX));
    let more = all.count();
    if more > 0 {
        notes.push(format!("and {more} more {plural}"));
    }
    notes
}
