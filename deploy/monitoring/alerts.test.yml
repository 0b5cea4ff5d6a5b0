# promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a node that answers, works and has nothing to complain of
    interval: 1m
    input_series:
      - { series: 'up{job="apus", instance="a:7420"}', values: 1x60 }
      - { series: 'apus_partitions_without_owner{job="apus", instance="a:7420"}', values: 0x60 }
      - { series: 'apus_backlog_bytes{job="apus", instance="a:7420"}', values: 1000000x60 }
      - { series: 'apus_actors_unreadable{job="apus", instance="a:7420"}', values: 0x60 }
      - { series: 'apus_actors_failing_wake{job="apus", instance="a:7420"}', values: 0x60 }
      - { series: 'apus_runs_stalled{job="apus", instance="a:7420"}', values: 0x60 }
      - { series: 'apus_actors_quarantined_total{job="apus", instance="a:7420"}', values: 5x60 }
      - { series: 'apus_step_attempts_total{job="apus", instance="a:7420"}', values: 0+100x60 }
      - { series: 'apus_step_failures_total{job="apus", instance="a:7420"}', values: 0+10x60 }
      - { series: 'apus_messages_undelivered_total{job="apus", instance="a:7420"}', values: 2x60 }
      - { series: 'apus_disk_free_bytes{job="apus", instance="a:7420"}', values: 50x60 }
      - { series: 'apus_disk_reserve_bytes{job="apus", instance="a:7420"}', values: 5x60 }
      - { series: 'apus_disk_size_bytes{job="apus", instance="a:7420"}', values: 100x60 }
      # The test begins in 1970.
      - { series: 'apus_certificate_expiry_timestamp_seconds{job="apus", instance="a:7420", certificate="mesh"}', values: 9999999x60 }
      - { series: 'apus_backup_last_success_timestamp_seconds{job="apus", instance="a:7420"}', values: 0x60 }
    alert_rule_test:
      - { eval_time: 50m, alertname: ApusNodeAway }
      - { eval_time: 50m, alertname: ApusPartitionsWithoutOwner }
      - { eval_time: 50m, alertname: ApusBacklog }
      - { eval_time: 50m, alertname: ApusActorsUnreadable }
      - { eval_time: 50m, alertname: ApusWakeHooksFail }
      - { eval_time: 50m, alertname: ApusRunsStalled }
      - { eval_time: 50m, alertname: ApusActorsQuarantined }
      - { eval_time: 50m, alertname: ApusStepsFail }
      - { eval_time: 50m, alertname: ApusMessagesUndelivered }
      - { eval_time: 50m, alertname: ApusDiskFull }
      - { eval_time: 50m, alertname: ApusCertificateEnds }
      - { eval_time: 50m, alertname: ApusBackupOld }

  - name: everything is wrong
    interval: 1m
    input_series:
      - { series: 'up{job="apus", instance="a:7420"}', values: 0x60 }
      # Every member reports the same cluster-wide values.
      - { series: 'apus_partitions_without_owner{job="apus", instance="b:7420"}', values: 7x60 }
      - { series: 'apus_partitions_without_owner{job="apus", instance="c:7420"}', values: 7x60 }
      - { series: 'apus_backlog_bytes{job="apus", instance="b:7420"}', values: 300000000x60 }
      - { series: 'apus_actors_unreadable{job="apus", instance="b:7420"}', values: 3x60 }
      - { series: 'apus_actors_failing_wake{job="apus", instance="b:7420"}', values: 2x60 }
      - { series: 'apus_runs_stalled{job="apus", instance="b:7420"}', values: 4x60 }
      - { series: 'apus_actors_quarantined_total{job="apus", instance="b:7420"}', values: 0+1x60 }
      - { series: 'apus_step_attempts_total{job="apus", instance="b:7420"}', values: 0+100x60 }
      - { series: 'apus_step_failures_total{job="apus", instance="b:7420"}', values: 0+90x60 }
      - { series: 'apus_agent_answers_failed_total{job="apus", instance="b:7420"}', values: 0+1x60 }
      - { series: 'apus_agent_answers_completed_total{job="apus", instance="b:7420"}', values: 0+1x60 }
      - { series: 'apus_dead_letters_total{job="apus", instance="b:7420"}', values: 0+1x60 }
      - { series: 'apus_actors_needing_attention{job="apus", instance="b:7420", kind="sink", reason="backlog"}', values: 1x60 }
      - { series: 'apus_actors_needing_attention{job="apus", instance="b:7420", kind="order", reason="owedRollback"}', values: 1x60 }
      - { series: 'apus_messages_undelivered_total{job="apus", instance="b:7420"}', values: 0+1x60 }
      - { series: 'apus_disk_free_bytes{job="apus", instance="b:7420"}', values: 9x60 }
      - { series: 'apus_disk_reserve_bytes{job="apus", instance="b:7420"}', values: 5x60 }
      - { series: 'apus_disk_size_bytes{job="apus", instance="b:7420"}', values: 100x60 }
      - { series: 'apus_certificate_expiry_timestamp_seconds{job="apus", instance="b:7420", certificate="clients"}', values: 900000x60 }
      - { series: 'apus_backup_last_success_timestamp_seconds{job="apus", instance="b:7420"}', values: -200000x60 }
    alert_rule_test:
      - eval_time: 5m
        alertname: ApusNodeAway
        exp_alerts:
          - exp_labels: { job: apus, instance: "a:7420", severity: page }
            exp_annotations: { summary: "a:7420 is not responding" }
      - eval_time: 5m
        alertname: ApusPartitionsWithoutOwner
        exp_alerts:
          - exp_labels: { job: apus, severity: page }
            exp_annotations: { summary: "7 partitions have no owner; their actors are unavailable" }
      # The alert is delayed, because a node also has a backlog after it starts.
      - { eval_time: 3m, alertname: ApusBacklog }
      - eval_time: 10m
        alertname: ApusBacklog
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: page }
            exp_annotations:
              summary: "b:7420 has a growing state store backlog; it rejects requests above 512 MiB"
      - eval_time: 5m
        alertname: ApusActorsUnreadable
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: page }
            exp_annotations: { summary: "the program at b:7420 cannot decode or migrate the data of 3 actors" }
      - eval_time: 10m
        alertname: ApusWakeHooksFail
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: page }
            exp_annotations: { summary: "onWake has thrown an error for 2 actors at b:7420" }
      - eval_time: 10m
        alertname: ApusRunsStalled
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "4 runs at b:7420 are incompatible with the deployed code" }
      - eval_time: 20m
        alertname: ApusActorsQuarantined
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "actors at b:7420 were parked because their code traps or blocks" }
      - eval_time: 30m
        alertname: ApusAnswersFail
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "more than a fifth of the agents' answers at b:7420 fail" }
      - { eval_time: 10m, alertname: ApusQueueBacklog }
      - eval_time: 30m
        alertname: ApusQueueBacklog
        exp_alerts:
          - exp_labels: { job: apus, kind: sink, severity: ticket }
            exp_annotations: { summary: "a queue of kind sink has been full for 15 minutes" }
      - eval_time: 30m
        alertname: ApusRollbackOwed
        exp_alerts:
          - exp_labels: { job: apus, kind: order, severity: ticket }
            exp_annotations: { summary: "an actor of kind order owes a rollback" }
      - eval_time: 30m
        alertname: ApusDeadLetters
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "messages at b:7420 were moved to a dead-letter queue" }
      - eval_time: 30m
        alertname: ApusStepsFail
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "more than half of the step attempts at b:7420 fail" }
      - eval_time: 50m
        alertname: ApusMessagesUndelivered
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "messages between actors at b:7420 could not be delivered" }
      - eval_time: 10m
        alertname: ApusDiskFull
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: page }
            exp_annotations: { summary: "the disk of b:7420 is almost full" }
      - eval_time: 20m
        alertname: ApusCertificateEnds
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", certificate: clients, severity: ticket }
            exp_annotations: { summary: "the certificate of b:7420 for clients expires within two weeks" }
      - eval_time: 20m
        alertname: ApusBackupOld
        exp_alerts:
          - exp_labels: { job: apus, instance: "b:7420", severity: ticket }
            exp_annotations: { summary: "the last backup of b:7420 is older than 25 hours" }
  - name: apus_partitions_at_risk rises after 20 minutes
    interval: 1m
    input_series:
      - { series: 'apus_partitions_at_risk{job="apus", instance="a:7420"}', values: 0x20 7x20 }
    alert_rule_test:
      - { eval_time: 22m, alertname: ApusPartitionsAtRisk }
      - eval_time: 35m
        alertname: ApusPartitionsAtRisk
        exp_alerts:
          - exp_labels: { severity: page, job: apus }
            exp_annotations: { summary: "7 partitions are under-replicated" }
  - name: ApusClockDiffers
    interval: 1m
    input_series:
      - { series: 'apus_clock_offset_seconds{job="apus", instance="a:7420"}', values: 0x20 3600x30 }
    alert_rule_test:
      - { eval_time: 22m, alertname: ApusClockDiffers }
      - eval_time: 40m
        alertname: ApusClockDiffers
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "the time of actors at a:7420 differs from its system clock" }
  - name: ApusNodeSlow
    interval: 1m
    input_series:
      - { series: 'apus_node_slow{job="apus", instance="a:7420"}', values: 0x20 1x20 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusNodeSlow }
      - eval_time: 25m
        alertname: ApusNodeSlow
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 is slow; the cluster moves work away from it" }
  - name: ApusMemoryPressure
    interval: 1m
    input_series:
      - { series: 'apus_memory_pressure{job="apus", instance="a:7420"}', values: 0x20 1x30 }
    alert_rule_test:
      - { eval_time: 22m, alertname: ApusMemoryPressure }
      - eval_time: 40m
        alertname: ApusMemoryPressure
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 is close to its memory limit and rejects new actors" }
  - name: ApusLinkBroken
    interval: 1m
    input_series:
      - { series: 'apus_links_broken{job="apus", instance="a:7420"}', values: 0x20 1x20 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusLinkBroken }
      - eval_time: 30m
        alertname: ApusLinkBroken
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 cannot reach another running node" }
  - name: ApusRebuildLacksSpace
    interval: 1m
    input_series:
      - { series: 'apus_cluster_lacks_rebuild_space{job="apus", instance="a:7420"}', values: 0x20 1x20 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusRebuildLacksSpace }
      - eval_time: 30m
        alertname: ApusRebuildLacksSpace
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 reports too little disk space to replace a lost node" }
  - name: ApusMajorityLost
    interval: 1m
    input_series:
      - { series: 'apus_cluster_majority_reachable{job="apus", instance="a:7420"}', values: 1x20 0x200 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusMajorityLost }
      - eval_time: 130m
        alertname: ApusMajorityLost
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 cannot reach a majority of the voters" }
  - name: ApusNodeNotMember
    interval: 1m
    input_series:
      - { series: 'apus_cluster_member{job="apus", instance="a:7420"}', values: 1x20 0x200 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusNodeNotMember }
      - eval_time: 130m
        alertname: ApusNodeNotMember
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 has not joined the cluster" }
  - name: ApusDataSetAside
    interval: 1m
    input_series:
      - { series: 'apus_replicas_set_aside{job="apus", instance="a:7420"}', values: 0x20 1x200 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusDataSetAside }
      - eval_time: 130m
        alertname: ApusDataSetAside
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 has set aside data that the cluster may lack" }
  - name: ApusReplicasDiffer
    interval: 1m
    input_series:
      - { series: 'apus_replicas_differing{job="apus", instance="a:7420"}', values: 0x20 1x200 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusReplicasDiffer }
      - eval_time: 130m
        alertname: ApusReplicasDiffer
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "data at a:7420 differs from another replica" }
  - name: ApusDataDamaged
    interval: 1m
    input_series:
      - { series: 'apus_replicas_damaged{job="apus", instance="a:7420"}', values: 0x20 1x200 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusDataDamaged }
      - eval_time: 130m
        alertname: ApusDataDamaged
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 has damaged data that has not been repaired" }
  - name: ApusDataRepaired
    interval: 1m
    input_series:
      - { series: 'apus_replicas_repaired_total{job="apus", instance="a:7420"}', values: 0x20 1x200 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusDataRepaired }
      - eval_time: 130m
        alertname: ApusDataRepaired
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "damaged data at a:7420 was repaired; check its disk" }
  - name: ApusDiskLow
    interval: 1m
    input_series:
      - { series: 'apus_disk_free_bytes{job="apus", instance="a:7420"}', values: 50x20 24x200 }
      - { series: 'apus_disk_reserve_bytes{job="apus", instance="a:7420"}', values: 10x220 }
      - { series: 'apus_disk_size_bytes{job="apus", instance="a:7420"}', values: 100x220 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusDiskLow }
      - eval_time: 130m
        alertname: ApusDiskLow
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "the disk of a:7420 is approaching the reserve at which writes are rejected" }
  - name: ApusCertificateEndsSoon
    interval: 1m
    input_series:
      - { series: 'apus_certificate_expiry_timestamp_seconds{job="apus", instance="a:7420"}', values: 175000x220 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusCertificateEndsSoon }
      - eval_time: 130m
        alertname: ApusCertificateEndsSoon
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a certificate of a:7420 expires within two days" }
  - name: ApusBackupMissing
    interval: 1m
    input_series:
      - { series: 'apus_backup_last_success_timestamp_seconds{job="apus", instance="a:7420"}', values: 0x220 }
    alert_rule_test:
      - { eval_time: 15m, alertname: ApusBackupMissing }
      - eval_time: 130m
        alertname: ApusBackupMissing
        exp_alerts:
          - exp_labels: { severity: page, job: apus }
            exp_annotations: { summary: "no backup has ever succeeded" }
  - name: apus_commit_lag_seconds rises after 20 minutes
    interval: 1m
    input_series:
      - { series: 'apus_commit_lag_seconds{job="apus", instance="a:7420"}', values: 0x20 3x20 }
    alert_rule_test:
      - { eval_time: 22m, alertname: ApusCommitsLag }
      - eval_time: 35m
        alertname: ApusCommitsLag
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "commits of a:7420 are taking more than a second" }
  - name: apus_timer_lateness_seconds rises after 20 minutes
    interval: 1m
    input_series:
      - { series: 'apus_timer_lateness_seconds{job="apus", instance="a:7420"}', values: 0x20 60x20 }
    alert_rule_test:
      - { eval_time: 22m, alertname: ApusTimersLate }
      - eval_time: 35m
        alertname: ApusTimersLate
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "timers of a:7420 are more than 30 seconds late" }
  - name: a node proves a loss before its first scrape, and another saves an uncertain tail later
    interval: 1m
    input_series:
      - { series: 'apus_proven_losses_total{job="apus", instance="a:7420"}', values: 4x90 }
      - { series: 'apus_proven_losses_total{job="apus", instance="b:7420"}', values: 0x90 }
      - { series: 'apus_uncertain_tails_total{job="apus", instance="b:7420"}', values: 0x9 1x80 }
    alert_rule_test:
      - eval_time: 1m
        alertname: ApusDataLost
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 has proof that a partition lost committed records" }
      - { eval_time: 65m, alertname: ApusDataLost }
      - { eval_time: 5m, alertname: ApusUncertainTail }
      - eval_time: 15m
        alertname: ApusUncertainTail
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "b:7420" }
            exp_annotations: { summary: "a partition continued without the last changes of b:7420" }
  - name: the continuous backup fails after 20 minutes, and a node without it joins
    interval: 1m
    input_series:
      - { series: 'apus_backup_lag_seconds{job="apus", instance="a:7420"}', values: 1x20 60+60x130 }
      - { series: 'apus_backup_problems{job="apus", instance="a:7420"}', values: 0x20 1x130 }
      - { series: 'apus_backup_gaps_total{job="apus", instance="a:7420"}', values: 0x20 1x130 }
      - { series: 'apus_backup_failures_total{job="apus", instance="a:7420"}', values: 0x20 1+1x130 }
      - { series: 'apus_backup_last_success_timestamp_seconds{job="apus", instance="a:7420"}', values: 1x150 }
      - { series: 'apus_backup_last_success_timestamp_seconds{job="apus", instance="b:7420"}', values: _x20 0x130 }
    alert_rule_test:
      - { eval_time: 19m, alertname: ApusBackupProblem }
      - eval_time: 21m
        alertname: ApusBackupProblem
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "a:7420 has found a problem in the continuous backup" }
      - { eval_time: 19m, alertname: ApusBackupLag }
      - { eval_time: 19m, alertname: ApusBackupIncomplete }
      - { eval_time: 90m, alertname: ApusBackupGap }
      - { eval_time: 90m, alertname: ApusBackupFailing }
      - eval_time: 25m
        alertname: ApusBackupLag
        exp_alerts:
          - exp_labels: { severity: page, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "the continuous backup of a:7420 is more than 30 seconds behind" }
      - eval_time: 25m
        alertname: ApusBackupGap
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "the continuous backup of a:7420 has a new gap" }
      - eval_time: 145m
        alertname: ApusBackupFailing
        exp_alerts:
          - exp_labels: { severity: ticket, job: apus, instance: "a:7420" }
            exp_annotations: { summary: "the continuous backup of a:7420 keeps failing" }
      - eval_time: 40m
        alertname: ApusBackupIncomplete
        exp_alerts:
          - exp_labels: { severity: page, job: apus }
            exp_annotations: { summary: "some nodes run without --backup-to" }
  - interval: 5m
    input_series:
      - { series: 'apus_actors_needing_attention{job="apus", kind="support", reason="approval"}', values: 1x300 }
    alert_rule_test:
      - { eval_time: 23h, alertname: ApusApprovalsOpen, exp_alerts: [] }
      - eval_time: 25h
        alertname: ApusApprovalsOpen
        exp_alerts:
          - exp_labels: { job: apus, kind: support, severity: ticket }
            exp_annotations: { summary: "agents of kind support have had open approvals for a day" }
  - interval: 1m
    input_series:
      - { series: 'apus_task_steps_waiting{job="apus", task="transcode"}', values: 3x30 }
      - { series: 'apus_task_slots{job="apus", task="transcode"}', values: 2x9 0x20 }
      - { series: 'apus_task_steps_waiting{job="apus", task="idle"}', values: 0x30 }
      - { series: 'apus_task_slots{job="apus", task="idle"}', values: 0x30 }
    alert_rule_test:
      - { eval_time: 19m, alertname: ApusTaskWithoutWorkers, exp_alerts: [] }
      - eval_time: 21m
        alertname: ApusTaskWithoutWorkers
        exp_alerts:
          - exp_labels: { job: apus, task: transcode, severity: ticket }
            exp_annotations: { summary: "steps of task transcode are waiting, and no worker is connected" }
  - name: a problem alerts until it is resolved, also after its actor moves to another node
    interval: 1m
    input_series:
      - { series: 'apus_problems{job="apus", instance="a", kind="job", reason="failedSchedule"}', values: 1x2 stale }
      - { series: 'apus_problems{job="apus", instance="b", kind="job", reason="failedSchedule"}', values: _x3 1x10 stale }
      - { series: 'apus_actors_needing_attention{job="apus", kind="mailer", reason="fullQueue"}', values: 1x20 }
      - { series: 'apus_problems{job="apus", kind="mailer", reason="retrying"}', values: 1x370 }
      - { series: 'apus_problems{job="apus", kind="order", reason="parked"}', values: 1x370 }
    alert_rule_test:
      - { eval_time: 4m, alertname: ApusScheduleFailed }
      - eval_time: 6m
        alertname: ApusScheduleFailed
        exp_alerts:
          - exp_labels: { job: apus, kind: job, severity: ticket }
            exp_annotations: { summary: "a schedule of kind job has failed; run apus runs stuck" }
      - { eval_time: 16m, alertname: ApusScheduleFailed }
      - eval_time: 16m
        alertname: ApusQueueBacklog
        exp_alerts:
          - exp_labels: { job: apus, kind: mailer, severity: ticket }
            exp_annotations: { summary: "a queue of kind mailer has been full for 15 minutes" }
      - { eval_time: 5h, alertname: ApusProblemUnresolved }
      - eval_time: 365m
        alertname: ApusProblemUnresolved
        exp_alerts:
          - exp_labels: { job: apus, kind: mailer, reason: retrying, severity: ticket }
            exp_annotations: { summary: "kind mailer has had the problem retrying for 6 hours; run apus runs stuck" }
  - name: the query that scales workers in docs/operating/kubernetes.md is zero only with complete metrics
    interval: 1m
    input_series:
      # By minute: busy, idle, a failed scrape, an undiscovered node, and no targets.
      - { series: 'apus_task_steps_waiting{job="apus", task="transcode"}', values: 1 stale }
      - { series: 'apus_task_steps_running{job="apus", task="transcode"}', values: 2 stale }
      - { series: 'up{job="apus", instance="a"}', values: 1 1 0 stale }
      - { series: 'up{job="apus", instance="b"}', values: 1 1 1 1 stale }
      - { series: 'apus_partitions_owned{job="apus", instance="a"}', values: 128 128 stale }
      - { series: 'apus_partitions_owned{job="apus", instance="b"}', values: 128 128 128 128 stale }
    promql_expr_test:
      - expr: &backlog >-
          max(apus_task_steps_waiting{task="transcode"} + apus_task_steps_running{task="transcode"})
          or (vector(0) and min(up{job="apus"}) == 1 unless sum(apus_partitions_owned{job="apus"}) < 256)
        eval_time: 0m
        exp_samples: [{ labels: "{}", value: 3 }]
      - { expr: *backlog, eval_time: 1m, exp_samples: [{ labels: "{}", value: 0 }] }
      - { expr: *backlog, eval_time: 2m, exp_samples: [] }
      - { expr: *backlog, eval_time: 3m, exp_samples: [] }
      - { expr: *backlog, eval_time: 4m, exp_samples: [] }
