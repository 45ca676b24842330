# Prometheus rules for Liftbridge. docs/alerts.md says what to do about each alert.
# Scrape each cluster as a job of its own, with a name that begins with `liftbridge`.
# A server that is cut off shows the cluster as it last knew it. So rules about the whole cluster leave it out.
groups:
  - name: liftbridge
    rules:
      - alert: LiftbridgeServerDown
        expr: up{job=~"liftbridge.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A Liftbridge server does not answer.
          description: "Prometheus cannot scrape {{ $labels.instance }}: `up` is {{ $value }}."
          runbook_url: docs/alerts.md#liftbridgeserverdown

      # The other servers take over its work. If all servers are cut off, `LiftbridgeNoController` pages.
      - alert: LiftbridgeServerCutOff
        expr: liftbridge_cut_off == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A server runs, but has lost its cluster.
          description: "No controller answers {{ $labels.instance }}: `liftbridge_cut_off` is {{ $value }}."
          runbook_url: docs/alerts.md#liftbridgeservercutoff

      - alert: LiftbridgePeerLinkBroken
        expr: max by (job) (liftbridge_peer_links_broken unless on (job, instance) liftbridge_cut_off == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Running servers cannot reach each other.
          description: "{{ $value }} links between servers of {{ $labels.job }} are broken."
          runbook_url: docs/alerts.md#liftbridgepeerlinkbroken

      # If all servers are down, `liftbridge_controller` has no series. The second line covers that.
      - alert: LiftbridgeNoController
        expr: >-
          sum by (job) (liftbridge_controller) == 0
          or max by (job) (up{job=~"liftbridge.*"}) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A Liftbridge cluster cannot replace leaders or change streams.
          description: "{{ $labels.job }} has {{ $value }} controllers."
          runbook_url: docs/alerts.md#liftbridgenocontroller

      - alert: LiftbridgeNoLeader
        expr: sum by (job) (liftbridge_partitions_leaderless unless on (job, instance) liftbridge_cut_off == 1) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Partitions can be neither written nor read.
          description: "{{ $value }} partitions of {{ $labels.job }} have no leader."
          runbook_url: docs/alerts.md#liftbridgenoleader

      - alert: LiftbridgeBelowMinimum
        expr: sum by (job) (liftbridge_partitions_below_min_isr unless on (job, instance) liftbridge_cut_off == 1) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Partitions have too few in-sync replicas to commit messages.
          description: "{{ $value }} partitions of {{ $labels.job }} are below their minimum of in-sync replicas."
          runbook_url: docs/alerts.md#liftbridgebelowminimum

      - alert: LiftbridgeMessagesMissing
        expr: >-
          max by (job, stream, partition, offsets, lost_by, waits_for) (
            liftbridge_partition_awaited_offsets unless on (job, instance) liftbridge_cut_off == 1
          ) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A partition waits for committed messages that a replica has lost.
          description: >-
            {{ $labels.lost_by }} of {{ $labels.job }} has lost {{ $value }} offsets, {{ $labels.offsets }}, of partition
            {{ $labels.partition }} of {{ $labels.stream }}. {{ if $labels.waits_for }}Start {{ $labels.waits_for }} with
            its files. To give the messages up instead,{{ else }}No running replica has supplied them. Check that the
            partition is online on each. To take what they have and give the rest up,{{ end }} run
            liftbridge-admin partitions elect {{ $labels.stream }} {{ $labels.partition }} {{ $labels.lost_by }}
          runbook_url: docs/alerts.md#liftbridgemessagesmissing

      - alert: LiftbridgeReplicasMissing
        expr: sum by (job) (liftbridge_partitions_under_replicated unless on (job, instance) liftbridge_cut_off == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Messages have fewer copies than their streams ask for.
          description: "{{ $value }} partitions of {{ $labels.job }} lack in-sync replicas."
          runbook_url: docs/alerts.md#liftbridgereplicasmissing

      # The forecast counts only for a disk that is half full. Otherwise each import into a new server would page.
      - alert: LiftbridgeDiskFills
        expr: >-
          liftbridge_disk_free_bytes / liftbridge_disk_size_bytes and (
            liftbridge_disk_full == 1
            or liftbridge_disk_free_bytes / liftbridge_disk_size_bytes < 0.1
            or liftbridge_disk_free_bytes / liftbridge_disk_size_bytes < 0.5
              and predict_linear(liftbridge_disk_free_bytes[6h], 86400) < 0
          )
        for: 15m
        labels: {severity: page}
        annotations:
          summary: A disk is nearly full, or will be full within a day.
          description: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free."
          runbook_url: docs/alerts.md#liftbridgediskfills

      - alert: LiftbridgeStorageFault
        expr: liftbridge_partitions_offline + liftbridge_partitions_damaged > 0
        labels: {severity: page}
        annotations:
          summary: A server cannot write or read some of its files.
          description: "{{ $value }} replicas on {{ $labels.instance }} are offline or damaged."
          runbook_url: docs/alerts.md#liftbridgestoragefault

      - alert: LiftbridgeTransactionHangs
        expr: liftbridge_transactions_overdue > 0 unless on (job, instance) liftbridge_cut_off == 1
        labels: {severity: page}
        annotations:
          summary: A transaction has not ended after its time-out, and holds readers back.
          description: "{{ $value }} transactions that {{ $labels.instance }} coordinates are overdue."
          runbook_url: docs/alerts.md#liftbridgetransactionhangs

      # Each protocol counts by itself, so that a busy one does not hide the failures of another.
      - alert: LiftbridgePublishFails
        expr: >-
          sum by (job, protocol) (rate(liftbridge_publishes_total{outcome="failed"}[5m]))
          / sum by (job, protocol) (rate(liftbridge_publishes_total[5m]))
          > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Publishes fail.
          description: >-
            {{ $value | humanizePercentage }} of the publishes to {{ $labels.job }} by {{ $labels.protocol }} fail.
          runbook_url: docs/alerts.md#liftbridgepublishfails

      - alert: LiftbridgeGroupBehind
        expr: >-
          max by (job, group, protocol, stream) (
            liftbridge_consumer_group_lag_seconds unless on (job, instance) liftbridge_cut_off == 1
          ) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A consumer group does not keep up.
          description: "{{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.stream }}."
          runbook_url: docs/alerts.md#liftbridgegroupbehind

      - alert: LiftbridgeCertificateExpires
        expr: (liftbridge_certificate_expiry_timestamp_seconds - time()) / 86400 < 14
        labels: {severity: warning}
        annotations:
          summary: A certificate expires within 14 days.
          description: >-
            The {{ $labels.use }} certificate of {{ $labels.instance }} has {{ $value | printf "%.1f" }} days left.
          runbook_url: docs/alerts.md#liftbridgecertificateexpires

      - alert: LiftbridgeReloadRefused
        expr: liftbridge_config_reload_success == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A server has refused its new settings or files. It may fail at its next start.
          description: "`liftbridge_config_reload_success` is {{ $value }} on {{ $labels.instance }}."
          runbook_url: docs/alerts.md#liftbridgereloadrefused

      - alert: LiftbridgeArchiveInTrouble
        expr: liftbridge_archive_troubles > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Uploads to the object store fail or lag, or an object is lost.
          description: "The archive has {{ $value }} troubles on {{ $labels.instance }}."
          runbook_url: docs/alerts.md#liftbridgearchiveintrouble

      - alert: LiftbridgeTableFull
        expr: liftbridge_table_full > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A user is at the end of its share of a table, or the table is full.
          description: >-
            `liftbridge_table_full` is {{ $value }} for {{ $labels.owner }} in {{ $labels.table }} on
            {{ $labels.instance }}.
          runbook_url: docs/alerts.md#liftbridgetablefull

      - alert: LiftbridgeDeadLetters
        expr: >-
          sum by (job, queue) (increase(liftbridge_queue_dead_total[15m]))
          + sum by (job, queue) (increase(liftbridge_queue_dropped_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Messages of a queue have failed for good.
          description: '{{ $value | printf "%.0f" }} messages have failed in {{ $labels.queue }} within 15 minutes.'
          runbook_url: docs/alerts.md#liftbridgedeadletters

      - alert: LiftbridgeQueueBehind
        expr: >-
          max by (job, queue, stream) (
            liftbridge_queue_backlog_age_seconds unless on (job, instance) liftbridge_cut_off == 1
          ) > 300
          unless max by (job, queue, stream) (liftbridge_queue_paused) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Messages have waited for a worker of their queue for more than 5 minutes.
          description: "{{ $labels.queue }} is {{ $value | humanizeDuration }} behind in {{ $labels.stream }}."
          runbook_url: docs/alerts.md#liftbridgequeuebehind

      - alert: LiftbridgeQueueAgeUnknown
        expr: >-
          max by (job, queue, stream) (liftbridge_queue_backlog) > 0
          unless max by (job, queue, stream) (liftbridge_queue_backlog_age_seconds)
          unless max by (job, queue, stream) (liftbridge_queue_paused) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A queue has a backlog, and its oldest message cannot be read.
          description: "{{ $value }} messages of {{ $labels.stream }} wait for {{ $labels.queue }}."
          runbook_url: docs/alerts.md#liftbridgequeueageunknown

      # A worker that polls by HTTP is a member only during its calls, so its deliveries count as a sign of life.
      - alert: LiftbridgeQueueRetriesWithoutWorkers
        expr: >-
          sum by (job, queue) (liftbridge_queue_waiting) > 0
          and max by (job, queue) (liftbridge_queue_members) == 0
          unless sum by (job, queue) (increase(liftbridge_queue_given_total[5m])) > 0
          unless max by (job, queue) (liftbridge_queue_paused) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Messages wait for another attempt, and their queue has no worker.
          description: "{{ $value }} retries wait in {{ $labels.queue }}."
          runbook_url: docs/alerts.md#liftbridgequeueretrieswithoutworkers

      - alert: LiftbridgeQueueMissesMessages
        expr: sum by (job, queue, stream) (increase(liftbridge_queue_missed_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: Messages were removed before their queue was done with them.
          description: '{{ $labels.queue }} has missed {{ $value | printf "%.0f" }} messages of {{ $labels.stream }}.'
          runbook_url: docs/alerts.md#liftbridgequeuemissesmessages

      - alert: LiftbridgeDeadLettersStuck
        expr: >-
          sum by (job, queue) (min_over_time(liftbridge_queue_leaving[5m])) > 0
          and sum by (job, queue) (increase(liftbridge_queue_dead_total[5m])) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The dead letter stream of a queue takes no messages.
          description: "{{ $value }} messages of {{ $labels.queue }} wait for their copy."
          runbook_url: docs/alerts.md#liftbridgedeadlettersstuck

      - alert: LiftbridgeQueueBlocked
        expr: >-
          max by (job, queue) (liftbridge_queue_blocked) > 0
          or max by (job, queue) (liftbridge_queue_copies_stuck) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A queue cannot copy its retries or dead letters, and retention can remove them.
          description: "`liftbridge_queue_blocked` or `liftbridge_queue_copies_stuck` is {{ $value }} for {{ $labels.queue }}."
          runbook_url: docs/alerts.md#liftbridgequeueblocked

      - alert: LiftbridgeMqttMissesMessages
        expr: sum by (job) (increase(liftbridge_mqtt_missed_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: An MQTT session has not got messages, because they were removed or withheld.
          description: 'Sessions have missed {{ $value | printf "%.0f" }} offsets within 15 minutes.'
          runbook_url: docs/alerts.md#liftbridgemqttmissesmessages

      - alert: LiftbridgeTableWaits
        expr: max by (job, table) (liftbridge_table_waiting) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: An Iceberg table waits for something, or falls behind.
          description: "The table {{ $labels.table }} needs an operator: `liftbridge_table_waiting` is {{ $value }}."
          runbook_url: docs/alerts.md#liftbridgetablewaits

      - alert: LiftbridgeTableMissesMessages
        # Only the table's writer has the counter. `increase` misses a loss that a new writer counts before its first scrape.
        expr: >-
          max by (job, table) (increase(liftbridge_table_missed_offsets_total[15m])) > 0
          or
          max by (job, table) (liftbridge_table_missed_offsets_total)
            - max by (job, table) (last_over_time(liftbridge_table_missed_offsets_total[1d] offset 15m)) > 0
        labels: {severity: warning}
        annotations:
          summary: Messages were removed or skipped before an Iceberg table had them.
          description: 'The table {{ $labels.table }} has missed {{ $value | printf "%.0f" }} offsets.'
          runbook_url: docs/alerts.md#liftbridgetablemissesmessages

      - alert: LiftbridgeLinkDown
        expr: >-
          count by (job, link) (
            min by (job, link, stream) (liftbridge_link_up unless on (job, instance) liftbridge_cut_off == 1) == 0
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A link to another cluster does not copy, or needs an operator.
          description: "The link {{ $labels.link }} is not up in {{ $value }} rows of `links status`."
          runbook_url: docs/alerts.md#liftbridgelinkdown

      - alert: LiftbridgeLinkBehind
        expr: >-
          max by (job, link, stream) (liftbridge_link_lag_seconds unless on (job, instance) liftbridge_cut_off == 1)
          > 300
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A linked stream is more than five minutes behind.
          description: "{{ $labels.stream }} is {{ $value }} seconds behind {{ $labels.link }}."
          runbook_url: docs/alerts.md#liftbridgelinkbehind

      - alert: LiftbridgeFailoverNotReady
        expr: min by (job, link, kind) (liftbridge_link_failover_ready) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A failover to this cluster would not work.
          description: "The link {{ $labels.link }} is not ready for a {{ $labels.kind }}: its readiness is {{ $value }}."
          runbook_url: docs/alerts.md#liftbridgefailovernotready

      - alert: LiftbridgeRackAtRisk
        expr: max by (job, kind) (liftbridge_placement_troubles{kind=~"shared-rack|votes-in-one-rack"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The loss of one rack could stop partitions or the whole cluster.
          description: "{{ $labels.job }} has {{ $value }} troubles of the kind {{ $labels.kind }}."
          runbook_url: docs/alerts.md#liftbridgerackatrisk

      - alert: LiftbridgeDisksUneven
        expr: max by (job, kind) (liftbridge_placement_troubles{kind="disk-space"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Disks are nearly full while others have room.
          description: "{{ $value }} disks of {{ $labels.job }} are above `clustering.balancing.disk.percent`."
          runbook_url: docs/alerts.md#liftbridgedisksuneven

      - alert: LiftbridgeDiskSlow
        expr: max by (job) (max_over_time(liftbridge_placement_troubles{kind=~"slow-disk|hung-disk"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of a server is slow or does not answer.
          description: "At least {{ $value }} disks of {{ $labels.job }} are slow or hung."
          runbook_url: docs/alerts.md#liftbridgediskslow

      - alert: LiftbridgeMovesStuck
        expr: >-
          sum by (job) (liftbridge_moves) > 0
          and sum by (job) (rate(liftbridge_move_sent_bytes_total[10m])) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Moves of replicas make no progress.
          description: "{{ $labels.job }} has {{ $value }} moves, and copies nothing."
          runbook_url: docs/alerts.md#liftbridgemovesstuck

      # A server goes by its own clock while that is within 5 seconds of the others.
      - alert: LiftbridgeClockDiffers
        expr: abs(liftbridge_clock_offset_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of a server differs from those of most servers.
          description: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#liftbridgeclockdiffers

      - alert: LiftbridgeClockUnconfirmed
        expr: liftbridge_clock_confirmed == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Too few servers confirm the clock of a server, so nothing expires there.
          description: "`liftbridge_clock_confirmed` is {{ $value }} on {{ $labels.instance }}."
          runbook_url: docs/alerts.md#liftbridgeclockunconfirmed

      - alert: LiftbridgeCopiesKept
        expr: liftbridge_kept_copies > 0
        labels: {severity: warning}
        annotations:
          summary: A server keeps messages that their leader lacks, and may have the only copy.
          description: "{{ $labels.instance }} keeps the files of {{ $value }} former replicas."
          runbook_url: docs/alerts.md#liftbridgecopieskept
