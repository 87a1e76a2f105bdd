# Prometheus alert rules for Skein. Without the chart, load this file with rule_files and name the
# scrape job "skein". The chart replaces that matcher with one for its release.
groups:
  - name: skein
    rules:
      - alert: SkeinBrokerDown
        expr: up{job="skein"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape the broker.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-down

      - alert: SkeinPeerUnreachable
        expr: skein_peer_up{job="skein"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The broker cannot reach broker {{ $labels.peer }}.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-down

      # A broker and its peers all report it, and one alert is enough. A recent cause counts for as long as
      # the broker has any, so that a change of cause does not restart the wait.
      - alert: SkeinBrokerImpaired
        expr: >-
          max by (namespace, service, ordinal, cause) (max_over_time(skein_broker_impaired{job="skein"}[5m])) == 1
          and on (namespace, service, ordinal) skein_broker_impaired{job="skein"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.ordinal }} is impaired ({{ $labels.cause }}).
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-impaired

      - alert: SkeinBrokerFailing
        expr: skein_broker_failing{job="skein"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A part of the work of {{ $labels.instance }} keeps failing ({{ $labels.work }}).
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-failing

      - alert: SkeinBrokerStalling
        expr: avg_over_time(skein_broker_stall_ratio{job="skein"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The work of {{ $labels.instance }} keeps stalling ({{ $labels.cause }}).
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-impaired

      - alert: SkeinPeerRelayed
        expr: skein_peer_relayed{job="skein"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The link from {{ $labels.instance }} to broker {{ $labels.peer }} is broken.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-link-is-broken

      - alert: SkeinClockWrong
        expr: abs(skein_clock_offset_seconds{job="skein"}) >= 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from those of its peers.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-clock-is-wrong

      # A pod without an address has no `up` series at all.
      - alert: SkeinClusterDown
        expr: absent(up{job="skein"}) or max by (namespace, service) (up{job="skein"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any broker.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-down

      - alert: SkeinAccountsStale
        expr: >-
          skein_accounts_stale{job="skein"} == 1
          unless on (namespace, instance) skein_broker_withdrawn{job="skein"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The broker rejects clients because it cannot confirm its users and ACLs.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-not-ready

      - alert: SkeinAccountsNeedReview
        expr: skein_accounts_review_required{job="skein"} == 1
        labels: {severity: critical}
        annotations:
          summary: The broker rejects clients because account changes may be lost.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-secured-cluster-rejects-a-client

      - alert: SkeinRangeUnavailable
        expr: >-
          skein_ownership_ranges{job="skein",state=~"sealed|waiting"} > 0
          unless on (namespace, instance) skein_broker_withdrawn{job="skein"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A token range has no serving leader.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#writes-fail

      - alert: SkeinWritesRejected
        expr: rate(skein_produce_requests_total{job="skein",outcome=~"busy|unavailable|unknown|error"}[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Produce requests keep failing with outcome {{ $labels.outcome }}.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#writes-fail

      - alert: SkeinUnderReplicated
        expr: skein_replication_out_of_step_followers{job="skein"} > 0 or skein_repair_missing_records{job="skein"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Some records are not fully replicated.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#replicas-do-not-catch-up

      - alert: SkeinDiskLow
        expr: skein_disk_free_bytes{job="skein"} / skein_disk_total_bytes{job="skein"} < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Less than 10% of the disk is free.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#the-disk-is-full

      - alert: SkeinDiskFull
        expr: skein_disk_full{job="skein"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The broker rejects writes because its disk is full.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#the-disk-is-full

      # increase() misses what a counter already held at its first scrape; `unless ... offset` adds that.
      - alert: SkeinDiskErrors
        expr: >-
          increase(skein_log_failures_total{job="skein"}[15m]) > 0
          or (skein_log_failures_total{job="skein"} > 0 unless skein_log_failures_total{job="skein"} offset 15m)
          or skein_log_failed{job="skein"} > 0
        labels: {severity: warning}
        annotations:
          summary: Writes to the disk failed.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#data-is-damaged

      - alert: SkeinRecordsDamaged
        expr: >-
          increase(skein_log_damaged_records_total{job="skein"}[1h]) > 0
          or (skein_log_damaged_records_total{job="skein"} > 0 unless skein_log_damaged_records_total{job="skein"} offset 1h)
        labels: {severity: warning}
        annotations:
          summary: The broker found damaged records on its disk.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#data-is-damaged

      - alert: SkeinScrubOverdue
        expr: skein_scrub_age_seconds{job="skein"} > 14 * 86400 and skein_scrub_enabled_seconds{job="skein"} > 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The broker has not verified all its data in 14 days.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#data-is-damaged

      - alert: SkeinRecordsLost
        expr: >-
          increase(skein_repair_lost_records_total{job="skein"}[1h]) > 0
          or (skein_repair_lost_records_total{job="skein"} > 0 unless skein_repair_lost_records_total{job="skein"} offset 1h)
        labels: {severity: critical}
        annotations:
          summary: No broker has a copy of some committed records.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#data-is-damaged

      # A group's series are absent while a broker restarts, so an alert that is firing uses their last
      # values. A queue whose last acknowledgement is unknown can also be briefly OK, which must not resolve it.
      - alert: SkeinConsumerGroupFailing
        expr: >-
          max without (instance, pod) (skein_lag_status{job="skein"}) >= 3
          or (
            max without (instance, pod) (last_over_time(skein_lag_status{job="skein"}[5m])) >= 3
            or max without (instance, pod) (max_over_time(skein_lag_status{job="skein"}[2m])) >= 3
          )
          and ignoring (alertname, alertstate, severity) ALERTS{alertname="SkeinConsumerGroupFailing", alertstate="firing"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Consumer group or queue {{ $labels.group }} has the lag status ERR.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-consumer-gets-no-records-or-too-few

      # Lag that follows a daily load can look the same, so this is no reason to wake anybody.
      - alert: SkeinConsumerGroupBehind
        expr: >-
          max without (instance, pod) (last_over_time(skein_lag_status{job="skein"}[5m])) >= 2
          unless ignoring (alertname, alertstate, severity) ALERTS{alertname="SkeinConsumerGroupFailing", alertstate="firing"}
        for: 30m
        labels: {severity: info}
        annotations:
          summary: Consumer group or queue {{ $labels.group }} has not had the lag status OK for 30 minutes.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-consumer-gets-no-records-or-too-few

      # The other alerts of a group cannot fire meanwhile. Every new group is briefly unknown, so
      # only one that was also unknown five minutes ago counts.
      - alert: SkeinLagUnknown
        expr: max without (instance, pod, group) (skein_lag_unknown{job="skein"} and skein_lag_unknown{job="skein"} offset 5m) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The lag of some consumer groups or queues is unknown.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#the-lag-is-unknown

      # A group that starts at the oldest record is at the limit too, until it has gained on it.
      - alert: SkeinGroupRecordsExpiring
        expr: >-
          max without (instance, pod) (skein_lag_group_retention_used_ratio{job="skein"}) > 0.8
          or (
            max without (instance, pod) (last_over_time(skein_lag_group_retention_used_ratio{job="skein"}[5m])) > 0.8
            unless max without (instance, pod) (last_over_time(skein_lag_records{job="skein"}[5m])) == 0
          )
          and ignoring (alertname, alertstate, severity) ALERTS{alertname="SkeinGroupRecordsExpiring", alertstate="firing"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Retention will soon delete records that the consumer group {{ $labels.group }} has not read.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-group-loses-records-to-retention

      - alert: SkeinGroupRecordsLost
        expr: time() - max without (instance, pod) (last_over_time(skein_lag_group_last_loss_timestamp_seconds{job="skein"}[5m])) < 3600
        labels: {severity: warning}
        annotations:
          summary: Retention deleted records before the consumer group {{ $labels.group }} had committed them.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-group-loses-records-to-retention

      - alert: SkeinGroupsNearLimit
        expr: skein_pool_used{job="skein",pool=~"group_offsets|kafka_group_bytes"} / skein_pool_limit{job="skein"} > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Consumer groups use 70% of the pool {{ $labels.pool }}, beyond which new groups are rejected.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#groups-are-near-their-limit

      - alert: SkeinJobsExpiring
        expr: max without (instance, pod) (last_over_time(skein_lag_retention_used_ratio{job="skein"}[5m])) > 0.8
        labels: {severity: warning}
        annotations:
          summary: Retention will soon delete unfinished jobs of the queue {{ $labels.group }}.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#jobs-expire-or-are-lost

      - alert: SkeinJobsLost
        expr: time() - max without (instance, pod) (last_over_time(skein_lag_last_loss_timestamp_seconds{job="skein"}[5m]) > 0) < 3600
        labels: {severity: critical}
        annotations:
          summary: Jobs of the queue {{ $labels.group }} were deleted before they were finished.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#jobs-expire-or-are-lost

      - alert: SkeinJobsNearSizeLimit
        expr: >-
          max without (instance, pod) (skein_topic_held_limit_ratio{job="skein"}) > 0.7
          or max without (instance, pod) (last_over_time(skein_topic_held_limit_ratio{job="skein"}[5m])) > 0.7
          and ignoring (alertname, alertstate, severity) ALERTS{alertname="SkeinJobsNearSizeLimit", alertstate="firing"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Unfinished jobs hold over 70% of the retentionBytes of {{ $labels.topic }}, beyond which producers are rejected.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#jobs-hold-too-much-space

      # A broker reports the partitions that it leads, and stores about twice as much for other leaders.
      # It leads none just after a restart, which must not resolve the alert. Writes stop at half of the disk.
      - alert: SkeinJobsFillDisk
        expr: >-
          sum without (topic) (skein_topic_held_bytes{job="skein"}) > skein_disk_total_bytes{job="skein"} / 8
          or sum without (topic) (max_over_time(skein_topic_held_bytes{job="skein"}[5m]))
          > last_over_time(skein_disk_total_bytes{job="skein"}[5m]) / 8
          and ignoring (alertname, alertstate, severity) ALERTS{alertname="SkeinJobsFillDisk", alertstate="firing"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Records that unfinished jobs keep from retention are filling the disk.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#jobs-hold-too-much-space

      # One queue may use half of this pool.
      - alert: SkeinWaitingJobsNearLimit
        expr: skein_pool_used{job="skein",pool="queue_parked_bytes"} / skein_pool_limit{job="skein"} > 0.4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Delayed and retrying jobs use 80% of the memory that one queue may have; raise queue-memory.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-queue-does-not-drain

      - alert: SkeinDeadLettersGrowing
        expr: >-
          max without (instance, pod) (last_over_time(skein_lag_recent_dead_letters{job="skein"}[5m]))
          unless max without (instance, pod) (last_over_time(skein_lag_recent_dead_letters{job="skein"}[5m]))
          <= max without (instance, pod) (max_over_time(skein_lag_recent_dead_letters{job="skein"}[5m] offset 15m))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Consumer group {{ $labels.group }} is giving up on records.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#records-keep-failing

      - alert: SkeinDeadLettersStuck
        expr: skein_dead_letters_stuck{job="skein"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Dead letters cannot be written.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#dead-letters-are-missing

      - alert: SkeinScheduleFailing
        expr: sum without (instance, pod, state) (skein_schedules{job="skein",state="failing"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Some schedules cannot write their records.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-schedule-fails

      - alert: SkeinWebhookFailing
        expr: >-
          sum without (instance, pod, result) (increase(skein_push_requests_total{job="skein",result!="accepted"}[5m])) > 0
          unless sum without (instance, pod, result) (increase(skein_push_requests_total{job="skein",result="accepted"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Every request to the webhook {{ $labels.webhook }} fails.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-queue-does-not-drain

      - alert: SkeinTransactionOpenTooLong
        expr: skein_partition_transaction_oldest_seconds{job="skein"} > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An open transaction has held back readers for more than five minutes.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-transaction-stays-open

      - alert: SkeinHTTPTransactionPendingTooLong
        expr: skein_http_transactions_oldest_pending_seconds{job="skein"} > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A committed HTTP transaction has been incomplete for more than five minutes.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-transaction-stays-open

      - alert: SkeinPoolExhausted
        expr: >-
          skein_pool_used{job="skein"} / skein_pool_limit{job="skein"} > 0.9
          or rate(skein_pool_rejections_total{job="skein"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The shared pool {{ $labels.pool }} is nearly full or rejects requests.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-shared-pool-is-full

      - alert: SkeinLinkFailed
        expr: skein_link_failed_partitions{job="skein"} > 0 or skein_link_sync_problems{job="skein"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The link {{ $labels.link }} has stopped a partition or cannot copy metadata.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-link-stops-or-falls-behind

      - alert: SkeinLinkBehind
        expr: skein_link_lag_seconds{job="skein"} > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The link {{ $labels.link }} has not caught up with its source for ten minutes.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-link-stops-or-falls-behind

      - alert: SkeinLinkSkippedRecords
        expr: >-
          increase(skein_link_skipped_offsets_total{job="skein"}[1h]) > 0
          or (skein_link_skipped_offsets_total{job="skein"} > 0 unless skein_link_skipped_offsets_total{job="skein"} offset 1h)
        labels: {severity: critical}
        annotations:
          summary: The source of the link {{ $labels.link }} deleted records before they were mirrored.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-link-stops-or-falls-behind

      # A broker that has just started knows of no cut.
      - alert: SkeinBackupOverdue
        expr: min by (namespace, service) (skein_backup_cut_age_seconds{job="skein"}) > 300
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The cluster has taken no consistent backup for fifteen minutes.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#backups-fail-or-fall-behind

      # A loss that the brokers can repair is gone before this fires.
      - alert: SkeinBackupDamaged
        expr: max by (namespace, service) (skein_backup_damaged_partitions{job="skein"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The object store has lost objects, and {{ $value }} partitions of the newest backup cannot be restored.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#backups-fail-or-fall-behind

      - alert: SkeinObjectStoreNotOwned
        expr: skein_object_store_owned{job="skein"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A broker does not recognize its object store, so it neither backs up nor evicts.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#backups-fail-or-fall-behind

      - alert: SkeinArchiveBehind
        expr: skein_archive_lag_seconds{job="skein"} > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: An upload to the object store has been due for fifteen minutes.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#backups-fail-or-fall-behind

      - alert: SkeinArchiveDamaged
        expr: >-
          skein_archive_diverged_logs{job="skein"} > 0
          or increase(skein_archive_unreadable_total{job="skein"}[1h]) > 0
          or (skein_archive_unreadable_total{job="skein"} > 0 unless skein_archive_unreadable_total{job="skein"} offset 1h)
        labels: {severity: critical}
        annotations:
          summary: Archived records are missing or damaged, or differ from their partition.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#backups-fail-or-fall-behind

      # A token that lives for at most a day is presumably meant to run out. The range bridges a restart.
      - alert: SkeinTokenExpiring
        expr: max by (namespace, service) (max_over_time(skein_tokens_expiring{job="skein",life="long"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: An API token or SQS key that is in use expires soon.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-token-expires

      - alert: SkeinExpiredTokenUsed
        expr: sum by (namespace, service) (increase(skein_token_expired_logins_total{job="skein",life="long"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A client is locked out because its API token or SQS key has expired.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-token-expires

      - alert: SkeinCertificateExpiring
        expr: skein_tls_expiry_timestamp_seconds{job="skein"} - time() < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A TLS certificate expires within seven days.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-certificate-is-not-renewed

      - alert: SkeinCertificateReloadFailing
        expr: skein_tls_reload_failing{job="skein"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The TLS files are invalid; the previous certificates remain in use.
          runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-certificate-is-not-renewed
