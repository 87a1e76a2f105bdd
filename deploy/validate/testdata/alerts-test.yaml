# Input for `promtool test rules`.
rule_files: [../../helm/skein/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: lasting faults fire every alert
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 0x40}
      - {series: 'skein_push_requests_total{job="skein",webhook="a",result="failed"}', values: 0+1x40}
      - {series: 'skein_push_requests_total{job="skein",webhook="a",result="accepted"}', values: 9x40}
      - {series: 'skein_schedules{job="skein",state="failing"}', values: 1x40}
      - {series: 'skein_peer_up{job="skein"}', values: 0x40}
      - {series: 'skein_accounts_stale{job="skein"}', values: 1x40}
      - {series: 'skein_accounts_review_required{job="skein"}', values: 1x40}
      - {series: 'skein_tokens_expiring{job="skein",life="long",pod="0"}', values: 1x35 stale}
      - {series: 'skein_tokens_expiring{job="skein",life="long",pod="1"}', values: 1x36 stale}
      - {series: 'skein_token_expired_logins_total{job="skein",life="long"}', values: 0x9 1x30}
      - {series: 'skein_ownership_ranges{job="skein",state="sealed"}', values: 1x40}
      - {series: 'skein_produce_requests_total{job="skein",outcome="unavailable"}', values: 0+1x40}
      - {series: 'skein_replication_out_of_step_followers{job="skein"}', values: 1x40}
      - {series: 'skein_disk_free_bytes{job="skein"}', values: 9x40}
      - {series: 'skein_disk_total_bytes{job="skein"}', values: 100x40}
      - {series: 'skein_disk_full{job="skein"}', values: 1x40}
      - {series: 'skein_log_failures_total{job="skein"}', values: 0x35 1x4}
      - {series: 'skein_log_damaged_records_total{job="skein"}', values: 0x35 1x4}
      - {series: 'skein_repair_lost_records_total{job="skein"}', values: 0x35 1x4}
      - {series: 'skein_scrub_age_seconds{job="skein"}', values: 2000000x40}
      - {series: 'skein_scrub_enabled_seconds{job="skein"}', values: 3000000x40}
      - {series: 'skein_lag_status{job="skein",group="billing"}', values: 3x40}
      - {series: 'skein_lag_status{job="skein",group="slow"}', values: 2x40}
      - {series: 'skein_lag_retention_used_ratio{job="skein",group="late"}', values: 0.9x40}
      - {series: 'skein_lag_retention_used_ratio{job="skein",group="prompt"}', values: 0.7x40}
      - {series: 'skein_lag_last_loss_timestamp_seconds{job="skein",group="late"}', values: 0x10 600x29}
      - {series: 'skein_lag_last_loss_timestamp_seconds{job="skein",group="prompt"}', values: 0x40}
      - {series: 'skein_broker_failing{job="skein",work="writes"}', values: 1x40}
      - {series: 'skein_lag_unknown{job="skein",group="a"}', values: 1x40}
      - {series: 'skein_lag_unknown{job="skein",group="b"}', values: 1x40}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",group="billing"}', values: 0.9x40}
      - {series: 'skein_lag_status{job="skein",group="moved",pod="skein-0"}', values: _x30 3x7 stale}
      - {series: 'skein_lag_status{job="skein",group="moved",pod="skein-1"}', values: _x38 1x2}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",group="brief"}', values: _x36 1 stale}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",group="replay"}', values: 0x38 1 0.9}
      - {series: 'skein_lag_group_last_loss_timestamp_seconds{job="skein",group="billing"}', values: _x10 600x30}
      - {series: 'skein_pool_used{job="skein",pool="group_offsets"}', values: 75x40}
      - {series: 'skein_pool_limit{job="skein",pool="group_offsets"}', values: 100x40}
      - {series: 'skein_pool_used{job="skein",pool="kafka_group_bytes"}', values: 75x40}
      - {series: 'skein_pool_limit{job="skein",pool="kafka_group_bytes"}', values: 100x40}
      - {series: 'skein_pool_used{job="skein",pool="queue_parked_bytes"}', values: 45x40}
      - {series: 'skein_pool_limit{job="skein",pool="queue_parked_bytes"}', values: 100x40}
      - {series: 'skein_dead_letters_stuck{job="skein"}', values: 1x40}
      - {series: 'skein_partition_transaction_oldest_seconds{job="skein"}', values: 0+60x40}
      - {series: 'skein_http_transactions_oldest_pending_seconds{job="skein"}', values: 0+60x40}
      - {series: 'skein_pool_used{job="skein",pool="topics"}', values: 95x40}
      - {series: 'skein_pool_limit{job="skein",pool="topics"}', values: 100x40}
      - {series: 'skein_pool_rejections_total{job="skein",pool="topics"}', values: 0+1x40}
      - {series: 'skein_pool_rejections_total{job="skein",pool="streams"}', values: 0+1x40}
      - {series: 'skein_pool_used{job="skein",pool="partitions"}', values: 95x40}
      - {series: 'skein_pool_limit{job="skein",pool="partitions"}', values: 100x40}
      - {series: 'skein_pool_used{job="skein",pool="read_bytes"}', values: 50x30 120x9}
      - {series: 'skein_pool_limit{job="skein",pool="read_bytes"}', values: 100x40}
      - {series: 'skein_pool_rejections_total{job="skein",pool="read_bytes"}', values: 0x30 9x9}
      - {series: 'skein_tls_expiry_timestamp_seconds{job="skein"}', values: 500000x40}
      - {series: 'skein_tls_reload_failing{job="skein"}', values: 1x40}
      - {series: 'skein_lag_recent_dead_letters{job="skein",group="first"}', values: _x35 1x5}
      - {series: 'skein_lag_recent_dead_letters{job="skein",group="growing"}', values: 1+1x40}
      - {series: 'skein_lag_recent_dead_letters{job="skein",group="old"}', values: 7x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkeinBrokerDown"}', value: 1}
          - {labels: '{alertname="SkeinPeerUnreachable"}', value: 1}
          - {labels: '{alertname="SkeinClusterDown"}', value: 1}
          - {labels: '{alertname="SkeinAccountsStale"}', value: 1}
          - {labels: '{alertname="SkeinAccountsNeedReview"}', value: 1}
          - {labels: '{alertname="SkeinRangeUnavailable"}', value: 1}
          - {labels: '{alertname="SkeinWritesRejected"}', value: 1}
          - {labels: '{alertname="SkeinUnderReplicated"}', value: 1}
          - {labels: '{alertname="SkeinDiskLow"}', value: 1}
          - {labels: '{alertname="SkeinDiskFull"}', value: 1}
          - {labels: '{alertname="SkeinDiskErrors"}', value: 1}
          - {labels: '{alertname="SkeinRecordsDamaged"}', value: 1}
          - {labels: '{alertname="SkeinRecordsLost"}', value: 1}
          - {labels: '{alertname="SkeinScrubOverdue"}', value: 1}
          - {labels: '{alertname="SkeinConsumerGroupFailing"}', value: 1}
          - {labels: '{alertname="SkeinConsumerGroupBehind"}', value: 1}
          - {labels: '{alertname="SkeinBrokerFailing"}', value: 1}
          - {labels: '{alertname="SkeinLagUnknown"}', value: 1}
          - {labels: '{alertname="SkeinGroupRecordsExpiring"}', value: 1}
          - {labels: '{alertname="SkeinGroupRecordsLost"}', value: 1}
          - {labels: '{alertname="SkeinGroupsNearLimit"}', value: 2}
          - {labels: '{alertname="SkeinJobsExpiring"}', value: 1}
          - {labels: '{alertname="SkeinJobsLost"}', value: 1}
          - {labels: '{alertname="SkeinWaitingJobsNearLimit"}', value: 1}
          - {labels: '{alertname="SkeinDeadLettersGrowing"}', value: 2}
          - {labels: '{alertname="SkeinDeadLettersStuck"}', value: 1}
          - {labels: '{alertname="SkeinScheduleFailing"}', value: 1}
          - {labels: '{alertname="SkeinWebhookFailing"}', value: 1}
          - {labels: '{alertname="SkeinTransactionOpenTooLong"}', value: 1}
          - {labels: '{alertname="SkeinHTTPTransactionPendingTooLong"}', value: 1}
          - {labels: '{alertname="SkeinPoolExhausted"}', value: 3} # not the brief burst of read_bytes
          - {labels: '{alertname="SkeinTokenExpiring"}', value: 1}
          - {labels: '{alertname="SkeinExpiredTokenUsed"}', value: 1}
          - {labels: '{alertname="SkeinCertificateExpiring"}', value: 1}
          - {labels: '{alertname="SkeinCertificateReloadFailing"}', value: 1}

  - name: restarts, brief faults and healthy values fire none
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x37 0x2}
      - {series: 'skein_push_requests_total{job="skein",webhook="a",result="failed",pod="0"}', values: 0+1x40}
      - {series: 'skein_push_requests_total{job="skein",webhook="a",result="accepted",pod="1"}', values: 0+9x40}
      - {series: 'skein_schedules{job="skein",state="failing"}', values: 0 9 9 0x40}
      - {series: 'skein_schedules{job="skein",state="paused"}', values: 1x40}
      - {series: 'skein_partition_transaction_oldest_seconds{job="skein"}', values: 240x40}
      - {series: 'skein_http_transactions_oldest_pending_seconds{job="skein"}', values: 240x40}
      - {series: 'up{job="skein",instance="b"}', values: 1x40}
      - {series: 'skein_accounts_stale{job="skein"}', values: 0x38 1x1}
      - {series: 'skein_tokens_expiring{job="skein",life="long"}', values: 0x40}
      - {series: 'skein_tokens_expiring{job="skein",life="short"}', values: 1x40}
      - {series: 'skein_token_expired_logins_total{job="skein",life="short"}', values: 0+1x40}
      - {series: 'skein_produce_requests_total{job="skein",outcome="throttled"}', values: 0+9x40}
      - {series: 'skein_peer_up{job="skein"}', values: 1x37 0x2}
      - {series: 'skein_ownership_ranges{job="skein",state="sealed"}', values: 0x37 1x2}
      - {series: 'skein_produce_requests_total{job="skein",outcome="unavailable"}', values: 0x37 9x2}
      - {series: 'skein_replication_out_of_step_followers{job="skein"}', values: 0x20 1x19}
      - {series: 'skein_disk_free_bytes{job="skein"}', values: 11x40}
      - {series: 'skein_disk_total_bytes{job="skein"}', values: 100x40}
      - {series: 'skein_disk_full{job="skein"}', values: 0x40}
      - {series: 'skein_log_failures_total{job="skein"}', values: 5x20 0x19}
      - {series: 'skein_log_damaged_records_total{job="skein"}', values: 5x20 0x19}
      - {series: 'skein_repair_lost_records_total{job="skein"}', values: 5x20 0x19}
      - {series: 'skein_scrub_age_seconds{job="skein"}', values: 2000000x40}
      - {series: 'skein_scrub_enabled_seconds{job="skein"}', values: 90000x40}
      - {series: 'skein_lag_status{job="skein",group="billing"}', values: 1x20 2x19}
      - {series: 'skein_lag_status{job="skein",group="flapping"}', values: 1x20 3 1 3 1 3 1 3 1 3 1 3 1 3 1 3 1 3 1 3 1}
      - {series: 'skein_lag_status{job="skein",group="recovered"}', values: 3x36 1x3}
      - {series: 'skein_lag_status{job="skein",group="deleted"}', values: 3x33 stale}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",group="replay"}', values: _x36 1 stale}
      - {series: 'skein_lag_records{job="skein",group="replay"}', values: _x36 9 0x3}
      - {series: 'skein_lag_unknown{job="skein",group="new-0"}', values: _x25 1x3 stale}
      - {series: 'skein_lag_unknown{job="skein",group="new-1"}', values: _x29 1x3 stale}
      - {series: 'skein_lag_unknown{job="skein",group="new-2"}', values: _x33 1x3 stale}
      - {series: 'skein_lag_unknown{job="skein",group="new-3"}', values: _x37 1x3 stale}
      - {series: 'skein_dead_letters_stuck{job="skein"}', values: 0x37 1x2}
      - {series: 'skein_tls_expiry_timestamp_seconds{job="skein"}', values: 700000x40}
      - {series: 'skein_tls_reload_failing{job="skein"}', values: 0x37 1x2}
      - {series: 'skein_ownership_ranges{job="skein",state="led"}', values: 4x40}
      - {series: 'skein_produce_requests_total{job="skein",outcome="invalid"}', values: 0+9x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: either condition of a rule suffices
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x40}
      - {series: 'skein_repair_missing_records{job="skein"}', values: 7x40}
      - {series: 'skein_log_failed{job="skein"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkeinUnderReplicated"}', value: 1}
          - {labels: '{alertname="SkeinDiskErrors"}', value: 1}

  - name: a group keeps its alert when another broker reports it
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x40}
      - {series: 'skein_lag_status{job="skein",group="billing",instance="a"}', values: 3x36 stale}
      - {series: 'skein_lag_status{job="skein",group="billing",instance="b"}', values: _x37 3x3}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkeinConsumerGroupFailing"}', value: 1}

  - name: the alerts of groups and queues last through a restart
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x40}
      - {series: 'skein_lag_status{job="skein",group="billing"}', values: 3x35 stale _ 3x2}
      - {series: 'skein_lag_status{job="skein",group="jobs"}', values: 3x35 stale 1 3x2}
      - {series: 'skein_lag_status{job="skein",group="slow"}', values: 2x35 stale _ 2x2}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",group="billing"}', values: 0.9x35 stale _ 0.9x2}
      - {series: 'skein_lag_group_last_loss_timestamp_seconds{job="skein",group="billing"}', values: 1x35 stale _ 1x2}
      - {series: 'skein_lag_retention_used_ratio{job="skein",group="jobs"}', values: 0.9x35 stale _ 0.9x2}
      - {series: 'skein_lag_last_loss_timestamp_seconds{job="skein",group="jobs"}', values: 1x35 stale _ 1x2}
      - {series: 'skein_lag_recent_dead_letters{job="skein",group="jobs"}', values: 1+1x35 stale _ 40+1x2}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[5m30s]) == 6)
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SkeinConsumerGroupFailing"}', value: 2}
          - {labels: '{alertname="SkeinConsumerGroupBehind"}', value: 1}
          - {labels: '{alertname="SkeinGroupRecordsExpiring"}', value: 1}
          - {labels: '{alertname="SkeinGroupRecordsLost"}', value: 1}
          - {labels: '{alertname="SkeinJobsExpiring"}', value: 1}
          - {labels: '{alertname="SkeinJobsLost"}', value: 1}
          - {labels: '{alertname="SkeinDeadLettersGrowing"}', value: 1}

  - name: a link in trouble fires
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x20}
      - {series: 'skein_link_failed_partitions{job="skein",link="a"}', values: 1x20}
      - {series: 'skein_link_lag_seconds{job="skein",link="a"}', values: 0+60x20}
      - {series: 'skein_link_lag_seconds{job="skein",link="b"}', values: 1x20}
      - {series: 'skein_link_skipped_offsets_total{job="skein",link="a"}', values: 0x5 9x15}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SkeinLinkFailed"}', value: 1}
          - {labels: '{alertname="SkeinLinkBehind"}', value: 1}
          - {labels: '{alertname="SkeinLinkSkippedRecords"}', value: 1}

  - name: a cluster without any cut fires, and so does an archive in trouble
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x20}
      - {series: 'skein_backup_cut_age_seconds{job="skein"}', values: 9999x20}
      - {series: 'skein_backup_damaged_partitions{job="skein"}', values: 0x5 2x15}
      - {series: 'skein_object_store_owned{job="skein"}', values: 1x5 0x15}
      - {series: 'skein_archive_lag_seconds{job="skein"}', values: 0+60x20}
      - {series: 'skein_archive_unreadable_total{job="skein"}', values: 0x5 1x15}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="SkeinBackupOverdue"}', value: 1}
          - {labels: '{alertname="SkeinBackupDamaged"}', value: 1}
          - {labels: '{alertname="SkeinObjectStoreNotOwned"}', value: 1}
          - {labels: '{alertname="SkeinArchiveBehind"}', value: 1}
          - {labels: '{alertname="SkeinArchiveDamaged"}', value: 1}

  - name: one broker that knows a recent cut is enough
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x20}
      - {series: 'skein_backup_cut_age_seconds{job="skein",instance="a"}', values: 9999x20}
      - {series: 'skein_backup_cut_age_seconds{job="skein",instance="b"}', values: 20x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: []

  - name: an outage without any target fires
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x9 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="SkeinClusterDown"}', value: 1}

  - name: faults counted before the first scrape fire, and then resolve
    interval: 1m
    input_series:
      - {series: 'up{job="skein"}', values: 1x80}
      - {series: 'skein_log_failures_total{job="skein"}', values: _x10 3x70}
      - {series: 'skein_log_damaged_records_total{job="skein"}', values: _x10 3x70}
      - {series: 'skein_repair_lost_records_total{job="skein"}', values: _x10 3x70}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="SkeinDiskErrors"}', value: 1}
          - {labels: '{alertname="SkeinRecordsDamaged"}', value: 1}
          - {labels: '{alertname="SkeinRecordsLost"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []

  - name: an impaired broker fires one alert, which names it and the cause
    interval: 1m
    input_series:
      - {series: 'skein_broker_impaired{job="skein",instance="a",ordinal="1",cause="disk-stalled"}', values: 1x5}
      - {series: 'skein_broker_impaired{job="skein",instance="b",ordinal="1",cause="disk-stalled"}', values: 1x5}
      - {series: 'skein_broker_impaired{job="skein",instance="a",ordinal="0",cause="cpu"}', values: 0x2 1 0}
    alert_rule_test:
      - alertname: "SkeinBrokerImpaired"
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, ordinal: "1", cause: disk-stalled}
            exp_annotations:
              summary: Broker 1 is impaired (disk-stalled).
              runbook_url: https://github.com/skeinmq/skein/blob/main/docs/troubleshooting.md#a-broker-is-impaired

  - name: an alert survives changes of cause, and ends with the last
    interval: 30s
    input_series:
      - {series: 'skein_broker_impaired{job="skein",ordinal="1",cause="disk-slow"}', values: 1 1 0 1 1 0 1 1 0 0 0}
      - {series: 'skein_broker_impaired{job="skein",ordinal="1",cause="disk-stalled"}', values: 0 0 1 0 0 1 0 0 1 0 0}
    promql_expr_test:
      - expr: count(ALERTS{alertname="SkeinBrokerImpaired",alertstate="firing",cause="disk-slow"})
        eval_time: 4m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS{alertname="SkeinBrokerImpaired"}
        eval_time: 5m
        exp_samples: []

  - name: faults that move no range
    interval: 1m
    input_series:
      - {series: 'up{job="skein",instance="a"}', values: 1x10}
      - {series: 'skein_broker_stall_ratio{job="skein",instance="a",cause="cpu"}', values: 0.3x10}
      - {series: 'skein_peer_relayed{job="skein",instance="a",peer="1"}', values: 1x10}
      - {series: 'skein_clock_offset_seconds{job="skein",instance="a"}', values: -60x10}
      - {series: 'skein_clock_offset_seconds{job="skein",instance="b"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="SkeinBrokerStalling"}', value: 1}
          - {labels: '{alertname="SkeinPeerRelayed"}', value: 1}
          - {labels: '{alertname="SkeinClockWrong"}', value: 1}

  - name: what a withdrawn broker cannot reach is no outage
    interval: 1m
    input_series:
      - {series: 'skein_broker_withdrawn{job="skein",instance="b"}', values: 1x10}
      - {series: 'skein_ownership_ranges{job="skein",instance="b",state="waiting"}', values: 3x10}
      - {series: 'skein_accounts_stale{job="skein",instance="b"}', values: 1x10}
    promql_expr_test:
      - expr: ALERTS{alertname=~"SkeinRangeUnavailable|SkeinAccountsStale"}
        eval_time: 8m
        exp_samples: []

  - name: held jobs warn before any limit is reached
    interval: 1m
    input_series:
      - {series: 'skein_topic_held_limit_ratio{job="skein",instance="a",topic="t"}', values: 0.8x10}
      - {series: 'skein_topic_held_limit_ratio{job="skein",instance="a",topic="u"}', values: 0.5x10}
      - {series: 'skein_topic_held_bytes{job="skein",instance="a",topic="t"}', values: 10x10}
      - {series: 'skein_topic_held_bytes{job="skein",instance="a",topic="u"}', values: 10x10}
      - {series: 'skein_topic_held_bytes{job="skein",instance="b",topic="t"}', values: 10x10}
      - {series: 'skein_disk_total_bytes{job="skein",instance="a"}', values: 100x10}
      - {series: 'skein_disk_total_bytes{job="skein",instance="b"}', values: 100x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"SkeinJobs.*",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="SkeinJobsNearSizeLimit"}', value: 1}
          - {labels: '{alertname="SkeinJobsFillDisk"}', value: 1}

  - name: alerts about held jobs outlast a restart, and end with their cause
    interval: 1m
    input_series:
      - {series: 'skein_topic_held_limit_ratio{job="skein",instance="a",topic="t"}', values: 0.8x10 stale _ 0.8x4 0x10}
      - {series: 'skein_topic_held_bytes{job="skein",instance="a",topic="t"}', values: 20x10 stale _ 0 20x3 0x10}
      - {series: 'skein_disk_total_bytes{job="skein",instance="a"}', values: 100x10 stale _ 100x15}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"SkeinJobs.*",alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="SkeinJobsNearSizeLimit"}', value: 1}
          - {labels: '{alertname="SkeinJobsFillDisk"}', value: 1}
      - expr: count(ALERTS{alertname=~"SkeinJobs.*"})
        eval_time: 24m
        exp_samples: []

  - name: the alerts of one release neither start nor suppress those of another
    interval: 1m
    input_series:
      - {series: 'skein_lag_status{job="skein",namespace="stage",group="slow"}', values: 3x50}
      - {series: 'skein_lag_status{job="skein",namespace="prod",group="slow"}', values: 2x50}
      - {series: 'skein_lag_status{job="skein",namespace="stage",group="brief"}', values: 3x50}
      - {series: 'skein_lag_status{job="skein",namespace="prod",group="brief"}', values: 1x20 3x9 1x20}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",namespace="stage",group="brief"}', values: 0.9x50}
      - {series: 'skein_lag_group_retention_used_ratio{job="skein",namespace="prod",group="brief"}', values: 0x20 0.9 stale}
      - {series: 'skein_topic_held_limit_ratio{job="skein",namespace="stage",topic="t"}', values: 0.9x50}
      - {series: 'skein_topic_held_limit_ratio{job="skein",namespace="prod",topic="t"}', values: 0x20 0.8 stale}
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{namespace="prod",alertstate="firing"}[1h]))
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="SkeinConsumerGroupBehind"}', value: 1}
