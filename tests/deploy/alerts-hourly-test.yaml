# Like alerts-test.yaml, for alerts that wait for days. Evaluating all rules for each minute of those would take long.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1h

tests:
  - name: FencepostNotFinalized
    # In cluster a, one node is replaced, and later both are down for ten hours. Cluster b is finalized in its last hour,
    # after one node has gone. Cluster c is new.
    interval: 1h
    input_series:
      - {series: 'fencepost_finalize_pending{fencepost_cluster="a",instance="a1"}', values: 1x50 0 1x48 _x10 1x60}
      - {series: 'fencepost_finalize_pending{fencepost_cluster="a",instance="a2"}', values: 1x100 _x10 1x60}
      - {series: 'fencepost_finalize_pending{fencepost_cluster="b",instance="b1"}', values: 1x167 0x3}
      - {series: 'fencepost_finalize_pending{fencepost_cluster="b",instance="b2"}', values: 1x160}
      - {series: 'fencepost_finalize_pending{fencepost_cluster="c",instance="c1"}', values: 0x170}
    alert_rule_test:
      - {alertname: FencepostNotFinalized, eval_time: 167h, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNotFinalized",alertstate="firing"})
        eval_time: 168h
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
