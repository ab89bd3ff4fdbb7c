# Tests of deploy/monitoring/alerts.yaml, for `promtool test rules`. A series has one value per minute. Node a1 belongs to
# cluster a. Each test checks when its alert fires, and that it does not fire earlier or for the other clusters.
rule_files: [../../deploy/monitoring/alerts.yaml]

tests:
  - name: FencepostUnavailable
    # Cluster a has no quorum, b has died, c has left service discovery, and d works. Of the five nodes of e, only the
    # leader and a follower remain. Cluster f works, but Prometheus does not reach its leader.
    interval: 1m
    input_series:
      - {series: 'up{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a1"}', values: 1x4 0x25}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'up{fencepost_cluster="b",instance="b1"}', values: 1x4 0x25}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="b",instance="b1"}', values: 1x4 stale}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b1"}', values: 1x4 stale}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'up{fencepost_cluster="c",instance="c1"}', values: 1x4 stale}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="c",instance="c1"}', values: 1x4 stale}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c1"}', values: 1x4 stale}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'up{fencepost_cluster="d",instance="d1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="d",instance="d1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="d",instance="d1"}', values: 1x30}
      - {series: 'up{fencepost_cluster="d",instance="d2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="d",instance="d2"}', values: 0x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="d",instance="d2"}', values: 1x30}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="d",instance="d1"}', values: 1x30}
      - {series: 'up{fencepost_cluster="e",instance="e1"}', values: 1x30}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="e",instance="e1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="e",instance="e1"}', values: 1x4 0x25}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="e",instance="e1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="e",instance="e2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="e",instance="e2"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="e",instance="e2"}', values: 5x30}
      - {series: 'up{fencepost_cluster="f",instance="f1"}', values: 0x30}
      - {series: 'fencepost_ready{fencepost_cluster="f",instance="f2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="f",instance="f2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="f",instance="f3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="f",instance="f3"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="f",instance="f2"}', values: 3x30}
    alert_rule_test:
      - {alertname: FencepostUnavailable, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostUnavailable",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}
          - {labels: '{fencepost_cluster="c"}', value: 1}
          - {labels: '{fencepost_cluster="e"}', value: 1}
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostUnavailable",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}
          - {labels: '{fencepost_cluster="c"}', value: 1}
          - {labels: '{fencepost_cluster="e"}', value: 1}

  - name: FencepostSplitBrain
    # The nodes of cluster a disagree, a name of b leads to another cluster, and c works.
    interval: 1m
    input_series:
      - {series: 'fencepost_cluster_info{id="1",fencepost_cluster="a",instance="a1"}', values: 1x9}
      - {series: 'fencepost_cluster_info{id="2",fencepost_cluster="a",instance="a2"}', values: 1x9}
      - {series: 'fencepost_cluster_info{id="3",fencepost_cluster="c",instance="c1"}', values: 1x9}
      - {series: 'fencepost_cluster_info{id="3",fencepost_cluster="c",instance="c2"}', values: 1x9}
      - {series: 'fencepost_foreign_member_addresses{fencepost_cluster="b",instance="b1"}', values: 3x9}
      - {series: 'fencepost_foreign_member_addresses{fencepost_cluster="c",instance="c1"}', values: 0x9}
    alert_rule_test:
      - {alertname: FencepostSplitBrain, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostSplitBrain",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}

  - name: FencepostSplitBrain while Prometheus follows the names
    # The names of cluster a move to new machines, which get calls from the old ones until minute 12. Cluster b is formed
    # anew after its nodes have stopped, and Prometheus sees both ids once. In c, an empty node replaces a member.
    interval: 1m
    input_series:
      - {series: 'fencepost_cluster_info{id="1",fencepost_cluster="a",instance="a1"}', values: 1x4 stale}
      - {series: 'fencepost_cluster_info{id="2",fencepost_cluster="a",instance="a1"}', values: _x5 1x15}
      - {series: 'fencepost_foreign_member_addresses{fencepost_cluster="a",instance="a1"}', values: 0x5 3x6 0x7}
      - {series: 'fencepost_cluster_info{id="3",fencepost_cluster="b",instance="b1"}', values: 1x6 stale}
      - {series: 'fencepost_cluster_info{id="4",fencepost_cluster="b",instance="b2"}', values: _x6 1x14}
      - {series: 'fencepost_foreign_member_addresses{fencepost_cluster="b",instance="b2"}', values: 0x20}
      - {series: 'fencepost_cluster_info{id="5",fencepost_cluster="c",instance="c1"}', values: 1x20}
      - {series: 'fencepost_cluster_info{id="5",fencepost_cluster="c",instance="c2"}', values: 1x4 stale _ 1x13}
      - {series: 'fencepost_foreign_member_addresses{fencepost_cluster="c",instance="c1"}', values: 0x20}
    alert_rule_test:
      - {alertname: FencepostSplitBrain, eval_time: 6m, exp_alerts: []}
      - {alertname: FencepostSplitBrain, eval_time: 13m, exp_alerts: []}
    promql_expr_test:
      - expr: sum by (fencepost_cluster) (count_over_time(ALERTS{alertname="FencepostSplitBrain",alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 6}

  - name: FencepostClusterReplaced
    # After an outage of 90 minutes, cluster a returns with another id, and b with its own. Cluster c is installed then.
    interval: 1m
    input_series:
      - {series: 'fencepost_cluster_info{id="1",fencepost_cluster="a",instance="a1"}', values: 1x9 stale}
      - {series: 'fencepost_cluster_info{id="2",fencepost_cluster="a",instance="a1"}', values: _x100 1x70}
      - {series: 'fencepost_cluster_info{id="3",fencepost_cluster="b",instance="b1"}', values: 1x9 stale}
      - {series: 'fencepost_cluster_info{id="3",fencepost_cluster="b",instance="b2"}', values: _x100 1x70}
      - {series: 'fencepost_cluster_info{id="4",fencepost_cluster="c",instance="c1"}', values: _x100 1x70}
    alert_rule_test:
      - {alertname: FencepostClusterReplaced, eval_time: 99m, exp_alerts: []}
      - {alertname: FencepostClusterReplaced, eval_time: 165m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostClusterReplaced",alertstate="firing"})
        eval_time: 101m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}

  - name: FencepostNoFailureToSpare
    # Cluster a has two voters of three and a learner, b four of five, c is a single node, and d has two voters in all.
    interval: 1m
    input_series:
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a3"}', values: 1x4 stale}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="a",instance="a3"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="a",instance="a1"}', values: 3x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a4"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="4",fencepost_cluster="a",instance="a4"}', values: 1x30}
      - {series: 'fencepost_role{role="learner",fencepost_cluster="a",instance="a4"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="b",instance="b2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="b",instance="b3"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b4"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="4",fencepost_cluster="b",instance="b4"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b5"}', values: 0x30}
      - {series: 'fencepost_build_info{node_id="5",fencepost_cluster="b",instance="b5"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="b",instance="b1"}', values: 5x30}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="d",instance="d1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="d",instance="d1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="d",instance="d2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="d",instance="d2"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="d",instance="d1"}', values: _x5 2x25}
    alert_rule_test:
      - {alertname: FencepostNoFailureToSpare, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNoFailureToSpare",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="d"}', value: 1}

  - name: FencepostNoFailureToSpare with full disks
    # Of three disks, one fills in cluster a, two in b, and all in c. The learner of b has space, but cannot lead.
    interval: 1m
    input_series:
      - {series: 'fencepost_voters{fencepost_cluster="a",instance="a1"}', values: 3x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="a",instance="a1"}', values: 0x4 1x25}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="a",instance="a2"}', values: 0x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="a",instance="a3"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="a",instance="a3"}', values: 0x30}
      - {series: 'fencepost_voters{fencepost_cluster="b",instance="b1"}', values: 3x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="b",instance="b1"}', values: 0x4 1x25}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="b",instance="b2"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="b",instance="b2"}', values: 0x4 1x25}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="b",instance="b3"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="b",instance="b3"}', values: 0x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b4"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="4",fencepost_cluster="b",instance="b4"}', values: 1x30}
      - {series: 'fencepost_role{role="learner",fencepost_cluster="b",instance="b4"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="c",instance="c1"}', values: 3x30}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="c",instance="c1"}', values: 0x4 1x25}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="c",instance="c2"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="c",instance="c2"}', values: 0x4 1x25}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="c",instance="c3"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="c",instance="c3"}', values: 0x4 1x25}
    alert_rule_test:
      - {alertname: FencepostNoFailureToSpare, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNoFailureToSpare",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{fencepost_cluster="b"}', value: 1}
          - {labels: '{fencepost_cluster="c"}', value: 1}

  - name: FencepostNoFailureToSpare if Prometheus has nodes twice
    # A second job scrapes by IP address. Cluster a has lost a node, and only one node of b has disk space.
    interval: 1m
    input_series:
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="a",job="x",instance="a1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",job="x",instance="a1"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="a",job="x",instance="a1"}', values: 3x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="a",job="y",instance="10.0.0.1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",job="y",instance="10.0.0.1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="a",job="x",instance="a2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",job="x",instance="a2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="a",job="y",instance="10.0.0.2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",job="y",instance="10.0.0.2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="b",job="x",instance="b1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",job="x",instance="b1"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="b",job="x",instance="b1"}', values: 3x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="b",job="y",instance="10.0.1.1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",job="y",instance="10.0.1.1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="b",job="x",instance="b2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",job="x",instance="b2"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="b",job="x",instance="b2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="b",job="x",instance="b3"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",job="x",instance="b3"}', values: 1x30}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="b",job="x",instance="b3"}', values: 1x30}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNoFailureToSpare",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}

  - name: FencepostNoFailureToSpare if the targets have the label `version`
    # Prometheus then renames the node's own label.
    interval: 1m
    input_series:
      - {series: 'fencepost_build_info{node_id="1",exported_version="0.2.0",version="v1",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_ready{version="v1",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_voters{version="v1",fencepost_cluster="a",instance="a1"}', values: 3x30}
      - {series: 'fencepost_build_info{node_id="2",exported_version="0.2.0",version="v1",fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_ready{version="v1",fencepost_cluster="a",instance="a2"}', values: 1x30}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNoFailureToSpare",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}

  - name: FencepostVoterMissing
    # A node of a has left service discovery.
    interval: 1m
    input_series:
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="a",instance="a2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="a",instance="a3"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a4"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="4",fencepost_cluster="a",instance="a4"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a5"}', values: 1x4 stale}
      - {series: 'fencepost_build_info{node_id="5",fencepost_cluster="a",instance="a5"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="a",instance="a1"}', values: 5x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="1",fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b2"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="2",fencepost_cluster="b",instance="b2"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b3"}', values: 1x30}
      - {series: 'fencepost_build_info{node_id="3",fencepost_cluster="b",instance="b3"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="b",instance="b1"}', values: 3x30}
    alert_rule_test:
      - {alertname: FencepostVoterMissing, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostVoterMissing",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}

  - name: FencepostTooFewVoters
    interval: 1m
    input_series:
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b1"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="b",instance="b1"}', values: 4x30}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_voters{fencepost_cluster="c",instance="c1"}', values: 3x30}
      - {series: 'fencepost_voters{fencepost_cluster="c",instance="c2"}', values: 0x30}
      - {series: 'fencepost_ready{fencepost_cluster="c",instance="c2"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostTooFewVoters, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostTooFewVoters",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}

  - name: FencepostNodeDown
    interval: 1m
    input_series:
      - {series: 'up{fencepost_cluster="a",instance="a1"}', values: 1x4 0x25}
      - {series: 'up{fencepost_cluster="b",instance="b1"}', values: 1x4 0 1x25}
      - {series: 'up{job="other",instance="x"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostNodeDown, eval_time: 6m, exp_alerts: []}
      - alertname: FencepostNodeDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, fencepost_cluster: a, instance: a1}
            exp_annotations:
              summary: Prometheus cannot reach a1 of cluster a.
              runbook_url: docs/monitoring.md#fencepostnodedown
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNodeDown",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostNodeNotReady
    interval: 1m
    input_series:
      - {series: 'fencepost_ready{fencepost_cluster="a",instance="a1"}', values: 0x30}
      - {series: 'fencepost_ready{fencepost_cluster="b",instance="b1"}', values: 0x3 1x26}
    alert_rule_test:
      - {alertname: FencepostNodeNotReady, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNodeNotReady",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostNodeBehind
    interval: 1m
    input_series:
      - {series: 'fencepost_committed_index{fencepost_cluster="a",instance="a1"}', values: 20000+1000x30}
      - {series: 'fencepost_applied_index{fencepost_cluster="a",instance="a1"}', values: 100x30}
      - {series: 'fencepost_committed_index{fencepost_cluster="b",instance="b1"}', values: 900000+1000x30}
      - {series: 'fencepost_applied_index{fencepost_cluster="b",instance="b1"}', values: 899000+1000x30}
    alert_rule_test:
      - {alertname: FencepostNodeBehind, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNodeBehind",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostShortOfCpu
    # Node a1 has reached its CPU limit, b1 is only busy, c1 is suspended once for three minutes, and d1 has a short burst.
    interval: 1m
    input_series:
      - {series: 'fencepost_late_seconds_total{fencepost_cluster="a",instance="a1"}', values: 0x10 42+42x19}
      - {series: 'fencepost_late_seconds_total{fencepost_cluster="b",instance="b1"}', values: 0+20x30}
      - {series: 'fencepost_late_seconds_total{fencepost_cluster="c",instance="c1"}', values: 0x10 _x2 180x17}
      - {series: 'fencepost_late_seconds_total{fencepost_cluster="d",instance="d1"}', values: 0x10 55 110 165x17}
    alert_rule_test:
      - {alertname: FencepostShortOfCpu, eval_time: 17m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (max_over_time(ALERTS{alertname="FencepostShortOfCpu",alertstate="firing"}[30m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostFrequentLeaderChanges
    interval: 1m
    input_series:
      - {series: 'fencepost_leader_changes_total{fencepost_cluster="a",instance="a1"}', values: 1x15 2+1x15}
      - {series: 'fencepost_leader_changes_total{fencepost_cluster="b",instance="b1"}', values: 1x15 2+1x4 6x10}
    alert_rule_test:
      - {alertname: FencepostFrequentLeaderChanges, eval_time: 18m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostFrequentLeaderChanges",alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}

  - name: FencepostNotScraped
    # At first there is no target, and later one without the label.
    interval: 1m
    input_series:
      - {series: 'up{fencepost_cluster="a",instance="a1"}', values: _x10 1x30}
      - {series: 'fencepost_build_info{fencepost_cluster="a",instance="a1"}', values: _x10 1x30}
      - {series: 'fencepost_build_info{instance="x"}', values: _x20 1x20}
    alert_rule_test:
      - {alertname: FencepostNotScraped, eval_time: 4m, exp_alerts: []}
      - {alertname: FencepostNotScraped, eval_time: 19m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNotScraped",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{}', value: 1}
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostNotScraped",alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{}', value: 1}

  - name: FencepostDiskStuck
    interval: 1m
    input_series:
      - {series: 'fencepost_storage_sync_age_seconds{fencepost_cluster="a",instance="a1"}', values: 0x4 5+60x25}
      - {series: 'fencepost_storage_sync_age_seconds{fencepost_cluster="b",instance="b1"}', values: 0x4 4 0x25}
    alert_rule_test:
      - {alertname: FencepostDiskStuck, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostDiskStuck",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostDiskSlow
    interval: 1m
    input_series:
      - {series: 'fencepost_fsync_seconds_bucket{le="0.1",fencepost_cluster="a",instance="a1"}', values: 0+90x30}
      - {series: 'fencepost_fsync_seconds_bucket{le="1",fencepost_cluster="a",instance="a1"}', values: 0+100x30}
      - {series: 'fencepost_fsync_seconds_bucket{le="+Inf",fencepost_cluster="a",instance="a1"}', values: 0+100x30}
      - {series: 'fencepost_fsync_seconds_bucket{le="0.1",fencepost_cluster="b",instance="b1"}', values: 0+100x30}
      - {series: 'fencepost_fsync_seconds_bucket{le="1",fencepost_cluster="b",instance="b1"}', values: 0+100x30}
      - {series: 'fencepost_fsync_seconds_bucket{le="+Inf",fencepost_cluster="b",instance="b1"}', values: 0+100x30}
    alert_rule_test:
      - {alertname: FencepostDiskSlow, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostDiskSlow",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostDiskFillingUp
    interval: 1m
    input_series:
      - {series: 'fencepost_storage_free_bytes{fencepost_cluster="a",instance="a1"}', values: 1e10-2e7x90}
      - {series: 'fencepost_storage_free_bytes{fencepost_cluster="b",instance="b1"}', values: 1e10-1e6x90}
    alert_rule_test:
      - {alertname: FencepostDiskFillingUp, eval_time: 59m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostDiskFillingUp",alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostDiskNearlyFull
    interval: 1m
    input_series:
      - {series: 'fencepost_storage_space_low{fencepost_cluster="a",instance="a1"}', values: 0x4 1x25}
      - {series: 'fencepost_storage_space_low{fencepost_cluster="b",instance="b1"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostDiskNearlyFull, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostDiskNearlyFull",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostAuditLogFailing
    interval: 1m
    input_series:
      - {series: 'fencepost_audit_failures_total{fencepost_cluster="a",instance="a1"}', values: 0x4 3x25}
      - {series: 'fencepost_audit_failures_total{fencepost_cluster="b",instance="b1"}', values: 7x30}
    alert_rule_test:
      - {alertname: FencepostAuditLogFailing, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostAuditLogFailing",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostClockWrong
    interval: 1m
    input_series:
      - {series: 'fencepost_clock_wrong{fencepost_cluster="a",instance="a1"}', values: 0x4 1x25}
      - {series: 'fencepost_clock_wrong{fencepost_cluster="b",instance="b1"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostClockWrong, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostClockWrong",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostTokensAheadOfClock
    interval: 1m
    input_series:
      - {series: 'fencepost_floor_ahead_seconds{fencepost_cluster="a",instance="a1"}', values: 900x30}
      - {series: 'fencepost_floor_ahead_seconds{fencepost_cluster="a",instance="a2"}', values: 900x30}
      - {series: 'fencepost_floor_ahead_seconds{fencepost_cluster="b",instance="b1"}', values: 900x30}
      - {series: 'fencepost_floor_ahead_seconds{fencepost_cluster="b",instance="b2"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostTokensAheadOfClock, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostTokensAheadOfClock",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}

  - name: FencepostUnissuedToken
    interval: 1m
    input_series:
      - {series: 'fencepost_tokens_ahead_total{via="report",fencepost_cluster="a",instance="a1"}', values: 0x4 1x25}
      - {series: 'fencepost_tokens_ahead_total{via="report",fencepost_cluster="b",instance="b1"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostUnissuedToken, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostUnissuedToken",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'fencepost_tls_expires_at{fencepost_cluster="a",instance="a1"}', values: 1209900x30}
      - {series: 'fencepost_tls_expires_at{fencepost_cluster="b",instance="b1"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostCertificateExpiring, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostCertificateExpiring",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostCallerCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'fencepost_caller_certificate_expires_at{fencepost_cluster="a",instance="a1",caller="billing"}', values: 1209900x30}
      - {series: 'fencepost_caller_certificate_expires_at{fencepost_cluster="a",instance="a2",caller="billing"}', values: 9000000x30}
      - {series: 'fencepost_caller_certificate_expires_at{fencepost_cluster="a",instance="a1",caller="ops"}', values: 9000000x30}
    alert_rule_test:
      - {alertname: FencepostCallerCertificateExpiring, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostCallerCertificateExpiring",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{fencepost_cluster="a",caller="billing"}', value: 1}

  - name: FencepostCertificateNotUsable
    interval: 1m
    input_series:
      - {series: 'fencepost_tls_reload_failed{fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_tls_reload_failed{fencepost_cluster="b",instance="b1"}', values: 1 0x29}
    alert_rule_test:
      - {alertname: FencepostCertificateNotUsable, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostCertificateNotUsable",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostAccessFileBroken
    interval: 1m
    input_series:
      - {series: 'fencepost_access_reload_failures_total{fencepost_cluster="a",instance="a1"}', values: 0+30x30}
      - {series: 'fencepost_access_reload_failures_total{fencepost_cluster="b",instance="b1"}', values: 0 30x29}
    alert_rule_test:
      - {alertname: FencepostAccessFileBroken, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostAccessFileBroken",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostAccessFilesDiffer
    interval: 1m
    input_series:
      - {series: 'fencepost_access_file_hash{fencepost_cluster="a",instance="a1"}', values: 11x30}
      - {series: 'fencepost_access_file_hash{fencepost_cluster="a",instance="a2"}', values: 12x30}
      - {series: 'fencepost_access_file_hash{fencepost_cluster="b",instance="b1"}', values: 21x30}
      - {series: 'fencepost_access_file_hash{fencepost_cluster="b",instance="b2"}', values: 20x2 21x27}
    alert_rule_test:
      - {alertname: FencepostAccessFilesDiffer, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostAccessFilesDiffer",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}

  - name: FencepostOverloaded
    interval: 1m
    input_series:
      - {series: 'fencepost_failures_total{reason="OVERLOADED",fencepost_cluster="a",instance="a1"}', values: 0+10x30}
      - {series: 'fencepost_failures_total{reason="OVERLOADED",fencepost_cluster="b",instance="b1"}', values: 0 10x29}
      - {series: 'fencepost_failures_total{reason="INVALID_FIELD",fencepost_cluster="b",instance="b1"}', values: 0+10x30}
    alert_rule_test:
      - {alertname: FencepostOverloaded, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostOverloaded",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostLateExpiry
    # The leader of a ends 10 leases a second, b1 is a follower, and the leader of c ends 500 a second.
    interval: 1m
    input_series:
      - {series: 'fencepost_due_leases{fencepost_cluster="a",instance="a1"}', values: 50x30}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="a",instance="a1"}', values: 1x30}
      - {series: 'fencepost_due_leases{fencepost_cluster="b",instance="b1"}', values: 50x30}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="b",instance="b1"}', values: 0x30}
      - {series: 'fencepost_expiries_total{outcome="expired",fencepost_cluster="a",instance="a1"}', values: 0+600x30}
      - {series: 'fencepost_expiries_total{outcome="expired",fencepost_cluster="b",instance="b1"}', values: 0x30}
      - {series: 'fencepost_due_leases{fencepost_cluster="c",instance="c1"}', values: 5x30}
      - {series: 'fencepost_role{role="leader",fencepost_cluster="c",instance="c1"}', values: 1x30}
      - {series: 'fencepost_expiries_total{outcome="expired",fencepost_cluster="c",instance="c1"}', values: 0+30000x30}
    alert_rule_test:
      - {alertname: FencepostLateExpiry, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostLateExpiry",alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{fencepost_cluster="a",instance="a1"}', value: 1}

  - name: FencepostTooManyGrants
    interval: 1m
    input_series:
      - {series: 'fencepost_live_leases{fencepost_cluster="a",instance="a1"}', values: 950000x30}
      - {series: 'fencepost_leases_bytes{fencepost_cluster="b",instance="b1"}', values: 5e8x30}
      - {series: 'fencepost_waiters{fencepost_cluster="c",instance="c1"}', values: 60000x30}
      - {series: 'fencepost_live_leases{fencepost_cluster="d",instance="d1"}', values: 800000x30}
      - {series: 'fencepost_leases_bytes{fencepost_cluster="d",instance="d1"}', values: 4e8x30}
      - {series: 'fencepost_waiters{fencepost_cluster="d",instance="d1"}', values: 50000x30}
    alert_rule_test:
      - {alertname: FencepostTooManyGrants, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostTooManyGrants",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}
          - {labels: '{fencepost_cluster="c"}', value: 1}

  - name: FencepostCallerNearLimit
    interval: 1m
    input_series:
      - {series: 'fencepost_caller_grants{fencepost_cluster="a",instance="a1",caller="leaky"}', values: 0+10x30}
      - {series: 'fencepost_caller_waiters{fencepost_cluster="a",instance="a1",caller="leaky"}', values: 0x30}
      - {series: 'fencepost_caller_max_grants{fencepost_cluster="a",instance="a1",caller="leaky"}', values: 100x30}
      - {series: 'fencepost_caller_grants{fencepost_cluster="a",instance="a1",caller="both"}', values: 0x7 50x22}
      - {series: 'fencepost_caller_waiters{fencepost_cluster="a",instance="a1",caller="both"}', values: 0x7 30x22}
      - {series: 'fencepost_caller_max_grants{fencepost_cluster="a",instance="a1",caller="both"}', values: 100x30}
      - {series: 'fencepost_caller_max_waiters{fencepost_cluster="a",instance="a1",caller="both"}', values: 1000x30}
      - {series: 'fencepost_caller_grants{fencepost_cluster="a",instance="a1",caller="queued"}', values: 0x7 0x22}
      - {series: 'fencepost_caller_waiters{fencepost_cluster="a",instance="a1",caller="queued"}', values: 0x7 9x22}
      - {series: 'fencepost_caller_max_grants{fencepost_cluster="a",instance="a1",caller="queued"}', values: 100x30}
      - {series: 'fencepost_caller_max_waiters{fencepost_cluster="a",instance="a1",caller="queued"}', values: 10x30}
      - {series: 'fencepost_caller_grants{fencepost_cluster="a",instance="a1",caller="calm"}', values: 70x30}
      - {series: 'fencepost_caller_waiters{fencepost_cluster="a",instance="a1",caller="calm"}', values: 7x30}
      - {series: 'fencepost_caller_max_grants{fencepost_cluster="a",instance="a1",caller="calm"}', values: 100x30}
      - {series: 'fencepost_caller_max_waiters{fencepost_cluster="a",instance="a1",caller="calm"}', values: 10x30}
      - {series: 'fencepost_caller_grants{fencepost_cluster="a",instance="a1",caller="free"}', values: 5000x30}
      - {series: 'fencepost_caller_waiters{fencepost_cluster="a",instance="a1",caller="free"}', values: 500x30}
      - {series: 'fencepost_caller_grants{fencepost_cluster="a",instance="a1",caller="stopped"}', values: 5x30}
      - {series: 'fencepost_caller_waiters{fencepost_cluster="a",instance="a1",caller="stopped"}', values: 1x30}
      - {series: 'fencepost_caller_max_grants{fencepost_cluster="a",instance="a1",caller="stopped"}', values: 0x30}
      - {series: 'fencepost_caller_max_waiters{fencepost_cluster="a",instance="a1",caller="stopped"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostCallerNearLimit, eval_time: 8m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostCallerNearLimit",alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{fencepost_cluster="a",caller="leaky"}', value: 1}
          - {labels: '{fencepost_cluster="a",caller="both"}', value: 1}
          - {labels: '{fencepost_cluster="a",caller="queued"}', value: 1}

  - name: FencepostRegisterFillingUp
    interval: 1m
    input_series:
      - {series: 'fencepost_register_marks{fencepost_cluster="a",instance="a1"}', values: 950000x30}
      - {series: 'fencepost_register_bytes{fencepost_cluster="b",instance="b1"}', values: 16e7x30}
      - {series: 'fencepost_register_marks{fencepost_cluster="c",instance="c1"}', values: 800000x30}
      - {series: 'fencepost_register_bytes{fencepost_cluster="c",instance="c1"}', values: 1e8x30}
    alert_rule_test:
      - {alertname: FencepostRegisterFillingUp, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostRegisterFillingUp",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{fencepost_cluster="a"}', value: 1}
          - {labels: '{fencepost_cluster="b"}', value: 1}

  - name: FencepostGuardAdmittedUnissuedToken
    interval: 1m
    input_series:
      - {series: 'fencepost_guard_ahead_total{guard="g1"}', values: 0x4 1x25}
      - {series: 'fencepost_guard_ahead_total{guard="g2"}', values: 0x30}
    alert_rule_test:
      - {alertname: FencepostGuardAdmittedUnissuedToken, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostGuardAdmittedUnissuedToken",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{guard="g1"}', value: 1}

  - name: FencepostGuardNotEnforcing
    interval: 1m
    input_series:
      - {series: 'fencepost_guard_enforcing{guard="g1"}', values: 0x1450}
      - {series: 'fencepost_guard_enforcing{guard="g2"}', values: 0x60 1x1390}
    alert_rule_test:
      - {alertname: FencepostGuardNotEnforcing, eval_time: 23h, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostGuardNotEnforcing",alertstate="firing"})
        eval_time: 24h
        exp_samples:
          - {labels: '{guard="g1"}', value: 1}

  - name: FencepostLateRenewals
    interval: 1m
    input_series:
      - {series: 'fencepost_client_late_renewals_total{job="shop",instance="a"}', values: 0x4 1x25}
      - {series: 'fencepost_client_late_renewals_total{job="shop",instance="b"}', values: 3x30}
    alert_rule_test:
      - {alertname: FencepostLateRenewals, eval_time: 4m, exp_alerts: []}
      - {alertname: FencepostLateRenewals, eval_time: 25m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostLateRenewals",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="shop",instance="a"}', value: 1}

  - name: FencepostUnavailableToClient
    interval: 1m
    input_series:
      - {series: 'fencepost_client_not_acquired_total{instance="counter",reason="unavailable"}', values: 0x29 1x30}
      - {series: 'fencepost_client_not_acquired_total{instance="busy",reason="busy"}', values: 0+1x60}
      - {series: 'fencepost_client_event_duration_seconds_count{instance="busy",reason="busy"}', values: 0+1x60}
      - {series: 'fencepost_client_event_duration_seconds_count{instance="first",reason="unavailable"}', values: _x30 1x30}
      - {series: 'fencepost_client_event_duration_seconds_count{instance="again",reason="unavailable"}', values: 1x29 2x30}
      - {series: 'fencepost_client_event_duration_seconds_count{instance="gap",reason="unavailable"}', values: 1x4 _x20 1x35}
    alert_rule_test:
      - {alertname: FencepostUnavailableToClient, eval_time: 29m, exp_alerts: []}
      - {alertname: FencepostUnavailableToClient, eval_time: 50m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="FencepostUnavailableToClient",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{instance="counter"}', value: 1}
          - {labels: '{instance="first"}', value: 1}
          - {labels: '{instance="again"}', value: 1}
