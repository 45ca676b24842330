//! Scripts that open, list and search transactional names.

use liftbridge_kafka_codec::messages::{describe_transactions, init_producer_id, list_transactions};
use liftbridge_proto::v1;
use prost::Message as _;

use super::FEW;
use crate::misbehaving::kafka::frame;
use crate::misbehaving::listeners::Protocol::Grpc;
use crate::misbehaving::requests::{Sender, of_kafka, raw};
use crate::misbehaving::script::Script;

/// A compiler folds the case of all of Unicode for each class. The shorter patterns stay below a limit on length.
/// The last one is short, and slow to match against long names.
pub(super) fn costly_patterns(sender: &Sender) -> Script {
    let folded = [3000, 300, 30].map(|count| format!("(?iu){}", "[ -\u{10ffff}]".repeat(count)));
    let requests = folded.into_iter().chain(["(.*0){200}x".to_owned()]).map(|pattern| {
        of_kafka(&list_transactions::Request { transactional_id_pattern: Some(pattern), ..Default::default() })
    });
    Script::new(sender.scale.connections, Vec::from_iter(requests)).in_all(sender.scale.calls / 8)
}

/// Some connections open names of the greatest length. The others ask for lists of names, and do not read them.
pub(super) fn many_names(sender: &Sender) -> Script {
    let name = |number: usize| format!("{number:01024}");
    if sender.protocol == Grpc {
        let requests = (0..sender.scale.connections / 2).flat_map(|number| {
            let open = v1::OpenTransactionalRequest { name: name(number), timeout_ms: 0 };
            [
                sender.call_at("/liftbridge.v1.Transactions/OpenTransactional", &open.encode_to_vec()),
                sender.call_at("/liftbridge.v1.Transactions/ListTransactions", &[]),
            ]
        });
        return Script::new(sender.scale.connections, Vec::from_iter(requests)).in_all(sender.scale.calls / 32).deaf();
    }
    let openings = (0..sender.scale.calls / 32).map(|number| {
        let transactional_id = Some(name(number));
        frame(&init_producer_id::Request { transactional_id, transaction_timeout_ms: 60_000, ..Default::default() })
    });
    let transactional_ids = (0..sender.scale.names / 4).map(|number| number.to_string()).collect();
    let requests = [
        raw(Vec::from_iter(openings).concat()),
        of_kafka(&describe_transactions::Request { transactional_ids }),
        of_kafka(&list_transactions::Request::default()),
    ];
    Script { repeats: 2, ..Script::new(FEW, requests) }.deaf()
}
