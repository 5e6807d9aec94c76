# Alerts for Prometheus. Scrape every member: each one sees its own connections. Several of them may be asked through one job.
groups:
  - name: collective
    rules:
      - alert: CollectiveNoQuorum
        expr: max by (job) (collective_quorum) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No member has quorum, so nothing can be written or managed
          action: Run `collective status` on a member, and start the members that it names
      - alert: CollectiveSilent
        expr: max by (job) (up{job="collective"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No member answers Prometheus
          action: Run `collective status` on a member, or `systemctl status collectived`
      - alert: CollectiveFinding
        # A server that has left, and nodes that have lost their manager, have alerts of their own.
        expr: >-
          max by (job, code) (collective_finding{severity="critical", code!="removed"}
          unless (collective_finding{code="unmanaged-nodes"} and on (job, instance) collective_nodes_stranded > 0)) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A member reports {{ $labels.code }}
          action: Run `collective status`, whose last lines say what to do
      - alert: CollectiveWarning
        # The codes that are left out have alerts of their own.
        expr: >-
          max by (job, code) (collective_finding{severity="warning",
          code!~"unmanaged-nodes|token-expiring|token-expired|job-stalled|job-failed|nodes-left-drained|network-down|setup-differs|boot-pool-full"}
          unless (collective_finding{code="quorum-at-risk"} and on (job, instance) collective_votes > 2)) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A member reports {{ $labels.code }}
          action: Run `collective status`, whose last lines say what to do
      - alert: CollectiveTwoManagers
        expr: sum by (job) (collective_nodes_managed) > max by (job) (collective_nodes)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Members manage more nodes than there are
          action: Run `collective managers` on each member, and report what differs
      - alert: CollectiveNodesUnmanaged
        expr: max by (job) (collective_nodes_stranded) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} nodes have no manager, so nobody can switch them"
          action: Run `collective status`, which names the servers that they wait for
      - alert: CollectiveNodesUnassigned
        expr: max by (job) (collective_finding{code="unmanaged-nodes", severity="warning"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Some nodes have not got a manager
          action: Run `collective managers --by-member`, then `collective managers NODE --why`
      - alert: CollectiveMachinesCritical
        # A member without quorum calls all states unknown.
        expr: max by (job, monitor, state) (collective_machines{state=~"critical|failed"} and on (job, instance) collective_writable == 1) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.monitor }} says {{ $labels.state }} for {{ $value }} machines"
          action: Run `collective node list -l --state {{ $labels.monitor }}={{ $labels.state }}`
      - alert: CollectiveAddressPoolFull
        expr: max by (job) (collective_finding{code="boot-pool-full"} or collective_boot_full_pools) > 0
        labels: { severity: warning }
        annotations:
          summary: A new machine got no temporary address
          action: Run `collective discover`, and enlarge boot_pool
      - alert: CollectiveMachinesInDoubt
        expr: max by (job, monitor, state) (collective_machines{state=~"warning|unknown|no_ping|untrusted|incomplete"} and on (job, instance) collective_writable == 1) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.monitor }} says {{ $labels.state }} for {{ $value }} machines"
          action: Run `collective node list -l --state {{ $labels.monitor }}={{ $labels.state }}`
      - alert: CollectiveMemberRemoved
        expr: max by (job, instance) (collective_finding{code="removed"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is no member any more"
          action: Take it from the targets of Prometheus, or let it join again
      - alert: CollectiveMemberSilent
        expr: up{job="collective"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: Run `systemctl status collectived` there
      - alert: CollectiveQuorumAtRisk
        expr: max by (job) (collective_failure_tolerance) == 0 and max by (job) (collective_votes) > 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: One more failure stops writing and managing
          action: Run `collective members`, and start or replace the one that is down
      - alert: CollectiveTokenExpiry
        expr: max by (job) (collective_finding{code=~"token-expiring|token-expired", severity="warning"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: An API token expires within 14 days, or has expired
          action: Run `collective token list`, then replace or revoke the token
      - alert: CollectiveJobStalled
        expr: max by (job, code) (collective_finding{code=~"job-stalled|job-failed|nodes-left-drained"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A job is paused or has failed, and may have left nodes out of service
          action: Run `collective status`, which names the job; then retry, resume or cancel it
      - alert: CollectiveNetworkDown
        expr: max by (job) (collective_finding{code="network-down"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: One of the networks between the members is down, and they use another one
          action: Run `collective status` on the members, whose last lines name the network or the cable
      - alert: CollectiveSetupDiffers
        expr: max by (job) (collective_finding{code="setup-differs"}) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: A member lacks a part of the local setup that the others have
          action: Run `collective status`, which names the member and the part
      - alert: CollectiveManagersMove
        expr: sum by (job) (increase(collective_manager_changes_total{change="began"}[1h])) > 3 * max by (job) (collective_nodes)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Nodes change their managers again and again
          action: Run `collective events --all --kind member-down`, and look at the network between these members
      - alert: CollectiveDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(collective_save_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} takes long to store anything
          action: Look at what else writes to the disk of /var/lib/collective there
      - alert: CollectiveDiskFills
        expr: collective_disk_free_bytes < 5e8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly full
          action: Make room on the disk of /var/lib/collective there
      - alert: CollectiveActionsFail
        # The series for "ok" may be missing, so the rule must not depend on it.
        expr: >-
          sum by (job, action) (increase(collective_actions_total{result="failed"}[15m])) > 10
          unless sum by (job, action) (increase(collective_actions_total{result="failed"}[15m]))
          <= sum by (job, action) (increase(collective_actions_total{result="ok"}[15m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The action {{ $labels.action }} fails more often than not
          action: Run `collective log --since 1h`
