# promtool test rules tests/packages/alerts.test.yml
rule_files: [../../packaging/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    name: quorum is lost, and one member does not answer
    input_series:
      - { series: 'collective_quorum{job="collective", instance="mgt1"}', values: "1 0x10" }
      - { series: 'collective_quorum{job="collective", instance="mgt2"}', values: "1 0x10" }
      - { series: 'collective_votes{job="collective", instance="mgt1"}', values: "3x11" }
      - { series: 'collective_failure_tolerance{job="collective", instance="mgt1"}', values: "1 0x14" }
      - { series: 'up{job="collective", instance="mgt3"}', values: "1 0x10" }
    alert_rule_test:
      - { eval_time: 1m, alertname: CollectiveNoQuorum }
      - eval_time: 3m
        alertname: CollectiveNoQuorum
        exp_alerts:
          - exp_labels: { job: collective, severity: critical }
            exp_annotations:
              summary: No member has quorum, so nothing can be written or managed
              action: Run `collective status` on a member, and start the members that it names
      - eval_time: 8m
        alertname: CollectiveMemberSilent
        exp_alerts:
          - exp_labels: { job: collective, instance: mgt3, severity: warning }
            exp_annotations:
              summary: mgt3 does not answer
              action: Run `systemctl status collectived` there
  - interval: 1m
    name: all members are gone
    input_series:
      - { series: 'up{job="collective", instance="mgt1"}', values: "1 0x10" }
      - { series: 'up{job="collective", instance="mgt2"}', values: "1 1 0x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: CollectiveSilent }
      - eval_time: 5m
        alertname: CollectiveSilent
        exp_alerts:
          - exp_labels: { job: collective, severity: critical }
            exp_annotations:
              summary: No member answers Prometheus
              action: Run `collective status` on a member, or `systemctl status collectived`
  - interval: 1m
    name: a finding, a node without a manager, and nodes with two
    input_series:
      - { series: 'collective_finding{job="collective", code="store", severity="critical"}', values: "1x10" }
      - { series: 'collective_finding{job="collective", code="member-down", severity="warning"}', values: "1x10" }
      - { series: 'collective_nodes{job="collective", instance="mgt1"}', values: "10x10" }
      - { series: 'collective_nodes_managed{job="collective", instance="mgt1"}', values: "9x10" }
      - { series: 'collective_nodes_managed{job="collective", instance="mgt2"}', values: "2x10" }
      - { series: 'collective_nodes_stranded{job="collective", instance="mgt1"}', values: "4x10" }
      - { series: 'collective_finding{job="collective", instance="mgt1", code="unmanaged-nodes", severity="critical"}', values: "1x10" }
      - { series: 'collective_finding{job="collective", instance="mgt5", code="removed", severity="critical"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 3m
        alertname: CollectiveFinding
        exp_alerts:
          - exp_labels: { job: collective, code: store, severity: critical }
            exp_annotations:
              summary: A member reports store
              action: Run `collective status`, whose last lines say what to do
      - eval_time: 3m
        alertname: CollectiveTwoManagers
        exp_alerts:
          - exp_labels: { job: collective, severity: critical }
            exp_annotations:
              summary: Members manage more nodes than there are
              action: Run `collective managers` on each member, and report what differs
      - eval_time: 1m
        alertname: CollectiveNodesUnmanaged
        exp_alerts:
          - exp_labels: { job: collective, severity: critical }
            exp_annotations:
              summary: 4 nodes have no manager, so nobody can switch them
              action: Run `collective status`, which names the servers that they wait for
  - interval: 1m
    name: a takeover, a hot machine, and a server that has left and knows no states
    input_series:
      - { series: 'collective_nodes_unmanaged{job="collective", instance="mgt1"}', values: "0 100 0x20" }
      - { series: 'collective_finding{job="collective", instance="mgt1", code="unmanaged-nodes", severity="warning"}', values: "_ 1 stale" }
      - { series: 'collective_writable{job="collective", instance="mgt1"}', values: "1x20" }
      - { series: 'collective_machines{job="collective", instance="mgt1", monitor="health", state="critical"}', values: "1x20" }
      - { series: 'collective_writable{job="collective", instance="mgt5"}', values: "0x20" }
      - { series: 'collective_machines{job="collective", instance="mgt5", monitor="health", state="unknown"}', values: "400x20" }
      - { series: 'collective_finding{job="collective", instance="mgt5", code="removed", severity="critical"}', values: "1x20" }
    promql_expr_test:
      - expr: count by (alertname, severity) (last_over_time(ALERTS{alertstate="firing"}[15m]))
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CollectiveMachinesCritical", severity="critical"}', value: 1 }
          - { labels: '{alertname="CollectiveMemberRemoved", severity="warning"}', value: 1 }
  - interval: 1m
    name: nodes that never rest, a slow and full disk, and an action that fails
    input_series:
      - { series: 'collective_nodes{job="collective", instance="mgt1"}', values: "10x30" }
      - { series: 'collective_manager_changes_total{job="collective", instance="mgt1", change="began"}', values: "0+5x30" }
      - { series: 'collective_save_seconds_bucket{job="collective", instance="mgt1", le="0.5"}', values: "0+1x30" }
      - { series: 'collective_save_seconds_bucket{job="collective", instance="mgt1", le="1"}', values: "0+9x30" }
      - { series: 'collective_save_seconds_bucket{job="collective", instance="mgt1", le="+Inf"}', values: "0+9x30" }
      - { series: 'collective_disk_free_bytes{job="collective", instance="mgt1"}', values: "1e8x30" }
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="power", result="ok"}', values: "0x30" }
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="power", result="failed"}', values: "0+2x30" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="CollectiveManagersMove"}', value: 1 }
          - { labels: '{alertname="CollectiveDiskSlow"}', value: 1 }
          - { labels: '{alertname="CollectiveDiskFills"}', value: 1 }
          - { labels: '{alertname="CollectiveActionsFail"}', value: 1 }
  - interval: 1m
    name: actions that always fail, fail in one burst, mostly succeed, and rarely fail
    input_series:
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="power", result="failed"}', values: "0+2x30" }
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="setboot", result="failed"}', values: "0x12 200x17" }
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="setboot", result="ok"}', values: "0x30" }
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="health", result="failed"}', values: "0+2x30" }
      - { series: 'collective_actions_total{job="collective", instance="mgt2", action="health", result="ok"}', values: "0+3x30" }
      - { series: 'collective_actions_total{job="collective", instance="mgt1", action="sensors", result="failed"}', values: "0x12 5x17" }
    promql_expr_test:
      - expr: count by (action) (ALERTS{alertname="CollectiveActionsFail", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{action="power"}', value: 1 }
          - { labels: '{action="setboot"}', value: 1 }
  - interval: 1m
    name: one of two networks is down
    input_series:
      - { series: 'collective_finding{job="collective", code="network-down", severity="warning"}', values: "1x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: CollectiveNetworkDown }
      - eval_time: 6m
        alertname: CollectiveNetworkDown
        exp_alerts:
          - exp_labels: { job: collective, severity: warning }
            exp_annotations:
              summary: One of the networks between the members is down, and they use another one
              action: Run `collective status` on the members, whose last lines name the network or the cable
  - interval: 1m
    name: a job that nobody attends to has left a node drained
    input_series:
      - { series: 'collective_finding{job="collective", code="nodes-left-drained", severity="warning"}', values: "1x20" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="CollectiveJobStalled", alertstate="firing"})
        eval_time: 10m
      - expr: count(ALERTS{alertname="CollectiveJobStalled", alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - { labels: "{}", value: 1 }
  - interval: 1m
    name: the local setup of a member differs for longer than a rollout of it takes
    input_series:
      - { series: 'collective_finding{job="collective", code="setup-differs", severity="warning"}', values: "1x40" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="CollectiveSetupDiffers", alertstate="firing"})
        eval_time: 20m
      - expr: count(ALERTS{alertname="CollectiveSetupDiffers", alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: "{}", value: 1 }
  - interval: 1m
    name: each warning raises exactly one alert, and advice raises none
    input_series:
      - { series: 'collective_finding{job="collective", code="old-disk", severity="warning"}', values: "1x20" }
      - { series: 'collective_finding{job="collective", code="quorum-at-risk", severity="warning"}', values: "1x20" }
      - { series: 'collective_finding{job="collective", code="boot-pool-full", severity="warning"}', values: "1x20" }
      - { series: 'collective_finding{job="collective", code="history", severity="info"}', values: "1x20" }
    promql_expr_test:
      - expr: count by (alertname, code) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CollectiveWarning", code="old-disk"}', value: 1 }
          - { labels: '{alertname="CollectiveWarning", code="quorum-at-risk"}', value: 1 }
          - { labels: '{alertname="CollectiveAddressPoolFull"}', value: 1 }
