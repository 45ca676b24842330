//! The result of a run as text, as JSON, and as a verdict.

use std::fmt;
use std::time::Duration;

use serde_json::json;

use super::checker::Judgement;
use super::copy_job::JobCounts;
use super::hurt::Outage;
use super::ledger::{Outcomes, Told};
use super::mqtt::MqttCounts;
use super::plan::{Plan, Scenario, Storage};

/// How long a partition may take no message at most. Beyond that the run has failed. No fault lasts long, and at
/// worst two overlap and follow each other.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    pub(super) plan: Plan,
    /// How long there was load.
    pub(super) load: Duration,
    pub(super) judgement: Judgement,
    pub(super) outages: Vec<Outage>,
    pub(super) told: Told,
    /// What the run does not show, such as the faults that this machine does not allow.
    pub(super) left_out: Vec<String>,
    /// Reports of the cluster not becoming whole again by itself.
    pub(super) not_whole: Vec<String>,
}

impl Report {
    /// Whether the run kept every promise, and has reached everything that it is there to test.
    pub fn is_good(&self) -> bool {
        self.judgement.is_clean() && self.not_whole.is_empty() && self.unreached().is_none() && !self.is_too_silent()
    }

    /// The first part of the plan that no message has reached.
    fn unreached(&self) -> Option<&'static str> {
        let has_kafka_producers = self.plan.scenario.has_all_clients();
        let MqttCounts { acked_qos_1, acked_qos_2, .. } = self.judgement.mqtt;
        let parts = [
            ("an ack", self.judgement.acked == 0),
            ("an ack for Kafka's producers", has_kafka_producers && self.told.acked_to_kafka() == 0),
            ("Kafka's consumers", self.judgement.seen_by_kafka == 0),
            ("the copy job", self.plan.scenario.has_copy_job() && self.judgement.job.copied == 0),
            ("an ack for each QoS of MQTT", self.plan.scenario.has_mqtt_clients() && acked_qos_1.min(acked_qos_2) == 0),
            ("the archive", self.plan.storage == Storage::Tiered && self.judgement.from_archive == 0),
        ];
        parts.into_iter().find_map(|(part, is_unreached)| is_unreached.then_some(part))
    }

    /// Whether a partition or an MQTT client made no progress for too long. This does not apply to the weather
    /// scenario, whose publishers stop when they are done.
    fn is_too_silent(&self) -> bool {
        self.plan.scenario != Scenario::Weather
            && self.partition_silence().max(self.judgement.mqtt.silence) > SILENCE_MAX
    }

    /// The result as one line of JSON.
    pub fn json(&self) -> String {
        let Judgement { acked, stored, unacked, repeated, copies, seen, alike_bytes, processed, group_epochs, .. } =
            self.judgement;
        let failovers: Vec<_> = self.outages.iter().map(|outage| self.outage_json(outage)).collect();
        let mut line = json!({
            "good": self.is_good(), "seed": self.plan.seed, "scenario": self.plan.scenario.name(),
            "nodes": self.plan.nodes, "seconds": self.load.as_secs_f64(),
            "acked": acked, "stored": stored, "unacked": unacked, "repeated": repeated, "copies": copies, "seen": seen,
            "alike_bytes": alike_bytes, "processed": processed, "group_epochs": group_epochs,
            "storage": self.plan.storage.name(), "from_archive": self.judgement.from_archive,
            "acked_to_kafka": self.told.acked_to_kafka(), "seen_by_kafka": self.judgement.seen_by_kafka,
            "silence_ms": millis(self.told.silence_of_all(Duration::ZERO, self.load)),
            "partition_silence_ms": millis(self.partition_silence()),
            "outages": failovers, "failed": self.told.failed, "left_out": self.left_out, "not_whole": self.not_whole,
        });
        let JobCounts { copied, commits, aborts, processes, silence } = self.judgement.job;
        line["copy_job"] = json!({
            "copied": copied, "commits": commits, "aborts": aborts, "processes": processes,
            "silence_ms": millis(silence),
        });
        let MqttCounts { acked_qos_1, acked_qos_2, stored, delivered, resumed, silence } = self.judgement.mqtt;
        line["mqtt"] = json!({
            "acked_qos_1": acked_qos_1, "acked_qos_2": acked_qos_2, "stored": stored, "delivered": delivered,
            "resumed": resumed, "silence_ms": millis(silence),
        });
        for (once, Outcomes { acked, duplicates, unknown, refused, .. }) in &self.told.once {
            line["exactly_once"][once.name().replace(' ', "_")] =
                json!({ "acked": acked, "duplicates": duplicates, "unknown": unknown, "refused": refused.len() });
        }
        for (rule, findings) in self.judgement.rules() {
            line[rule.replace(' ', "_")] = findings.count.into();
        }
        line.to_string()
    }

    fn outage_json(&self, outage: &Outage) -> serde_json::Value {
        json!({
            "fault": outage.fault.name(), "victims": outage.victims, "began_ms": millis(outage.began),
            "ended_ms": millis(outage.ended), "led": outage.partitions.len(),
            "failover_ms": self.failover(outage).map(millis), "whole_ms": outage.whole.map(millis),
        })
    }

    /// Writes a line for each publisher whose messages are stored exactly once, and their sums.
    fn write_outcomes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.told.once.is_empty() {
            return Ok(());
        }
        writeln!(f, "\nexactly once            acked  as duplicates  stayed unknown    refused")?;
        let mut row = |name: &str, [acked, duplicates, unknown, refused]: [u64; 4]| {
            writeln!(f, "{name:<19} {acked:>9} {duplicates:>14} {unknown:>15} {refused:>10}")
        };
        let mut sums = [0; 4];
        for (once, Outcomes { acked, duplicates, unknown, refused, .. }) in &self.told.once {
            let counts = [*acked, *duplicates, *unknown, refused.len() as u64];
            sums = std::array::from_fn(|column| sums[column] + counts[column]);
            row(&format!("{} {}", once.number(), once.name()), counts)?;
        }
        row("together", sums)?;
        writeln!(f)
    }

    /// The longest time in which no message of a partition was acknowledged.
    fn partition_silence(&self) -> Duration {
        let partitions = 0..self.told.acked.len();
        let silences = partitions.map(|partition| self.told.silence(partition, Duration::ZERO, self.load));
        silences.max().unwrap_or_default()
    }

    /// The time from the fault to the first ack of a message sent after it, for the slowest partition whose leader
    /// had the fault. `None` if the servers led no partition, or one got no ack any more.
    fn failover(&self, outage: &Outage) -> Option<Duration> {
        let first = |&partition: &usize| self.told.first_acked_after(partition, outage.began);
        let slowest = outage.partitions.iter().map(first).collect::<Option<Vec<_>>>()?.into_iter().max()?;
        Some(slowest.saturating_sub(outage.began))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<18} {:>24} {:>8} {:>5} {:>10} {:>10}", "fault", "on", "after s", "led", "failover", "whole")?;
        for outage in &self.outages {
            let (after, led) = (outage.began.as_secs_f64(), outage.partitions.len());
            let failover = self.failover(outage).map_or_else(|| "-".to_owned(), shown);
            let whole = outage.whole.map_or_else(|| "-".to_owned(), |whole| shown(whole.saturating_sub(outage.ended)));
            let (fault, on) = (outage.fault.name(), outage.victims.join(" "));
            writeln!(f, "{fault:<18} {on:>24} {after:>8.1} {led:>5} {failover:>10} {whole:>10}")?;
        }
        let Judgement { acked, stored, unacked, repeated, copies, seen, alike_bytes, alike_batches, .. } =
            self.judgement;
        let Judgement { processed, group_epochs, seen_by_kafka, read_back, from_archive, .. } = self.judgement;
        writeln!(f, "\nacked under ALL    {acked:>9}, of {stored} stored, in {:.0} s", self.load.as_secs_f64())?;
        writeln!(f, "without an ack     {unacked:>9}, of them {repeated} repeated by their publishers")?;
        writeln!(f, "copies read back   {copies:>9}, consumers were shown {seen} messages")?;
        writeln!(f, "from the archive   {from_archive:>9} of the {read_back} messages in these copies")?;
        let acked_to_kafka = self.told.acked_to_kafka();
        writeln!(f, "acked to Kafka     {acked_to_kafka:>9}, its consumers were shown {seen_by_kafka} messages")?;
        writeln!(f, "processed          {processed:>9} by a consumer group, which changed {group_epochs} times")?;
        let JobCounts { copied, commits, aborts, processes, silence } = self.judgement.job;
        writeln!(f, "copied by a job    {copied:>9} in {commits} commits, {aborts} aborts and {processes} processes")?;
        writeln!(f, "no commit for      {:>9}", shown(silence))?;
        let MqttCounts { acked_qos_1, acked_qos_2, stored, delivered, resumed, silence } = self.judgement.mqtt;
        writeln!(f, "acked to MQTT      {acked_qos_1:>9} with QoS 1 and {acked_qos_2} with QoS 2, of {stored} stored")?;
        writeln!(f, "delivered by MQTT  {delivered:>9}, sessions were resumed {resumed} times")?;
        writeln!(f, "longest MQTT wait  {:>9}", shown(silence))?;
        writeln!(f, "compared on disks  {alike_bytes:>9} bytes of each copy, in {alike_batches} batches")?;
        let silence = shown(self.told.silence_of_all(Duration::ZERO, self.load));
        writeln!(f, "no ack at all for  {silence:>9}, of one partition for {}", shown(self.partition_silence()))?;
        for (reason, count) in &self.told.failed {
            writeln!(f, "  {count:>6} x {reason}")?;
        }
        self.write_outcomes(f)?;
        for (rule, findings) in self.judgement.rules() {
            writeln!(f, "{rule:<18} {:>9}", findings.count)?;
            for example in &findings.examples {
                writeln!(f, "  {example}")?;
            }
        }
        if self.is_too_silent() {
            writeln!(f, "TOO LONG WITHOUT AN ACK: more than {} s", SILENCE_MAX.as_secs())?;
        }
        if let Some(part) = self.unreached() {
            writeln!(f, "NO MESSAGE REACHED: {part}")?;
        }
        for what in &self.not_whole {
            writeln!(f, "NOT WHOLE AGAIN: {what}")?;
        }
        for what in &self.left_out {
            writeln!(f, "NOT SHOWN: {what}")?;
        }
        write!(f, "{}: {}", if self.is_good() { "good" } else { "BAD" }, self.plan.command())
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn shown(time: Duration) -> String {
    format!("{} ms", millis(time))
}
