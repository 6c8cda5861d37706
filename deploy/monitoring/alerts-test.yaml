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
  - name: a clock that stays behind is reported
    interval: 1m
    input_series:
      - {series: thalweg_clock_error_seconds, values: 0 -3600x40}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ThalwegClockInDoubt", alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a silent voter is reported
    interval: 1m
    input_series:
      - {series: thalweg_coordinator_voters_silent, values: 0 1 1 1}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ThalwegVoterSilent", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: "{}", value: 1}]
