# Series for `promtool test rules`: the rules that more than compare a number.
rule_files: [../../docs/monitoring/alerts.yml]
evaluation_interval: 1m
tests:
  - name: one of three servers is down, and another one leads
    interval: 1m
    input_series:
      - series: up{job="zlayer-a", instance="1"}
        values: 1x20
      - series: up{job="zlayer-a", instance="2"}
        values: 1x20
      - series: up{job="zlayer-a", instance="3"}
        values: 0x20
      - series: zlayer_raft_leads{job="zlayer-a", instance="1"}
        values: 1x20
      - series: zlayer_raft_leads{job="zlayer-a", instance="2"}
        values: 0x20
      - series: zlayer_raft_leader{job="zlayer-a", instance="1"}
        values: 1x20
      - series: zlayer_raft_leader{job="zlayer-a", instance="2"}
        values: 0x20
    alert_rule_test:
      - {eval_time: 10m, alertname: ZlayerNoLeader}
      - eval_time: 10m
        alertname: ZlayerServerDown
        exp_alerts:
          - exp_labels: {job: zlayer-a, instance: "3", severity: ticket}
            exp_annotations:
              summary: "zlayer-a: the server at 3 does not answer"
              runbook: docs/guides/monitoring.md#zlayerserverdown
      - eval_time: 10m
        alertname: ZlayerServerCutOff
        exp_alerts:
          - exp_labels: {job: zlayer-a, instance: "2", severity: ticket}
            exp_annotations:
              summary: "zlayer-a: the server at 2 finds no leader, others do"
              runbook: docs/guides/monitoring.md#zlayerservercutoff

  - name: no server answers, so that there is no series of a leader
    interval: 1m
    input_series:
      - series: up{job="zlayer-a", instance="1"}
        values: 0x20
    alert_rule_test:
      - eval_time: 10m
        alertname: ZlayerNoLeader
        exp_alerts:
          - exp_labels: {job: zlayer-a, severity: page}
            exp_annotations:
              summary: "zlayer-a: the cluster has no leader and accepts no changes"
              runbook: docs/guides/monitoring.md#zlayernoleader

  - name: a stopped service lacks nothing, another one does while the leader changes
    interval: 1m
    input_series:
      - series: zlayer_service_replicas_wanted{job="zlayer-a", service="off"}
        values: 0x20
      - series: zlayer_service_replicas_ready{job="zlayer-a", service="off"}
        values: 0x20
      - series: zlayer_service_replicas_wanted{job="zlayer-a", instance="1", service="web"}
        values: 3x8 stale
      - series: zlayer_service_replicas_ready{job="zlayer-a", instance="1", service="web"}
        values: 2x8 stale
      - series: zlayer_service_replicas_wanted{job="zlayer-a", instance="2", service="web"}
        values: _x8 3x12
      - series: zlayer_service_replicas_ready{job="zlayer-a", instance="2", service="web"}
        values: _x8 2x12
    alert_rule_test:
      - eval_time: 15m
        alertname: ZlayerServiceShort
        exp_alerts:
          - exp_labels: {job: zlayer-a, service: web, severity: page}
            exp_annotations:
              summary: "zlayer-a: web has only 2 replicas ready"
              runbook: docs/guides/monitoring.md#zlayerserviceshort

  - name: the first copied identity is told of
    interval: 1m
    input_series:
      - series: zlayer_enrollment_calls_refused_by_reason_total{job="zlayer-a", reason="identity_copied"}
        values: 0x10 1x10
    alert_rule_test:
      - {eval_time: 9m, alertname: ZlayerIdentityCopied}
      - eval_time: 15m
        alertname: ZlayerIdentityCopied
        exp_alerts:
          - exp_labels: {job: zlayer-a, reason: identity_copied, severity: page}
            exp_annotations:
              summary: "zlayer-a: two machines use one identity: a copy, or a theft"
              runbook: docs/guides/monitoring.md#zlayeridentitycopied

  - name: a failed run is an alert only for a job with a schedule
    interval: 1m
    input_series:
      - series: zlayer_job_last_run_failed{job="zlayer-a", instance="1", job_name="nightly"}
        values: 0x4 1x4 0x4
      - series: zlayer_job_next_run_seconds{job="zlayer-a", instance="1", job_name="nightly"}
        values: 86400x14
      - series: zlayer_job_last_run_failed{job="zlayer-a", instance="1", job_name="shards"}
        values: 1x14
    alert_rule_test:
      - {eval_time: 3m, alertname: ZlayerScheduledJobFailed}
      - eval_time: 7m
        alertname: ZlayerScheduledJobFailed
        exp_alerts:
          - exp_labels: {job: zlayer-a, job_name: nightly, severity: ticket}
            exp_annotations:
              summary: "zlayer-a: the last run of nightly has failed"
              runbook: docs/guides/monitoring.md#zlayerscheduledjobfailed
      - {eval_time: 12m, alertname: ZlayerScheduledJobFailed}

  - name: a missed run is an alert until a run succeeds, and so is one that is overdue
    interval: 1m
    input_series:
      - series: zlayer_job_next_run_seconds{job="zlayer-a", instance="1", job_name="nightly"}
        values: 900x25
      - series: zlayer_job_last_missed_seconds{job="zlayer-a", instance="1", job_name="nightly"}
        values: _x4 240x21
      - series: zlayer_job_last_success_seconds{job="zlayer-a", instance="1", job_name="nightly"}
        values: 0x9 600x15
    alert_rule_test:
      - {eval_time: 3m, alertname: ZlayerScheduleMissed}
      - eval_time: 7m
        alertname: ZlayerScheduleMissed
        exp_alerts: &missed
          - exp_labels: {job: zlayer-a, job_name: nightly, severity: ticket}
            exp_annotations:
              summary: "zlayer-a: a scheduled run of nightly did not start"
              runbook: docs/guides/monitoring.md#zlayerschedulemissed
      - {eval_time: 12m, alertname: ZlayerScheduleMissed}
      - {eval_time: 22m, alertname: ZlayerScheduleMissed, exp_alerts: *missed}
