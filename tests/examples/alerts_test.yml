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
      - series: zlayer_service_health{job="zlayer-a", service="off", health="stopped", alarm="false"}
        values: 1x20
      - series: zlayer_service_health{job="zlayer-a", instance="1", service="web", health="down", alarm="true"}
        values: 1x8 stale
      - series: zlayer_service_health{job="zlayer-a", instance="2", service="web", health="degraded", alarm="true"}
        values: _x8 1x12
    alert_rule_test:
      - eval_time: 15m
        alertname: ZlayerServiceShort
        exp_alerts:
          - exp_labels: {job: zlayer-a, service: web, severity: page}
            exp_annotations:
              summary: "zlayer-a: web lacks ready replicas"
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
      - series: zlayer_job_health{job="zlayer-a", job_name="nightly", health="failed", alarm="true"}
        values: _x5 1x4 stale
      - series: zlayer_job_health{job="zlayer-a", job_name="shards", health="failed", alarm="false"}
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

  - name: a schedule that is not kept is an alert, and a run with failed tasks is none
    interval: 1m
    input_series:
      - series: zlayer_job_health{job="zlayer-a", job_name="nightly", health="degraded", alarm="true"}
        values: _x4 1x5 stale _x9 1x5
      - series: zlayer_job_health{job="zlayer-a", job_name="shards", health="degraded", alarm="false"}
        values: 1x25
    alert_rule_test:
      - {eval_time: 3m, alertname: ZlayerScheduleMissed}
      - eval_time: 7m
        alertname: ZlayerScheduleMissed
        exp_alerts: &missed
          - exp_labels: {job: zlayer-a, job_name: nightly, severity: ticket}
            exp_annotations:
              summary: "zlayer-a: nightly does not keep its schedule"
              runbook: docs/guides/monitoring.md#zlayerschedulemissed
      - {eval_time: 12m, alertname: ZlayerScheduleMissed}
      - {eval_time: 22m, alertname: ZlayerScheduleMissed, exp_alerts: *missed}

  - name: backups that keep failing are an alert, and a short failure is none
    interval: 1m
    input_series:
      - series: zlayer_backup_failing{job="zlayer-a", instance="s2:3669"}
        values: 1x2 0x4 1x20
    alert_rule_test:
      - {eval_time: 2m, alertname: ZlayerBackupsFail}
      - eval_time: 15m
        alertname: ZlayerBackupsFail
        exp_alerts:
          - exp_labels: {job: zlayer-a, instance: "s2:3669", severity: ticket}
            exp_annotations:
              summary: "zlayer-a: the scheduled backups of s2:3669 fail"
              runbook: docs/guides/monitoring.md#zlayerbackupsfail
