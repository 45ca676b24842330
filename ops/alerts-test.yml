# Run with `promtool test rules ops/alerts-test.yml`.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster has no alert, also during a restart and an import
    interval: 1m
    input_series:
      - {series: 'up{job="liftbridge", instance="a"}', values: 1+0x60}
      - {series: 'up{job="liftbridge", instance="b"}', values: 1+0x10 0 1+0x48}
      - {series: 'up{job="other", instance="x"}', values: 0+0x60}
      - {series: 'liftbridge_controller{job="liftbridge", instance="a"}', values: 0+0x10 0 1+0x48}
      - {series: 'liftbridge_controller{job="liftbridge", instance="b"}', values: 1+0x10 stale 0+0x48}
      - {series: 'liftbridge_partitions_leaderless{job="liftbridge", instance="a"}', values: 0+0x10 3 0+0x48}
      - {series: 'liftbridge_partitions_under_replicated{job="liftbridge", instance="a"}', values: 0+0x10 9+0x5 0+0x43}
      - {series: 'liftbridge_partitions_offline{job="liftbridge", instance="a"}', values: 0+0x60}
      - {series: 'liftbridge_partitions_damaged{job="liftbridge", instance="a"}', values: 0+0x60}
      - {series: 'liftbridge_disk_full{job="liftbridge", instance="a"}', values: 0+0x60}
      - {series: 'liftbridge_disk_size_bytes{job="liftbridge", instance="a"}', values: 1000+0x60}
      - {series: 'liftbridge_disk_free_bytes{job="liftbridge", instance="a"}', values: 1000-10x20 800+0x39}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="grpc", outcome="ok"}', values: 0+1000x60}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="grpc", outcome="failed"}', values: 0+5x60}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="mqtt", outcome="ok"}', values: 0+0x60}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="mqtt", outcome="failed"}', values: 0+0x60}
      - {series: 'liftbridge_cut_off{job="liftbridge", instance="a"}', values: 0+0x10 1 0+0x48}
      - {series: 'liftbridge_peer_links_broken{job="liftbridge", instance="a"}', values: 0+0x10 1 0+0x48}
      - {series: 'liftbridge_partitions_below_min_isr{job="liftbridge", instance="a"}', values: 0+0x11 2 0+0x47}
      - series: 'liftbridge_consumer_group_lag_seconds{job="liftbridge", group="billing", stream="orders"}'
        values: 0+60x10 5+0x49
      - {series: 'liftbridge_certificate_expiry_timestamp_seconds{job="liftbridge"}', values: 1382400+0x60}
      - {series: 'liftbridge_config_reload_success{job="liftbridge", instance="a"}', values: 1+0x20 0 0 1+0x37}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[2h])', eval_time: 60m, exp_samples: []}

  - name: one server is down
    interval: 1m
    input_series:
      - {series: 'up{job="liftbridge", instance="a"}', values: 1+0x5}
      - {series: 'up{job="liftbridge", instance="b"}', values: 0+0x5}
    alert_rule_test:
      - {alertname: LiftbridgeNoController, eval_time: 2m, exp_alerts: []}
      - alertname: LiftbridgeServerDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, instance: b}
            exp_annotations:
              summary: A Liftbridge server does not answer.
              description: "Prometheus cannot scrape b: `up` is 0."
              runbook_url: docs/alerts.md#liftbridgeserverdown

  - name: one cluster has no controller, one is down, and a healthy one hides neither
    interval: 1m
    input_series:
      - {series: 'liftbridge_controller{job="liftbridge", instance="a"}', values: 1+0x5}
      - {series: 'liftbridge_controller{job="liftbridge-east", instance="b"}', values: 0+0x5}
      - {series: 'up{job="liftbridge-west", instance="c"}', values: 0+0x5}
    alert_rule_test:
      - alertname: LiftbridgeNoController
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, job: liftbridge-east}
            exp_annotations:
              summary: A Liftbridge cluster cannot replace leaders or change streams.
              description: liftbridge-east has 0 controllers.
              runbook_url: docs/alerts.md#liftbridgenocontroller
          - exp_labels: {severity: page, job: liftbridge-west}
            exp_annotations:
              summary: A Liftbridge cluster cannot replace leaders or change streams.
              description: liftbridge-west has 0 controllers.
              runbook_url: docs/alerts.md#liftbridgenocontroller

  - name: partitions lack leaders and replicas
    interval: 1m
    input_series:
      - {series: 'liftbridge_partitions_leaderless{job="liftbridge", instance="a"}', values: 2+0x10}
      - {series: 'liftbridge_partitions_under_replicated{job="liftbridge", instance="a"}', values: 3+0x10}
      - {series: 'liftbridge_partitions_under_replicated{job="liftbridge", instance="b"}', values: 4+0x10}
    alert_rule_test:
      - alertname: LiftbridgeNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, job: liftbridge}
            exp_annotations:
              summary: Partitions can be neither written nor read.
              description: 2 partitions of liftbridge have no leader.
              runbook_url: docs/alerts.md#liftbridgenoleader
      - alertname: LiftbridgeReplicasMissing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge}
            exp_annotations:
              summary: Messages have fewer copies than their streams ask for.
              description: 7 partitions of liftbridge lack in-sync replicas.
              runbook_url: docs/alerts.md#liftbridgereplicasmissing

  - name: a broken link leaves partitions below their minimum, also on a server that does not show `cut_off`
    interval: 1m
    input_series:
      - {series: 'liftbridge_cut_off{job="liftbridge", instance="a"}', values: 0+0x5}
      - {series: 'liftbridge_partitions_below_min_isr{job="liftbridge", instance="a"}', values: 2+0x5}
      - {series: 'liftbridge_partitions_below_min_isr{job="liftbridge", instance="b"}', values: 1+0x5}
      - {series: 'liftbridge_peer_links_broken{job="liftbridge", instance="a"}', values: 1+0x5}
      - {series: 'liftbridge_peer_links_broken{job="liftbridge", instance="b"}', values: 1+0x5}
    alert_rule_test:
      - alertname: LiftbridgeBelowMinimum
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, job: liftbridge}
            exp_annotations:
              summary: Partitions have too few in-sync replicas to commit messages.
              description: 3 partitions of liftbridge are below their minimum of in-sync replicas.
              runbook_url: docs/alerts.md#liftbridgebelowminimum
      - alertname: LiftbridgePeerLinkBroken
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge}
            exp_annotations:
              summary: Running servers cannot reach each other.
              description: 1 links between servers of liftbridge are broken.
              runbook_url: docs/alerts.md#liftbridgepeerlinkbroken

  - name: a server is cut off, and what it last knew raises no other alert
    interval: 1m
    input_series:
      - {series: 'liftbridge_controller{job="liftbridge", instance="a"}', values: 1+0x30}
      - {series: 'liftbridge_cut_off{job="liftbridge", instance="a"}', values: 0+0x30}
      - {series: 'liftbridge_cut_off{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_partitions_leaderless{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_partitions_below_min_isr{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_partitions_under_replicated{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_partition_awaited_offsets{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_peer_links_broken{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_transactions_overdue{job="liftbridge", instance="b"}', values: 1+0x30}
      - {series: 'liftbridge_consumer_group_lag_seconds{job="liftbridge", instance="b"}', values: 0+60x30}
      - {series: 'liftbridge_queue_backlog_age_seconds{job="liftbridge", instance="b"}', values: 0+60x30}
      - {series: 'liftbridge_link_lag_seconds{job="liftbridge", instance="b"}', values: 0+60x30}
      - {series: 'liftbridge_link_up{job="liftbridge", instance="b"}', values: 0+0x30}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS[1h]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiftbridgeServerCutOff"}', value: 2}]
    alert_rule_test:
      - alertname: LiftbridgeServerCutOff
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, instance: b}
            exp_annotations:
              summary: A server runs, but has lost its cluster.
              description: "No controller answers b: `liftbridge_cut_off` is 1."
              runbook_url: docs/alerts.md#liftbridgeservercutoff

  - name: a partition waits for lost messages
    interval: 1m
    input_series:
      - series: >-
          liftbridge_partition_awaited_offsets{job="liftbridge", instance="c", stream="pay", partition="1",
          offsets="8 to 15", lost_by="a", waits_for="b"}
        values: 8+0x10
      - series: >-
          liftbridge_partition_awaited_offsets{job="liftbridge", instance="c", stream="pay", partition="2",
          offsets="3 to 5", lost_by="a", waits_for=""}
        values: 3+0x10
    alert_rule_test:
      - alertname: LiftbridgeMessagesMissing
        eval_time: 1m
        exp_alerts:
          - exp_labels:
              {severity: page, job: liftbridge, stream: pay, partition: "1", offsets: 8 to 15, lost_by: a, waits_for: b}
            exp_annotations:
              summary: A partition waits for committed messages that a replica has lost.
              description: >-
                a of liftbridge has lost 8 offsets, 8 to 15, of partition 1 of pay. Start b with its files. To give the
                messages up instead, run liftbridge-admin partitions elect pay 1 a
              runbook_url: docs/alerts.md#liftbridgemessagesmissing
          - exp_labels: {severity: page, job: liftbridge, stream: pay, partition: "2", offsets: 3 to 5, lost_by: a}
            exp_annotations:
              summary: A partition waits for committed messages that a replica has lost.
              description: >-
                a of liftbridge has lost 3 offsets, 3 to 5, of partition 2 of pay. No running replica has supplied
                them. Check that the partition is online on each. To take what they have and give the rest up, run
                liftbridge-admin partitions elect pay 2 a
              runbook_url: docs/alerts.md#liftbridgemessagesmissing

  - name: a disk refuses messages, one is nearly full, one fills, and one is steady
    interval: 1m
    input_series:
      - {series: 'liftbridge_disk_full{instance="a"}', values: 1+0x20}
      - {series: 'liftbridge_disk_free_bytes{instance="a"}', values: 200+0x20}
      - {series: 'liftbridge_disk_free_bytes{instance="b"}', values: 50+0x20}
      - {series: 'liftbridge_disk_free_bytes{instance="c"}', values: 420-1x20}
      - {series: 'liftbridge_disk_free_bytes{instance="d"}', values: 200+0x20}
      - {series: 'liftbridge_disk_size_bytes{instance="a"}', values: 1000+0x20}
      - {series: 'liftbridge_disk_size_bytes{instance="b"}', values: 1000+0x20}
      - {series: 'liftbridge_disk_size_bytes{instance="c"}', values: 1000+0x20}
      - {series: 'liftbridge_disk_size_bytes{instance="d"}', values: 1000+0x20}
    alert_rule_test:
      - alertname: LiftbridgeDiskFills
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              summary: A disk is nearly full, or will be full within a day.
              description: 20% of the disk of a is free.
              runbook_url: docs/alerts.md#liftbridgediskfills
          - exp_labels: {severity: page, instance: b}
            exp_annotations:
              summary: A disk is nearly full, or will be full within a day.
              description: 5% of the disk of b is free.
              runbook_url: docs/alerts.md#liftbridgediskfills
          - exp_labels: {severity: page, instance: c}
            exp_annotations:
              summary: A disk is nearly full, or will be full within a day.
              description: 40% of the disk of c is free.
              runbook_url: docs/alerts.md#liftbridgediskfills

  - name: the time-out of a transaction has no effect
    interval: 1m
    input_series:
      - {series: 'liftbridge_transactions_overdue{instance="a"}', values: 0 2}
      - {series: 'liftbridge_transactions_overdue{instance="b"}', values: 0 0}
    alert_rule_test:
      - alertname: LiftbridgeTransactionHangs
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              summary: A transaction has not ended after its time-out, and holds readers back.
              description: 2 transactions that a coordinates are overdue.
              runbook_url: docs/alerts.md#liftbridgetransactionhangs

  - name: replicas are offline on one server and damaged on another
    interval: 1m
    input_series:
      - {series: 'liftbridge_partitions_offline{instance="a"}', values: 0 2}
      - {series: 'liftbridge_partitions_damaged{instance="a"}', values: 0 0}
      - {series: 'liftbridge_partitions_offline{instance="b"}', values: 0 0}
      - {series: 'liftbridge_partitions_damaged{instance="b"}', values: 0 3}
    alert_rule_test:
      - alertname: LiftbridgeStorageFault
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              summary: A server cannot write or read some of its files.
              description: 2 replicas on a are offline or damaged.
              runbook_url: docs/alerts.md#liftbridgestoragefault
          - exp_labels: {severity: page, instance: b}
            exp_annotations:
              summary: A server cannot write or read some of its files.
              description: 3 replicas on b are offline or damaged.
              runbook_url: docs/alerts.md#liftbridgestoragefault

  - name: publishes of two protocols fail, and a busy third one does not hide that
    interval: 1m
    input_series:
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="kafka", outcome="ok"}', values: 0+950x10}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="kafka", outcome="failed"}', values: 0+50x10}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="mqtt", outcome="ok"}', values: 0+0x10}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="mqtt", outcome="failed"}', values: 0+2x10}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="nats", outcome="ok"}', values: 0+900000x10}
      - {series: 'liftbridge_publishes_total{job="liftbridge", protocol="nats", outcome="failed"}', values: 0+0x10}
    alert_rule_test:
      - alertname: LiftbridgePublishFails
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: page, job: liftbridge, protocol: kafka}
            exp_annotations:
              summary: Publishes fail.
              description: 5% of the publishes to liftbridge by kafka fail.
              runbook_url: docs/alerts.md#liftbridgepublishfails
          - exp_labels: {severity: page, job: liftbridge, protocol: mqtt}
            exp_annotations:
              summary: Publishes fail.
              description: 100% of the publishes to liftbridge by mqtt fail.
              runbook_url: docs/alerts.md#liftbridgepublishfails

  - name: a group has stopped, and two servers keep its positions
    interval: 1m
    input_series:
      - series: liftbridge_consumer_group_lag_seconds{instance="a", group="billing", protocol="kafka", stream="orders"}
        values: 0+60x20
      - series: liftbridge_consumer_group_lag_seconds{instance="b", group="billing", protocol="kafka", stream="orders"}
        values: 0+0x20
    alert_rule_test:
      - alertname: LiftbridgeGroupBehind
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, group: billing, protocol: kafka, stream: orders}
            exp_annotations:
              summary: A consumer group does not keep up.
              description: billing is 16m 0s behind in orders.
              runbook_url: docs/alerts.md#liftbridgegroupbehind

  - name: a certificate has ten days left, and the reload with the new one was refused
    interval: 1m
    input_series:
      - {series: 'liftbridge_certificate_expiry_timestamp_seconds{instance="a", use="peer"}', values: 864000+0x5}
      - {series: 'liftbridge_config_reload_success{instance="a"}', values: 0+0x5}
    alert_rule_test:
      - alertname: LiftbridgeCertificateExpires
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, use: peer}
            exp_annotations:
              summary: A certificate expires within 14 days.
              description: The peer certificate of a has 10.0 days left.
              runbook_url: docs/alerts.md#liftbridgecertificateexpires
      - alertname: LiftbridgeReloadRefused
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A server has refused its new settings or files. It may fail at its next start.
              description: "`liftbridge_config_reload_success` is 0 on a."
              runbook_url: docs/alerts.md#liftbridgereloadrefused

  - name: the object store refuses uploads
    interval: 1m
    input_series:
      - {series: 'liftbridge_archive_troubles{instance="a"}', values: 2+0x15}
      - {series: 'liftbridge_archive_troubles{instance="b"}', values: 1+0x10 0+0x4}
    alert_rule_test:
      - alertname: LiftbridgeArchiveInTrouble
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Uploads to the object store fail or lag, or an object is lost.
              description: The archive has 2 troubles on a.
              runbook_url: docs/alerts.md#liftbridgearchiveintrouble

  - name: a user has all the cursors that it may have
    interval: 1m
    input_series:
      - {series: 'liftbridge_table_full{instance="a",table="cursors",owner="user:ada"}', values: 1+0x5}
      - {series: 'liftbridge_table_full{instance="a",table="cursors",owner="none"}', values: 0+0x5}
    alert_rule_test:
      - alertname: LiftbridgeTableFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, table: cursors, owner: "user:ada"}
            exp_annotations:
              summary: A user is at the end of its share of a table, or the table is full.
              description: "`liftbridge_table_full` is 1 for user:ada in cursors on a."
              runbook_url: docs/alerts.md#liftbridgetablefull

  - name: queues stand still, and only the paused ones may
    interval: 1m
    input_series:
      - {series: 'liftbridge_queue_backlog{queue="billing",stream="orders"}', values: 7+0x20}
      - {series: 'liftbridge_queue_backlog_age_seconds{queue="billing",stream="orders"}', values: 0+60x20}
      - {series: 'liftbridge_queue_paused{queue="billing",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_backlog{queue="archived",stream="orders"}', values: 200+0x20}
      - {series: 'liftbridge_queue_waiting{queue="mail",stream="orders"}', values: 3+0x20}
      - {series: 'liftbridge_queue_members{queue="mail",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_given_total{queue="mail",stream="orders"}', values: 3+0x20}
      - {series: 'liftbridge_queue_backlog{queue="polled",stream="orders"}', values: 900+0x20}
      - {series: 'liftbridge_queue_backlog_age_seconds{queue="polled",stream="orders"}', values: 20+0x20}
      - {series: 'liftbridge_queue_waiting{queue="polled",stream="orders"}', values: 3+0x20}
      - {series: 'liftbridge_queue_members{queue="polled",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_given_total{queue="polled",stream="orders"}', values: 0+9x20}
      - {series: 'liftbridge_queue_waiting{queue="staffed",stream="orders"}', values: 3+0x20}
      - {series: 'liftbridge_queue_members{queue="staffed",stream="orders"}', values: 2+0x20}
      - {series: 'liftbridge_queue_paused{queue="paused",stream="orders"}', values: 1+0x20}
      - {series: 'liftbridge_queue_backlog_age_seconds{queue="paused",stream="orders"}', values: 0+60x20}
      - {series: 'liftbridge_queue_waiting{queue="paused",stream="orders"}', values: 3+0x20}
      - {series: 'liftbridge_queue_members{queue="paused",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_paused{queue="paused",stream="old"}', values: 1+0x20}
      - {series: 'liftbridge_queue_backlog{queue="paused",stream="old"}', values: 7+0x20}
    alert_rule_test:
      - alertname: LiftbridgeQueueBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, queue: billing, stream: orders}
            exp_annotations:
              summary: Messages have waited for a worker of their queue for more than 5 minutes.
              description: billing is 20m 0s behind in orders.
              runbook_url: docs/alerts.md#liftbridgequeuebehind
      - alertname: LiftbridgeQueueAgeUnknown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, queue: archived, stream: orders}
            exp_annotations:
              summary: A queue has a backlog, and its oldest message cannot be read.
              description: 200 messages of orders wait for archived.
              runbook_url: docs/alerts.md#liftbridgequeueageunknown
      - alertname: LiftbridgeQueueRetriesWithoutWorkers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mail}
            exp_annotations:
              summary: Messages wait for another attempt, and their queue has no worker.
              description: 3 retries wait in mail.
              runbook_url: docs/alerts.md#liftbridgequeueretrieswithoutworkers

  - name: the owner of one queue has lost a right
    interval: 1m
    input_series:
      - {series: 'liftbridge_queue_blocked{queue="billing",stream="orders"}', values: 0 0 1+0x5}
      - {series: 'liftbridge_queue_blocked{queue="mail",stream="orders"}', values: 0+0x7}
    alert_rule_test:
      - alertname: LiftbridgeQueueBlocked
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, queue: billing}
            exp_annotations:
              summary: A queue cannot copy its retries or dead letters, and retention can remove them.
              description: "`liftbridge_queue_blocked` or `liftbridge_queue_copies_stuck` is 1 for billing."
              runbook_url: docs/alerts.md#liftbridgequeueblocked

  - name: one queue fails and misses messages, and the dead letters of another are stuck
    interval: 1m
    input_series:
      - {series: 'liftbridge_queue_dead_total{queue="billing",stream="orders",reason="tries"}', values: 0+2x20}
      - {series: 'liftbridge_queue_dropped_total{queue="billing",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_missed_total{queue="billing",stream="orders"}', values: 0+1x20}
      - {series: 'liftbridge_queue_leaving{queue="billing",stream="orders"}', values: 1+0x20}
      - {series: 'liftbridge_queue_dead_total{queue="mail",stream="orders",reason="tries"}', values: 4+0x20}
      - {series: 'liftbridge_queue_dropped_total{queue="mail",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_missed_total{queue="mail",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_queue_leaving{queue="mail",stream="orders"}', values: 3+0x20}
    alert_rule_test:
      - alertname: LiftbridgeDeadLetters
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, queue: billing}
            exp_annotations:
              summary: Messages of a queue have failed for good.
              description: 30 messages have failed in billing within 15 minutes.
              runbook_url: docs/alerts.md#liftbridgedeadletters
      - alertname: LiftbridgeQueueMissesMessages
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, queue: billing, stream: orders}
            exp_annotations:
              summary: Messages were removed before their queue was done with them.
              description: billing has missed 15 messages of orders.
              runbook_url: docs/alerts.md#liftbridgequeuemissesmessages
      - alertname: LiftbridgeDeadLettersStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, queue: mail}
            exp_annotations:
              summary: The dead letter stream of a queue takes no messages.
              description: 3 messages of mail wait for their copy.
              runbook_url: docs/alerts.md#liftbridgedeadlettersstuck

  - name: MQTT sessions miss messages on one server, and another server has only an old count
    interval: 1m
    input_series:
      - {series: 'liftbridge_mqtt_missed_total{job="liftbridge",instance="a"}', values: 0+2x20 40+0x20}
      - {series: 'liftbridge_mqtt_missed_total{job="liftbridge",instance="b"}', values: 7+0x40}
    alert_rule_test:
      - alertname: LiftbridgeMqttMissesMessages
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge}
            exp_annotations:
              summary: An MQTT session has not got messages, because they were removed or withheld.
              description: Sessions have missed 30 offsets within 15 minutes.
              runbook_url: docs/alerts.md#liftbridgemqttmissesmessages
      - {alertname: LiftbridgeMqttMissesMessages, eval_time: 40m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'liftbridge_link_up{link="eu",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_link_up{link="eu",stream="mail"}', values: 1+0x20}
      - {series: 'liftbridge_link_lag_seconds{link="eu",stream="orders"}', values: 400+0x20}
      - {series: 'liftbridge_link_lag_seconds{link="eu",stream="mail"}', values: 2+0x20}
    alert_rule_test:
      - alertname: LiftbridgeLinkDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, link: eu}
            exp_annotations:
              summary: A link to another cluster does not copy, or needs an operator.
              description: The link eu is not up in 1 rows of `links status`.
              runbook_url: docs/alerts.md#liftbridgelinkdown
      - alertname: LiftbridgeLinkBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, link: eu, stream: orders}
            exp_annotations:
              summary: A linked stream is more than five minutes behind.
              description: orders is 400 seconds behind eu.
              runbook_url: docs/alerts.md#liftbridgelinkbehind

  - interval: 1m
    input_series:
      - {series: 'liftbridge_link_failover_ready{link="eu",kind="switch"}', values: 0+0x40}
      - {series: 'liftbridge_link_failover_ready{link="eu",kind="takeover"}', values: 1+0x20 0+0x19}
    alert_rule_test:
      - alertname: LiftbridgeFailoverNotReady
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, link: eu, kind: switch}
            exp_annotations:
              summary: A failover to this cluster would not work.
              description: "The link eu is not ready for a switch: its readiness is 0."
              runbook_url: docs/alerts.md#liftbridgefailovernotready

  - name: racks and disks are in trouble, and moves do not mend it
    interval: 1m
    input_series:
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="shared-rack"}', values: 4+0x40}
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="votes-in-one-rack"}', values: 1+0x40}
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="disk-space"}', values: 2+0x40}
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="slow-disk"}', values: 0+0x38 1 1}
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="hung-disk"}', values: 1+0x38 0 0}
      - {series: 'liftbridge_moves{job="liftbridge", stage="running"}', values: 2+0x40}
      - {series: 'liftbridge_moves{job="liftbridge", stage="queued"}', values: 3+0x40}
      - {series: 'liftbridge_move_sent_bytes_total{job="liftbridge", instance="a"}', values: 900+0x40}
    alert_rule_test:
      - alertname: LiftbridgeRackAtRisk
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, kind: shared-rack}
            exp_annotations:
              summary: The loss of one rack could stop partitions or the whole cluster.
              description: liftbridge has 4 troubles of the kind shared-rack.
              runbook_url: docs/alerts.md#liftbridgerackatrisk
          - exp_labels: {severity: warning, job: liftbridge, kind: votes-in-one-rack}
            exp_annotations:
              summary: The loss of one rack could stop partitions or the whole cluster.
              description: liftbridge has 1 troubles of the kind votes-in-one-rack.
              runbook_url: docs/alerts.md#liftbridgerackatrisk
      - alertname: LiftbridgeDisksUneven
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, kind: disk-space}
            exp_annotations:
              summary: Disks are nearly full while others have room.
              description: 2 disks of liftbridge are above `clustering.balancing.disk.percent`.
              runbook_url: docs/alerts.md#liftbridgedisksuneven
      - alertname: LiftbridgeDiskSlow
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge}
            exp_annotations:
              summary: The disk of a server is slow or does not answer.
              description: At least 1 disks of liftbridge are slow or hung.
              runbook_url: docs/alerts.md#liftbridgediskslow
      - alertname: LiftbridgeMovesStuck
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge}
            exp_annotations:
              summary: Moves of replicas make no progress.
              description: liftbridge has 5 moves, and copies nothing.
              runbook_url: docs/alerts.md#liftbridgemovesstuck

  - name: long moves that copy, and troubles that pass, raise no alert
    interval: 1m
    input_series:
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="shared-rack"}', values: 4+0x20 0+0x39}
      - {series: 'liftbridge_placement_troubles{job="liftbridge", kind="slow-disk"}', values: 0 1 0+0x58}
      - {series: 'liftbridge_moves{job="liftbridge", stage="running"}', values: 8+0x60}
      - {series: 'liftbridge_move_sent_bytes_total{job="liftbridge", instance="a"}', values: 0+1000x60}
      - {series: 'liftbridge_move_sent_bytes_total{job="liftbridge", instance="b"}', values: 0+0x60}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[2h])', eval_time: 60m, exp_samples: []}

  - name: one clock is ahead, one is behind, one is unconfirmed, and a server keeps two copies
    interval: 1m
    input_series:
      - {series: 'liftbridge_clock_offset_seconds{job="liftbridge", instance="a"}', values: 3600+0x20}
      - {series: 'liftbridge_clock_offset_seconds{job="liftbridge", instance="b"}', values: -30+0x20}
      - {series: 'liftbridge_clock_offset_seconds{job="liftbridge", instance="c"}', values: 0+0x20}
      - {series: 'liftbridge_clock_confirmed{job="liftbridge", instance="c"}', values: 1+0x20}
      - {series: 'liftbridge_clock_confirmed{job="liftbridge", instance="d"}', values: 0+0x20}
      - {series: 'liftbridge_kept_copies{job="liftbridge", instance="a"}', values: 0+0x20}
      - {series: 'liftbridge_kept_copies{job="liftbridge", instance="c"}', values: 2+0x20}
    alert_rule_test:
      - alertname: LiftbridgeClockDiffers
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, instance: a}
            exp_annotations:
              summary: The clock of a server differs from those of most servers.
              description: The clock of a is off by 1h 0m 0s.
              runbook_url: docs/alerts.md#liftbridgeclockdiffers
          - exp_labels: {severity: warning, job: liftbridge, instance: b}
            exp_annotations:
              summary: The clock of a server differs from those of most servers.
              description: The clock of b is off by 30s.
              runbook_url: docs/alerts.md#liftbridgeclockdiffers
      - alertname: LiftbridgeClockUnconfirmed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, instance: d}
            exp_annotations:
              summary: Too few servers confirm the clock of a server, so nothing expires there.
              description: "`liftbridge_clock_confirmed` is 0 on d."
              runbook_url: docs/alerts.md#liftbridgeclockunconfirmed
      - alertname: LiftbridgeCopiesKept
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: liftbridge, instance: c}
            exp_annotations:
              summary: A server keeps messages that their leader lacks, and may have the only copy.
              description: c keeps the files of 2 former replicas.
              runbook_url: docs/alerts.md#liftbridgecopieskept

  - name: a small offset, a clock that is soon corrected, and a start raise no alert
    interval: 1m
    input_series:
      - {series: 'liftbridge_clock_offset_seconds{job="liftbridge", instance="a"}', values: -4+0x20}
      - {series: 'liftbridge_clock_offset_seconds{job="liftbridge", instance="b"}', values: 600 600 0+0x18}
      - {series: 'liftbridge_clock_offset_seconds{job="liftbridge", instance="c"}', values: NaN NaN 0+0x18}
      - {series: 'liftbridge_clock_confirmed{job="liftbridge", instance="c"}', values: 0 0 1+0x18}
      - {series: 'liftbridge_kept_copies{job="liftbridge", instance="a"}', values: 0+0x20}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 20m, exp_samples: []}

  - name: after an outage, another server writes a table and counts what it has missed
    interval: 1m
    input_series:
      - {series: 'liftbridge_table_missed_offsets_total{table="weather",instance="a"}', values: 2+0x5 stale}
      - {series: 'liftbridge_table_missed_offsets_total{table="weather",instance="b"}', values: _x60 9+0x30}
    alert_rule_test:
      - alertname: LiftbridgeTableMissesMessages
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, table: weather}
            exp_annotations:
              summary: Messages were removed or skipped before an Iceberg table had them.
              description: The table weather has missed 7 offsets.
              runbook_url: docs/alerts.md#liftbridgetablemissesmessages
      - {alertname: LiftbridgeTableMissesMessages, eval_time: 80m, exp_alerts: []}

  - name: one table waits and misses messages, and one missed some long ago
    interval: 1m
    input_series:
      - {series: 'liftbridge_table_waiting{table="weather",stream="weather"}', values: 1+0x20}
      - {series: 'liftbridge_table_missed_offsets_total{table="weather",stream="weather"}', values: 0+1x20}
      - {series: 'liftbridge_table_waiting{table="orders",stream="orders"}', values: 0+0x20}
      - {series: 'liftbridge_table_missed_offsets_total{table="orders",stream="orders"}', values: 7+0x20}
    alert_rule_test:
      - alertname: LiftbridgeTableWaits
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, table: weather}
            exp_annotations:
              summary: An Iceberg table waits for something, or falls behind.
              description: "The table weather needs an operator: `liftbridge_table_waiting` is 1."
              runbook_url: docs/alerts.md#liftbridgetablewaits
      - alertname: LiftbridgeTableMissesMessages
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, table: weather}
            exp_annotations:
              summary: Messages were removed or skipped before an Iceberg table had them.
              description: The table weather has missed 15 offsets.
              runbook_url: docs/alerts.md#liftbridgetablemissesmessages
