//! The metrics of moves and of the placement of replicas. The controller shows the counts that all servers know, and
//! the others show 0. So their sum is right, and only one server looks at the placement for a scrape.

use liftbridge_partition::as_gauge;
use metrics::Unit;

use crate::admin::placement_troubles::PlacementTroubleKind;
use crate::broker::AdminCalls;

const MOVES: &str = "liftbridge_moves";
const MOVE_SENT_BYTES: &str = "liftbridge_move_sent_bytes_total";
const BALANCING_ENABLED: &str = "liftbridge_balancing_enabled";
const PLACEMENT_TROUBLES: &str = "liftbridge_placement_troubles";

impl AdminCalls<'_> {
    /// Shows them to the recorder of one scrape.
    pub(super) fn show_moves(self) {
        describe();
        let member = &self.node.member;
        let is_controller = member.controller().as_ref() == Some(&member.id);
        let troubles = if is_controller { self.placement_troubles() } else { Vec::new() };
        for kind in PlacementTroubleKind::ALL {
            let count = troubles.iter().filter(|trouble| trouble.kind == kind).map(|trouble| trouble.count).sum();
            metrics::gauge!(PLACEMENT_TROUBLES, "kind" => kind.name()).set(as_gauge(count));
        }
        metrics::counter!(MOVE_SENT_BYTES).absolute(self.node.replicas.host.moved_bytes());
        let state = member.metadata.state();
        metrics::gauge!(BALANCING_ENABLED).set(u8::from(state.balancing().is_on));
        let running_count = state.moves().running().count();
        for (stage, count) in [("running", running_count), ("queued", state.moves().len() - running_count)] {
            metrics::gauge!(MOVES, "stage" => stage).set(if is_controller { as_gauge(count as u64) } else { 0.0 });
        }
    }
}

fn describe() {
    metrics::describe_gauge!(MOVES, Unit::Count, "Moves of replicas by stage, as the controller says; 0 elsewhere.");
    metrics::describe_counter!(MOVE_SENT_BYTES, Unit::Bytes, "Batches sent from here to replicas that moves add.");
    metrics::describe_gauge!(BALANCING_ENABLED, Unit::Count, "1 while automatic balancing is on, else 0.");
    let troubles = "Partitions, racks or disks in trouble, by kind, as the controller says; 0 elsewhere.";
    metrics::describe_gauge!(PLACEMENT_TROUBLES, Unit::Count, troubles);
}
