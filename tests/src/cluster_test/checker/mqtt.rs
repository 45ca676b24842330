//! The rules for the MQTT clients.

use std::collections::{BTreeMap, HashMap, HashSet};

use liftbridge_test_mqtt_client::Qos;

use super::Judgement;
use crate::cluster_test::message_id::MessageId;
use crate::cluster_test::mqtt::{MqttCounts, MqttWork, qos_of};

impl Judgement {
    /// Checks that each message is acknowledged in the end, is on all replicas, and has reached each subscriber.
    pub(in crate::cluster_test) fn weigh_mqtt(&mut self, work: &MqttWork) {
        let mut stored = Vec::new();
        for (partition, copies) in work.copies.iter().enumerate() {
            let Some(longest) = copies.iter().max_by_key(|copy| copy.records.len()) else { continue };
            copies.iter().for_each(|copy| self.weigh_copy(partition, copy, longest));
            stored.extend(longest.records.iter().filter_map(|record| record.id));
        }
        for example in &work.wrong_answers {
            self.misled.add(|| example.clone());
        }
        for id in &work.unacked {
            self.incomplete.add(|| format!("MQTT's {id} was never acknowledged"));
        }
        for id in work.missing_in(&stored) {
            self.lost.add(|| format!("MQTT's {id} was acknowledged, and is not stored"));
        }
        self.weigh_mqtt_stream(work, &stored);
        for (subscriber, received) in &work.received {
            for id in work.missing_in(received) {
                self.undelivered.add(|| format!("MQTT's {id} has not reached subscriber {subscriber}"));
            }
            self.weigh_mqtt_deliveries(*subscriber, received, &stored);
        }
        self.mqtt = MqttCounts { stored: stored.len() as u64, ..work.counts };
    }

    /// Checks that one copy of each message is in its publisher's order. Only a message that it has sent again with
    /// QoS 1 may have more copies. These can come early, after a change of leader has cut off the message before them.
    /// They can also come late, from the server of a broken connection.
    fn weigh_mqtt_stream(&mut self, work: &MqttWork, stored: &[MessageId]) {
        let mut copies = BTreeMap::<_, Vec<usize>>::new();
        for (position, id) in stored.iter().enumerate() {
            copies.entry((id.publisher, id.sequence)).or_default().push(position);
        }
        let mut previous = HashMap::new();
        for positions in copies.values() {
            let id = stored[positions[0]];
            let qos = qos_of(id.publisher);
            if positions.len() > 1 && (qos == Qos::ExactlyOnce || !work.resent.contains(&id)) {
                self.duplicated.add(|| format!("MQTT's {id} is stored again, with {qos:?}"));
            }
            match positions.iter().find(|position| Some(*position) > previous.get(&id.publisher)) {
                Some(position) => _ = previous.insert(id.publisher, *position),
                None => self.reordered.add(|| format!("MQTT's {id} is stored only ahead of an earlier message")),
            }
        }
    }

    /// Checks that QoS 2 arrives once, and that the messages of a topic first arrive in the order of the stream.
    fn weigh_mqtt_deliveries(&mut self, subscriber: u16, received: &[MessageId], stored: &[MessageId]) {
        let first_positions: HashMap<_, _> = stored.iter().enumerate().rev().map(|(index, id)| (id, index)).collect();
        let mut seen = HashSet::new();
        let mut previous = HashMap::new();
        for id in received {
            let example = |what: &str| format!("MQTT's {id} has reached subscriber {subscriber} {what}");
            let Some(position) = first_positions.get(id) else {
                self.forgotten.add(|| example("and is not stored"));
                continue;
            };
            if seen.insert(id) {
                if previous.insert(id.publisher, position) > Some(position) {
                    self.reordered.add(|| example("after a later message"));
                }
            } else if qos_of(subscriber).min(qos_of(id.publisher)) == Qos::ExactlyOnce {
                self.duplicated.add(|| example("again with QoS 2"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_test::checker::Copy;
    use crate::cluster_test::read_back::Record;

    /// The numbers of clients with each QoS.
    const QOS_1: u16 = 1;
    const QOS_2: u16 = 2;

    /// The publisher has acks for the sequences 0 and 1, and has sent 0 and 2 twice. The subscriber has QoS 2.
    fn broken_rules(publisher: u16, stored: &[u32], received: &[u32]) -> Vec<&'static str> {
        let id = |&sequence: &u32| MessageId { publisher, sequence, attempt: 0 };
        let record = |(sequence, offset)| Record { offset, id: Some(id(sequence)), digest: 0, kafka_digest: 0 };
        let mut judgement = Judgement::default();
        judgement.weigh_mqtt(&MqttWork {
            acked: [0, 1].iter().map(id).collect(),
            resent: [id(&0), id(&2)].into(),
            received: [(QOS_2, received.iter().map(id).collect())].into(),
            copies: vec![vec![Copy { node: "a".into(), records: stored.iter().zip(0..).map(record).collect() }]],
            ..MqttWork::default()
        });
        judgement.rules().into_iter().filter(|(_, findings)| findings.count > 0).map(|(rule, _)| rule).collect()
    }

    #[test]
    fn an_acknowledged_message_is_stored_and_delivered() {
        assert_eq!(broken_rules(QOS_2, &[0, 1], &[0, 1]), [""; 0]);
        assert_eq!(broken_rules(QOS_1, &[0], &[0, 1]), ["lost", "forgotten"]);
        assert_eq!(broken_rules(QOS_1, &[0, 1], &[1]), ["undelivered"]);
    }

    #[test]
    fn only_qos_1_may_be_repeated() {
        assert_eq!(broken_rules(QOS_1, &[0, 1, 0], &[0, 1, 0, 1]), [""; 0]);
        assert_eq!(broken_rules(QOS_1, &[0, 1, 1], &[0, 1]), ["duplicated"]);
        assert_eq!(broken_rules(QOS_2, &[0, 0, 1], &[0, 1]), ["duplicated"]);
        assert_eq!(broken_rules(QOS_2, &[0, 1], &[0, 1, 1]), ["duplicated"]);
    }

    #[test]
    fn the_stream_and_the_deliveries_keep_the_order() {
        assert_eq!(broken_rules(QOS_1, &[1, 0], &[1, 0]), ["reordered"]);
        assert_eq!(broken_rules(QOS_1, &[0, 1], &[1, 0, 1]), ["reordered"]);
        assert_eq!(broken_rules(QOS_1, &[0, 2, 1, 2], &[0, 2, 1, 2]), [""; 0]);
        assert_eq!(broken_rules(QOS_1, &[0, 2, 2, 1], &[0, 2, 1]), ["reordered"]);
    }
}
