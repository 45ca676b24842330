//! Tells operators where something is on the volume.

use liftbridge_commitlog::Volume;

/// The full path of a directory of the volume, for messages to operators.
pub fn place_of(volume: &dyn Volume, directory: &str) -> String {
    match (volume.place(), directory) {
        (place, "") => place,
        (place, directory) if place.is_empty() => directory.to_owned(),
        (place, directory) => format!("{}/{directory}", place.trim_end_matches('/')),
    }
}
