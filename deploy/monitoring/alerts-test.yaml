# Run with: promtool test rules deploy/monitoring/alerts-test.yaml
rule_files: [alerts.yaml]
tests:
  - name: the no-leader alert fires when every coordinator is down
    interval: 1m
    input_series:
      - {series: 'thalweg_coordinator_leader{instance="a"}', values: 1 1 1 stale}
      - {series: 'thalweg_coordinator_leader{instance="b"}', values: 0 0 0 stale}
    promql_expr_test:
      - {expr: count(ALERTS), eval_time: 2m, exp_samples: []}
      - expr: count(ALERTS{alertname="ThalwegNoCoordinatorLeads", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a healthy cluster hides no fault of another, by whichever label they differ
    interval: 1m
    input_series:
      - {series: 'up{job="thalweg",cluster="healthy"}', values: 1x20}
      - {series: 'thalweg_coordinator_leader{cluster="healthy"}', values: 1x20}
      - {series: 'thalweg_group_partitions_paused{cluster="healthy",group="g",topic="t"}', values: 1x20}
      - {series: 'thalweg_group_lag_seconds{cluster="a",group="g",topic="t"}', values: 400x20}
      - {series: 'thalweg_coordinator_leader{cluster="a"}', values: 0x20}
      - {series: 'up{job="thalweg",cluster="healthy",namespace="b"}', values: 0x20}
      - {series: 'up{job="thalweg",cluster="healthy",app_kubernetes_io_instance="c"}', values: 0x20}
    promql_expr_test:
      - expr: count without (alertname, alertstate, severity) (ALERTS{alertname=~".*(Leads|GroupBehind)", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}
          - {labels: '{cluster="healthy",namespace="b"}', value: 1}
          - {labels: '{cluster="healthy",app_kubernetes_io_instance="c"}', value: 1}
          - {labels: '{cluster="a",group="g",topic="t"}', value: 1}
  - name: a clock that stays behind is reported
    interval: 1m
    input_series:
      - {series: thalweg_clock_error_seconds, values: 0 -3600x40}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ThalwegClockInDoubt", alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a group's problem outlasts a change of its condition, and a group without members raises no alert
    interval: 1m
    input_series:
      - {series: 'thalweg_group_problem{group="a",condition="falling_behind"}', values: 1x5 stale}
      - {series: 'thalweg_group_problem{group="a",condition="stuck"}', values: _x6 1x6}
      - {series: 'thalweg_group_problem{group="b",condition="no_members"}', values: 1x12}
      - {series: 'thalweg_group_problem{group="c",condition="lost_records"}', values: 1x12}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertname=~"ThalwegGroup.*", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ThalwegGroupProblem",group="a"}', value: 1}
          - {labels: '{alertname="ThalwegGroupLostRecords",group="c"}', value: 1}
  - name: the lag of a paused group raises no alert until retention threatens its records
    interval: 1m
    input_series:
      - {series: 'thalweg_group_lag_seconds{group="a",topic="t",instance="2"}', values: 400+60x20}
      - {series: 'thalweg_group_lag_seconds{group="b",topic="t",instance="2"}', values: 400+60x20}
      - {series: 'thalweg_group_partitions_paused{group="a",topic="t",instance="1"}', values: 2x20}
      - {series: 'thalweg_group_problem{group="a",condition="paused"}', values: _x5 1x15}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertname=~"ThalwegGroup.*", alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="ThalwegGroupPausedTooLong",group="a"}', value: 1}
          - {labels: '{alertname="ThalwegGroupBehind",group="b"}', value: 1}
  - name: failing dead letters warn first, and the stopped queue is critical
    interval: 1m
    input_series:
      - {series: 'thalweg_share_dead_letter_failures_total{instance="a"}', values: 0+100x10}
      - {series: 'thalweg_share_dead_letter_failures_total{instance="b"}', values: 0 1x9}
      - {series: 'thalweg_share_group_partitions_stopped{group="g",topic="t"}', values: 0x7 1x2}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname=~".*(Queue|Letters).*", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="ThalwegDeadLettersFail",instance="a"}', value: 1}]
      - expr: count by (group, topic) (ALERTS{alertname="ThalwegQueueStopped", alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{group="g",topic="t"}', value: 1}]
  - name: records that were deleted unprocessed are reported for an hour
    interval: 1m
    input_series:
      - {series: 'thalweg_share_group_deleted_timestamp_seconds{group="g",topic="t"}', values: 0x4 300x70}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="ThalwegQueueLosesRecords"}', eval_time: 4m, exp_samples: []}
      - expr: count(ALERTS{alertname="ThalwegQueueLosesRecords", alertstate="firing"})
        eval_time: 64m
        exp_samples: [{labels: "{}", value: 1}]
      - {expr: 'ALERTS{alertname="ThalwegQueueLosesRecords"}', eval_time: 66m, exp_samples: []}
  - name: a certificate warns 14 days ahead, is critical on its last day, and clears when it is replaced
    interval: 1m
    input_series:
      - {series: thalweg_certificate_remaining_seconds, values: 1300000x19 1200000x19 80000 -60 7776000}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname=~"ThalwegCertificate.*"})', eval_time: 19m, exp_samples: []}
      - expr: count by (severity) (ALERTS{alertname=~"ThalwegCertificate.*", alertstate="firing"})
        eval_time: 39m
        exp_samples: [{labels: '{severity="warning"}', value: 1}]
      - expr: count(ALERTS{alertname="ThalwegCertificateExpiresToday", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: "{}", value: 1}]
      - expr: count(ALERTS{alertname="ThalwegCertificateExpiresToday", alertstate="firing"})
        eval_time: 41m
        exp_samples: [{labels: "{}", value: 1}]
      - {expr: 'count(ALERTS{alertname=~"ThalwegCertificate.*"})', eval_time: 42m, exp_samples: []}
  - name: a rejected certificate file is reported only if it stays
    interval: 1m
    input_series:
      - {series: thalweg_certificate_files_rejected, values: 1 0 1x6}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ThalwegCertificateFileRejected", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count(ALERTS{alertname="ThalwegCertificateFileRejected", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: "{}", value: 1}]
  - name: failed downloads of a JWKS are reported only if they go on
    interval: 1m
    input_series:
      - {series: thalweg_jwks_failures_total, values: 0 1x29 7+6x25}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="ThalwegJwksNotRenewed", alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - expr: count(ALERTS{alertname="ThalwegJwksNotRenewed", alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a silent voter is reported
    interval: 1m
    input_series:
      - {series: thalweg_coordinator_voters_silent, values: 0 1 1 1}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ThalwegVoterSilent", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a broker whose metadata stays behind is reported before it stops serving
    interval: 1m
    input_series:
      - {series: thalweg_metadata_lag_seconds, values: 40 0 60 120 180}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ThalwegMetadataBehind", alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count(ALERTS{alertname="ThalwegMetadataBehind", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a long hold of a group warns, and a loss of its records is critical
    interval: 1m
    input_series:
      - {series: 'thalweg_retention_held_seconds{instance="a"}', values: 3660+60x20}
      - {series: 'thalweg_retention_lost_records_total{instance="a"}', values: 0x12 5x8}
    promql_expr_test:
      - expr: count(ALERTS{alertname=~"ThalwegGroupHolds.*|ThalwegUnread.*", alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count(ALERTS{alertname=~"ThalwegGroupHolds.*|ThalwegUnread.*", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: "{}", value: 2}]
  - name: a link that stays behind warns, and one that keeps failing is critical
    interval: 1m
    input_series:
      - {series: 'thalweg_link_lag_seconds{instance="a"}', values: 310+60x8}
      - {series: 'thalweg_link_topics_failed{instance="a"}', values: 0x8}
      - {series: 'thalweg_link_sources_failing{instance="a"}', values: 1x8}
    promql_expr_test:
      - expr: count(ALERTS{alertname=~"ThalwegLink.*", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count(ALERTS{alertname=~"ThalwegLink.*", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: "{}", value: 2}]
  - name: overdue uploads are reported only if they stay overdue
    interval: 1m
    input_series:
      - {series: 'thalweg_tier_overdue_seconds{instance="a"}', values: 70+60x12}
      - {series: 'thalweg_tier_overdue_seconds{instance="b"}', values: 70+60x4 0 70+60x6}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="ThalwegUploadsOverdue", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: failing reads and waiting leaders are critical soon, failing deletions warn late, and failing uploads alone do not
    interval: 1m
    input_series:
      - {series: 'thalweg_tier_partitions_failing{activity="read"}', values: 1x70}
      - {series: 'thalweg_tier_partitions_failing{activity="opening"}', values: 1x70}
      - {series: 'thalweg_tier_partitions_failing{activity="deletion"}', values: 1x70}
      - {series: 'thalweg_tier_partitions_failing{activity="upload"}', values: 1x70}
    promql_expr_test:
      - expr: count by (alertname, activity) (ALERTS{activity!="", alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ThalwegBucketUnreadable",activity="read"}', value: 1}
          - {labels: '{alertname="ThalwegLeadersAwaitBucket",activity="opening"}', value: 1}
      - expr: count by (alertname) (ALERTS{activity!="", severity="warning", alertstate="firing"})
        eval_time: 61m
        exp_samples: [{labels: '{alertname="ThalwegObjectsNotDeleted"}', value: 1}]
  - name: a fenced cluster is reported at once, and failing metadata backups after a while
    interval: 1m
    input_series:
      - {series: thalweg_bucket_fenced, values: 0 1x3 0x16}
      - {series: thalweg_bucket_upkeep_failing, values: 1x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"ThalwegBucket.*", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{alertname="ThalwegBucketFenced"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertname=~"ThalwegBucket.*", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{alertname="ThalwegBucketUpkeepFails"}', value: 1}]
  - name: a file operation that does not return is reported, and one stall is not
    interval: 1m
    input_series:
      - {series: 'thalweg_log_dir_wait_seconds{instance="a"}', values: 0+60x3}
      - {series: 'thalweg_log_dir_wait_seconds{instance="b"}', values: 0 0 8 0}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="ThalwegDiskStuck", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: a saturated disk is reported with its clients, and not as hanging
    interval: 1m
    input_series:
      - {series: 'thalweg_saturated{instance="a",resource="disk"}', values: 1x6}
      - {series: 'thalweg_saturated{instance="b",resource="disk"}', values: 0 0 0 0 0 1 1}
      - {series: 'thalweg_saturated_client_percent{instance="a",resource="disk",client="etl"}', values: 90x6}
      - {series: 'thalweg_oldest_unflushed_seconds{instance="a"}', values: 2x6}
    alert_rule_test:
      - {alertname: ThalwegDiskHangs, eval_time: 6m, exp_alerts: []}
      - alertname: ThalwegSaturated
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: a, resource: disk, severity: warning}
            exp_annotations:
              summary: work on a keeps waiting for disk; etl uses 90%
              remedy: thalweg doctor has the details; set a quota for these clients, or add capacity
  - name: a broker that stays without the bucket is reported
    interval: 1m
    input_series:
      - {series: 'thalweg_bucket_excluded{instance="a"}', values: 1x5}
      - {series: 'thalweg_bucket_excluded{instance="b"}', values: 0 0 0 1 0 0}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="ThalwegBrokerWithoutBucket", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
