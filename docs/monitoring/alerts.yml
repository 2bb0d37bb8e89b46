# Alert rules for Prometheus. docs/guides/monitoring.md says what to do about each, under its name.
# A job stands for one cluster, and its name begins with "zlayer".
# The series named *_health are the cluster's own verdicts, which docs/reference/health.md defines.
groups:
  - name: zlayer
    rules:
      - alert: ZlayerNoLeader
        # Also when no server answers at all: then there is no series of any leader.
        expr: >-
          count by (job) (up{job=~"zlayer.*"})
          unless on (job) (sum by (job) (zlayer_raft_leads) > 0)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the cluster has no leader and accepts no changes"
          runbook: docs/guides/monitoring.md#zlayernoleader

      - alert: ZlayerServerDown
        expr: up{job=~"zlayer.*"} == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the server at {{ $labels.instance }} does not answer"
          runbook: docs/guides/monitoring.md#zlayerserverdown

      - alert: ZlayerServerCutOff
        expr: zlayer_raft_leader == 0 and on (job) (sum by (job) (zlayer_raft_leads) > 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the server at {{ $labels.instance }} finds no leader, others do"
          runbook: docs/guides/monitoring.md#zlayerservercutoff

      - alert: ZlayerLeaderChanges
        expr: max by (job) (increase(zlayer_raft_elections_total[15m])) > 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: leaders come and go"
          runbook: docs/guides/monitoring.md#zlayerleaderchanges

      - alert: ZlayerNetworkCut
        expr: zlayer_other_leaders > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: parts of a cut network have leaders of their own"
          runbook: docs/guides/monitoring.md#zlayernetworkcut

      - alert: ZlayerExpiryHeld
        # It holds for a minute: the counter is seen by every scrape.
        expr: increase(zlayer_expiry_holds_total[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: too many workers fell silent at once to be believed"
          runbook: docs/guides/monitoring.md#zlayerexpiryheld

      - alert: ZlayerServerUnwell
        expr: max by (job, server) (zlayer_server_health{alarm="true"})
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the leader finds fault with server {{ $labels.server }}"
          runbook: docs/guides/monitoring.md#zlayerserverunwell

      - alert: ZlayerNodesUnreachable
        expr: max by (job) (zlayer_nodes_by_health{health="down"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} nodes are unreachable"
          runbook: docs/guides/monitoring.md#zlayernodesunreachable

      - alert: ZlayerNodesDegraded
        expr: max by (job) (zlayer_nodes_by_health{health="degraded"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} nodes are stalled or cloned, or have a full disk or no connection"
          runbook: docs/guides/monitoring.md#zlayernodesdegraded

      - alert: ZlayerServiceDown
        # Without the instance: another leader is no new alert.
        expr: max by (job, project, service) (zlayer_service_health{health="down"})
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ with $labels.project }}{{ . }}..{{ end }}{{ $labels.service }} has no ready replica"
          runbook: docs/guides/monitoring.md#zlayerservicedown

      - alert: ZlayerServiceShort
        expr: max by (job, project, service) (zlayer_service_health{health=~"down|degraded|unknown"})
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ with $labels.project }}{{ . }}..{{ end }}{{ $labels.service }} lacks ready replicas"
          runbook: docs/guides/monitoring.md#zlayerserviceshort

      - alert: ZlayerJobNeverFits
        expr: max by (job, project, job_name) (zlayer_job_health{health="down"})
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ with $labels.project }}{{ . }}..{{ end }}{{ $labels.job_name }} can never fit on the present nodes"
          runbook: docs/guides/monitoring.md#zlayerjobneverfits

      - alert: ZlayerScheduledJobFailed
        expr: max by (job, project, job_name) (zlayer_job_health{health="failed", alarm="true"})
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the last run of {{ with $labels.project }}{{ . }}..{{ end }}{{ $labels.job_name }} has failed"
          runbook: docs/guides/monitoring.md#zlayerscheduledjobfailed

      - alert: ZlayerScheduleMissed
        expr: max by (job, project, job_name) (zlayer_job_health{health="degraded", alarm="true"})
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ with $labels.project }}{{ . }}..{{ end }}{{ $labels.job_name }} does not keep its schedule"
          runbook: docs/guides/monitoring.md#zlayerschedulemissed

      - alert: ZlayerUpdateHeld
        expr: max by (job, project, service) (zlayer_service_health{health="failed", alarm="true"})
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: an update of {{ with $labels.project }}{{ . }}..{{ end }}{{ $labels.service }} has failed and waits for you"
          runbook: docs/guides/monitoring.md#zlayerupdateheld

      - alert: ZlayerLogFull
        expr: zlayer_log_full == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} refuses changes, no snapshot can be saved"
          runbook: docs/guides/monitoring.md#zlayerlogfull

      - alert: ZlayerSnapshotsFail
        expr: increase(zlayer_snapshots_failed_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} can't save snapshots, its log grows"
          runbook: docs/guides/monitoring.md#zlayersnapshotsfail

      - alert: ZlayerBackupsFail
        expr: zlayer_backup_failing == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduled backups of {{ $labels.instance }} fail"
          runbook: docs/guides/monitoring.md#zlayerbackupsfail

      - alert: ZlayerCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(zlayer_commit_seconds_bucket[10m])))
          > 0.25
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: changes made at {{ $labels.instance }} take long"
          runbook: docs/guides/monitoring.md#zlayercommitsslow

      - alert: ZlayerServerStarved
        expr: increase(zlayer_expiry_shifts_total[15m]) > 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the server at {{ $labels.instance }} does not get to run in time"
          runbook: docs/guides/monitoring.md#zlayerserverstarved

      - alert: ZlayerClockWrong
        expr: max by (job) (zlayer_clocks_wrong) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the clock of a server is wrong"
          runbook: docs/guides/monitoring.md#zlayerclockwrong

      - alert: ZlayerCertificateExpires
        expr: >-
          zlayer_certificate_server_expires_seconds - time() < 86400
          or zlayer_certificate_join_expires_seconds - time() < 86400
          or zlayer_certificate_node_expires_seconds - time() < 6 * 3600
          or zlayer_certificate_http_expires_seconds - time() < 7 * 86400
          or zlayer_certificate_ca_expires_seconds - time() < 90 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a certificate at {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          runbook: docs/guides/monitoring.md#zlayercertificateexpires

      - alert: ZlayerConnectionsTurnedAway
        expr: >-
          increase(zlayer_refused_connections_total[15m])
          + increase(zlayer_raft_refused_connections_total[15m]) > 10
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} turns connections away at a limit"
          runbook: docs/guides/monitoring.md#zlayerconnectionsturnedaway

      - alert: ZlayerIdentityCopied
        expr: >-
          increase(zlayer_enrollment_calls_refused_by_reason_total{reason="identity_copied"}[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: two machines use one identity: a copy, or a theft"
          runbook: docs/guides/monitoring.md#zlayeridentitycopied

      - alert: ZlayerSessionTakenOver
        expr: increase(zlayer_duplicate_sessions_total[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a second process with a worker's identity took its session"
          runbook: docs/guides/monitoring.md#zlayersessiontakenover
