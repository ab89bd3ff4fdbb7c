# Alerts for Prometheus. Each node needs the target label `fencepost_cluster`, with a different value for each cluster.
# docs/monitoring.md has the setup, and what to do about each alert.
groups:
  - name: fencepost-cluster
    rules:
      # A node that is not ready may have an old list of members.
      - record: fencepost_cluster:voters:max
        expr: max by (fencepost_cluster) (fencepost_voters and fencepost_ready == 1)
      # Prometheus may have a node twice, from two jobs or two replicas. So this counts the ids of the nodes.
      - record: fencepost_cluster:ready_voters:count
        expr: |
          count by (fencepost_cluster) (group by (fencepost_cluster, node_id) (
            fencepost_build_info and on (fencepost_cluster, job, instance) (
              fencepost_ready == 1 unless ignoring (role) fencepost_role{role="learner"} == 1
            )
          ))

      # Dead nodes export nothing, and service discovery may drop them. So this starts from the clusters seen lately.
      # One ready node is not enough: a follower stays ready while it hears a leader that has lost its quorum.
      - alert: FencepostUnavailable
        expr: |
          group by (fencepost_cluster) (last_over_time(up{fencepost_cluster!=""}[1d]))
          unless on (fencepost_cluster) (fencepost_ready == 1 and ignoring (role) fencepost_role{role="leader"} == 1)
          unless on (fencepost_cluster) (fencepost_cluster:ready_voters:count > fencepost_cluster:voters:max / 2)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.fencepost_cluster }} has no quorum, or Prometheus reaches too few of its nodes."
          runbook_url: docs/monitoring.md#fencepostunavailable

      - alert: FencepostSplitBrain
        expr: |
          count by (fencepost_cluster) (group by (fencepost_cluster, id) (fencepost_cluster_info)) > 1
          or max by (fencepost_cluster) (fencepost_foreign_member_addresses) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Two clusters run as {{ $labels.fencepost_cluster }}, and may grant the same locks."
          runbook_url: docs/monitoring.md#fencepostsplitbrain

      # An id that is less than an hour old follows another one, even after an outage of up to a day.
      - alert: FencepostClusterReplaced
        expr: |
          group by (fencepost_cluster) (
            fencepost_cluster_info unless on (fencepost_cluster, id) last_over_time(fencepost_cluster_info[1d] offset 1h)
          )
          and count by (fencepost_cluster) (group by (fencepost_cluster, id) (last_over_time(fencepost_cluster_info[1d]))) > 1
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.fencepost_cluster }} was created again, and has lost its locks."
          runbook_url: docs/monitoring.md#fencepostclusterreplaced

      # A node with a nearly full disk votes, but grants nothing. So the cluster needs a quorum and one voter with space.
      - alert: FencepostNoFailureToSpare
        expr: |
          (
            fencepost_cluster:ready_voters:count <= floor(fencepost_cluster:voters:max / 2) + 1
            or fencepost_cluster:ready_voters:count unless count by (fencepost_cluster) (group by (fencepost_cluster, node_id) (
              fencepost_build_info and on (fencepost_cluster, job, instance) (
                fencepost_ready == 1 unless fencepost_storage_space_low == 1 unless ignoring (role) fencepost_role{role="learner"} == 1
              )
            )) > 1
          )
          and fencepost_cluster:voters:max >= 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.fencepost_cluster }} cannot lose another node: too few voters are ready, or have disk space."
          runbook_url: docs/monitoring.md#fencepostnofailuretospare

      # Unlike FencepostNodeDown, this also finds a node that service discovery has dropped.
      - alert: FencepostVoterMissing
        expr: fencepost_cluster:ready_voters:count < fencepost_cluster:voters:max
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} voters of cluster {{ $labels.fencepost_cluster }} are ready."
          runbook_url: docs/monitoring.md#fencepostvotermissing

      - alert: FencepostTooFewVoters
        expr: fencepost_cluster:voters:max == 1 or (fencepost_cluster:voters:max and fencepost_cluster:voters:max % 2 == 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.fencepost_cluster }} has {{ $value }} voters."
          runbook_url: docs/monitoring.md#fenceposttoofewvoters

      - alert: FencepostNodeDown
        expr: up{fencepost_cluster!=""} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot reach {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }}."
          runbook_url: docs/monitoring.md#fencepostnodedown

      - alert: FencepostNodeNotReady
        expr: fencepost_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} runs, but is not ready."
          runbook_url: docs/monitoring.md#fencepostnodenotready

      # Nodes are scraped at different times, so their indexes cannot be compared with each other.
      - alert: FencepostNodeBehind
        expr: fencepost_committed_index - fencepost_applied_index > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} is {{ $value }} log entries behind."
          runbook_url: docs/monitoring.md#fencepostnodebehind

      # A single pause leaves the window of the rate before the alert fires.
      - alert: FencepostShortOfCpu
        expr: rate(fencepost_late_seconds_total[5m]) > 0.4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} is late {{ $value | humanizePercentage }} of the time."
          runbook_url: docs/monitoring.md#fencepostshortofcpu

      # A rolling restart of five nodes can change the leader five times.
      - alert: FencepostFrequentLeaderChanges
        expr: max by (fencepost_cluster) (increase(fencepost_leader_changes_total[15m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The leader of cluster {{ $labels.fencepost_cluster }} changes often."
          runbook_url: docs/monitoring.md#fencepostfrequentleaderchanges

      # The week goes on while nodes restart or are replaced, and through an outage of up to a day. A node that is gone
      # would report its last value for that day, so the present values come first.
      - alert: FencepostNotFinalized
        expr: |
          (
            max by (fencepost_cluster) (fencepost_finalize_pending)
            or max by (fencepost_cluster) (last_over_time(fencepost_finalize_pending[1d]))
          ) == 1
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.fencepost_cluster }} was upgraded over a week ago, but is not finalized."
          runbook_url: docs/monitoring.md#fencepostnotfinalized

      - alert: FencepostNotScraped
        expr: absent(up{fencepost_cluster!=""}) or group(fencepost_build_info{fencepost_cluster=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus has no fencepost nodes, or some lack the label fencepost_cluster."
          runbook_url: docs/monitoring.md#fencepostnotscraped

  - name: fencepost-disks
    rules:
      - alert: FencepostDiskStuck
        expr: fencepost_storage_sync_age_seconds >= 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A write of {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} does not end."
          runbook_url: docs/monitoring.md#fencepostdiskstuck

      - alert: FencepostDiskSlow
        expr: histogram_quantile(0.99, rate(fencepost_fsync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} take up to {{ $value | humanizeDuration }}."
          runbook_url: docs/monitoring.md#fencepostdiskslow

      - alert: FencepostDiskFillingUp
        expr: predict_linear(fencepost_storage_free_bytes[1h], 12 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} will be full within hours."
          runbook_url: docs/monitoring.md#fencepostdiskfillingup

      - alert: FencepostDiskNearlyFull
        expr: fencepost_storage_space_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} is nearly full, so the node refuses new grants while it leads."
          runbook_url: docs/monitoring.md#fencepostdisknearlyfull

      - alert: FencepostAuditLogFailing
        expr: increase(fencepost_audit_failures_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} cannot write its audit log."
          runbook_url: docs/monitoring.md#fencepostauditlogfailing

  - name: fencepost-tokens
    rules:
      - alert: FencepostClockWrong
        expr: fencepost_clock_wrong == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of the leader, {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }}, differs from those of the others, or is far in the future."
          runbook_url: docs/monitoring.md#fencepostclockwrong

      - alert: FencepostTokensAheadOfClock
        expr: min by (fencepost_cluster) (fencepost_floor_ahead_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The tokens of cluster {{ $labels.fencepost_cluster }} are {{ $value | humanizeDuration }} ahead of its clocks."
          runbook_url: docs/monitoring.md#fenceposttokensaheadofclock

      - alert: FencepostUnissuedToken
        expr: sum without (via) (increase(fencepost_tokens_ahead_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} has seen a token that it never issued."
          runbook_url: docs/monitoring.md#fencepostunissuedtoken

  - name: fencepost-security
    rules:
      - alert: FencepostCertificateExpiring
        expr: fencepost_tls_expires_at > 0 and fencepost_tls_expires_at - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }}, or its CA, expires at {{ $value | humanizeTimestamp }}."
          runbook_url: docs/monitoring.md#fencepostcertificateexpiring

      - alert: FencepostCallerCertificateExpiring
        expr: min by (fencepost_cluster, caller) (fencepost_caller_certificate_expires_at) < time() + 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the caller {{ $labels.caller }} of cluster {{ $labels.fencepost_cluster }} expires at {{ $value | humanizeTimestamp }}."
          runbook_url: docs/monitoring.md#fencepostcallercertificateexpiring

      - alert: FencepostCertificateNotUsable
        expr: fencepost_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} cannot use its changed TLS files."
          runbook_url: docs/monitoring.md#fencepostcertificatenotusable

      - alert: FencepostAccessFileBroken
        expr: increase(fencepost_access_reload_failures_total[3m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} cannot use its changed access file."
          runbook_url: docs/monitoring.md#fencepostaccessfilebroken

      - alert: FencepostAccessFilesDiffer
        expr: max by (fencepost_cluster) (fencepost_access_file_hash) != min by (fencepost_cluster) (fencepost_access_file_hash)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of cluster {{ $labels.fencepost_cluster }} have different access files."
          runbook_url: docs/monitoring.md#fencepostaccessfilesdiffer

  - name: fencepost-load
    rules:
      - alert: FencepostOverloaded
        expr: sum without (reason) (rate(fencepost_failures_total{reason=~"OVERLOADED|LIMIT"}[3m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of cluster {{ $labels.fencepost_cluster }} refuses calls at a limit."
          runbook_url: docs/monitoring.md#fencepostoverloaded

      # A busy leader nearly always has a few due leases. So this looks for more than it ends in one second.
      - alert: FencepostLateExpiry
        expr: |
          fencepost_due_leases > sum without (outcome) (rate(fencepost_expiries_total[3m]))
          and ignoring (role) fencepost_role{role="leader"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Leases of cluster {{ $labels.fencepost_cluster }} end late."
          runbook_url: docs/monitoring.md#fencepostlateexpiry

      - alert: FencepostTooManyGrants
        expr: |
          group by (fencepost_cluster) (
            fencepost_live_leases > 900000 or fencepost_leases_bytes > 480e6 or fencepost_waiters > 59000
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.fencepost_cluster }} refuses new grants or waiters, or soon will."
          runbook_url: docs/monitoring.md#fenceposttoomanygrants

      # A limit of 0 stops a caller on purpose.
      - alert: FencepostCallerNearLimit
        expr: |
          max by (fencepost_cluster, caller) (
            (fencepost_caller_grants + fencepost_caller_waiters) / (fencepost_caller_max_grants > 0) >= 0.8
            or fencepost_caller_waiters / (fencepost_caller_max_waiters > 0) >= 0.8
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Caller {{ $labels.caller }} of cluster {{ $labels.fencepost_cluster }} uses {{ $value | humanizePercentage }} of a limit."
          runbook_url: docs/monitoring.md#fencepostcallernearlimit

      - alert: FencepostRegisterFillingUp
        expr: group by (fencepost_cluster) (fencepost_register_marks > 900000 or fencepost_register_bytes > 150e6)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The guard register of cluster {{ $labels.fencepost_cluster }} is full or nearly full."
          runbook_url: docs/monitoring.md#fencepostregisterfillingup

  - name: fencepost-guards
    rules:
      - alert: FencepostGuardAdmittedUnissuedToken
        expr: increase(fencepost_guard_ahead_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Guard {{ $labels.guard }} of {{ $labels.instance }} admitted a token that was never issued."
          runbook_url: docs/monitoring.md#fencepostguardadmittedunissuedtoken

      - alert: FencepostGuardNotEnforcing
        expr: fencepost_guard_enforcing == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Guard {{ $labels.guard }} of {{ $labels.instance }} only observes."
          runbook_url: docs/monitoring.md#fencepostguardnotenforcing

  - name: fencepost-clients
    rules:
      - alert: FencepostLateRenewals
        expr: sum by (job, instance) (increase(fencepost_client_late_renewals_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} renews leases too close to their end."
          runbook_url: docs/monitoring.md#fencepostlaterenewals

      # Micrometer has a counter for this, and OpenTelemetry a label of its histogram. A series of the histogram begins
      # with its first event, which `increase` misses, so a new series counts too.
      - alert: FencepostUnavailableToClient
        expr: |
          sum by (job, instance) (
            increase(fencepost_client_not_acquired_total{reason="unavailable"}[15m]) > 0
            or increase(fencepost_client_event_duration_seconds_count{reason="unavailable"}[15m]) > 0
            or (
              fencepost_client_event_duration_seconds_count{reason="unavailable"} > 0
              unless last_over_time(fencepost_client_event_duration_seconds_count{reason="unavailable"}[1d] offset 15m)
            )
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} gets no locks, because the cluster does not answer."
          runbook_url: docs/monitoring.md#fencepostunavailabletoclient
