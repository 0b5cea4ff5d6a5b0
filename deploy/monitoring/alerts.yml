# Alert rules for Prometheus. The job that scrapes the nodes must be named apus.
# docs/operating/monitoring.md explains how to respond to each alert, and alerts.test.yml shows when it fires.
groups:
  - name: apus
    rules:
      - alert: ApusNodeAway
        expr: up{job="apus"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
      - alert: ApusMajorityLost
        expr: apus_cluster_majority_reachable == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of the voters"
      - alert: ApusNodeNotMember
        expr: apus_cluster_member == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has not joined the cluster"
      - alert: ApusPartitionsWithoutOwner
        expr: max by (job) (apus_partitions_without_owner) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions have no owner; their actors are unavailable"
      - alert: ApusPartitionsAtRisk
        expr: max by (job) (apus_partitions_at_risk) > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
      - alert: ApusNodeSlow
        expr: apus_node_slow == 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is slow; the cluster moves work away from it"
      - alert: ApusLinkBroken
        expr: apus_links_broken > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot reach another running node"
      - alert: ApusRebuildLacksSpace
        expr: apus_cluster_lacks_rebuild_space > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reports too little disk space to replace a lost node"
      - alert: ApusCommitsLag
        expr: apus_commit_lag_seconds > 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "commits of {{ $labels.instance }} are taking more than a second"
      - alert: ApusClockDiffers
        expr: apus_clock_offset_seconds > 10
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "the time of actors at {{ $labels.instance }} differs from its system clock"
      - alert: ApusTimersLate
        expr: apus_timer_lateness_seconds > 30
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "timers of {{ $labels.instance }} are more than 30 seconds late"
      - alert: ApusMemoryPressure
        expr: apus_memory_pressure == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is close to its memory limit and rejects new actors"
      - alert: ApusBacklog
        expr: apus_backlog_bytes > 256 * 1024 * 1024
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has a growing state store backlog; it rejects requests above 512 MiB"
      - alert: ApusActorsUnreadable
        expr: apus_actors_unreadable > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the program at {{ $labels.instance }} cannot decode or migrate the data of {{ $value }} actors"
      - alert: ApusWakeHooksFail
        expr: apus_actors_failing_wake > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "onWake has thrown an error for {{ $value }} actors at {{ $labels.instance }}"
      - alert: ApusRunsFailed
        expr: increase(apus_runs_ended_total{status="failed"}[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "runs at {{ $labels.instance }} have failed; run apus runs stuck"
      - alert: ApusRunsStalled
        expr: apus_runs_stalled > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} runs at {{ $labels.instance }} are incompatible with the deployed code"
      - alert: ApusActorsQuarantined
        expr: increase(apus_actors_quarantined_total[10m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "actors at {{ $labels.instance }} were parked because their code traps or blocks"
      - alert: ApusStepsFail
        expr: >
          rate(apus_step_failures_total[5m]) > 0.5 * rate(apus_step_attempts_total[5m])
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "more than half of the step attempts at {{ $labels.instance }} fail"
      - alert: ApusAnswersFail
        expr: >
          rate(apus_agent_answers_failed_total[15m]) > 0.25 * rate(apus_agent_answers_completed_total[15m])
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "more than a fifth of the agents' answers at {{ $labels.instance }} fail"
      - alert: ApusApprovalsOpen
        expr: sum by (job, kind) (max_over_time(apus_actors_needing_attention{reason="approval"}[15m])) > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "agents of kind {{ $labels.kind }} have had open approvals for a day"
      - alert: ApusTaskWithoutWorkers
        expr: sum by (job, task) (apus_task_steps_waiting) > 0 and sum by (job, task) (apus_task_slots) == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "steps of task {{ $labels.task }} are waiting, and no worker is connected"
      - alert: ApusDeadLetters
        expr: increase(apus_dead_letters_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "messages at {{ $labels.instance }} were moved to a dead-letter queue"
      - alert: ApusQueueBacklog
        expr: max by (job, kind) (apus_actors_needing_attention{reason=~"fullQueue|backlog"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "a queue of kind {{ $labels.kind }} has been full for 15 minutes"
      - alert: ApusScheduleFailed
        expr: sum by (job, kind) (apus_problems{reason="failedSchedule"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "a schedule of kind {{ $labels.kind }} has failed; run apus runs stuck"
      - alert: ApusProblemUnresolved
        # Every reason alerts, including those of later releases, except for two harmless ones: `approval`
        # and `parked`. A step that keeps failing moves between the other four reasons with its attempts, so
        # they count as one. `max_over_time` keeps a missed scrape or a failover from restarting the six hours.
        expr: >
          sum by (job, kind, reason) (
            max_over_time(apus_problems{reason!~"approval|parked|retrying|activeWithError|rollingBack|backoff"}[15m])
          ) > 0
          or label_replace(
            sum by (job, kind) (
              max_over_time(apus_problems{reason=~"retrying|activeWithError|rollingBack|backoff"}[15m])
            ) > 0,
            "reason", "retrying", "", "")
        for: 6h
        labels: { severity: ticket }
        annotations:
          summary: "kind {{ $labels.kind }} has had the problem {{ $labels.reason }} for 6 hours; run apus runs stuck"
      - alert: ApusRollbackOwed
        expr: sum by (job, kind) (apus_actors_needing_attention{reason="owedRollback"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "an actor of kind {{ $labels.kind }} owes a rollback"
      - alert: ApusMessagesUndelivered
        expr: increase(apus_messages_undelivered_total[1h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "messages between actors at {{ $labels.instance }} could not be delivered"
      - alert: ApusDataLost
        # A node can find the proof before its first scrape.
        expr: apus_proven_losses_total > 0 unless apus_proven_losses_total == apus_proven_losses_total offset 1h
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has proof that a partition lost committed records"
      - alert: ApusUncertainTail
        expr: apus_uncertain_tails_total > 0 unless apus_uncertain_tails_total == apus_uncertain_tails_total offset 1h
        labels: { severity: ticket }
        annotations:
          summary: "a partition continued without the last changes of {{ $labels.instance }}"
      - alert: ApusDataSetAside
        expr: apus_replicas_set_aside > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has set aside data that the cluster may lack"
      - alert: ApusReplicasDiffer
        expr: apus_replicas_differing > 0
        labels: { severity: page }
        annotations:
          summary: "data at {{ $labels.instance }} differs from another replica"
      - alert: ApusDataDamaged
        expr: apus_replicas_damaged > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has damaged data that has not been repaired"
      - alert: ApusDataRepaired
        expr: apus_replicas_repaired_total > 0 unless apus_replicas_repaired_total == apus_replicas_repaired_total offset 6h
        labels: { severity: ticket }
        annotations:
          summary: "damaged data at {{ $labels.instance }} was repaired; check its disk"
      - alert: ApusDiskLow
        expr: apus_disk_free_bytes < apus_disk_reserve_bytes + 0.15 * apus_disk_size_bytes
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "the disk of {{ $labels.instance }} is approaching the reserve at which writes are rejected"
      - alert: ApusDiskFull
        expr: apus_disk_free_bytes < apus_disk_reserve_bytes + 0.05 * apus_disk_size_bytes
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the disk of {{ $labels.instance }} is almost full"
      - alert: ApusCertificateEnds
        expr: apus_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the certificate of {{ $labels.instance }} for {{ $labels.certificate }} expires within two weeks"
      - alert: ApusCertificateEndsSoon
        expr: apus_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "a certificate of {{ $labels.instance }} expires within two days"
      - alert: ApusBackupMissing
        expr: max by (job) (apus_backup_last_success_timestamp_seconds) == 0
        for: 2h
        labels: { severity: page }
        annotations:
          summary: "no backup has ever succeeded"
      - alert: ApusBackupOld
        expr: time() - (apus_backup_last_success_timestamp_seconds != 0) > 25 * 3600
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the last backup of {{ $labels.instance }} is older than 25 hours"
      - alert: ApusBackupLag
        expr: apus_backup_lag_seconds > 30
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "the continuous backup of {{ $labels.instance }} is more than 30 seconds behind"
      - alert: ApusBackupProblem
        expr: apus_backup_problems > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has found a problem in the continuous backup"
      - alert: ApusBackupGap
        # A node can find a gap before its first scrape.
        expr: apus_backup_gaps_total > 0 unless apus_backup_gaps_total == apus_backup_gaps_total offset 1h
        labels: { severity: ticket }
        annotations:
          summary: "the continuous backup of {{ $labels.instance }} has a new gap"
      - alert: ApusBackupFailing
        expr: increase(apus_backup_failures_total[70m]) > 0
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "the continuous backup of {{ $labels.instance }} keeps failing"
      - alert: ApusBackupIncomplete
        expr: count by (job) (apus_backup_lag_seconds) < count by (job) (apus_backup_last_success_timestamp_seconds)
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "some nodes run without --backup-to"
