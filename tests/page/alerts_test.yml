# Tests for `promtool test rules`. Each alert is silent while its cause is young, and then fires only for what is affected.
rule_files: [../../examples/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a primary whose server is down does not lead, and a standby leader does
    interval: 1m
    input_series:
      - {series: 'patroni_primary{job="spilo", scope="a", name="n1"}', values: 1x3}
      - {series: 'patroni_standby_leader{job="spilo", scope="a", name="n1"}', values: 0x3}
      - {series: 'patroni_postgres_running{job="spilo", scope="a", name="n1"}', values: 0 0 1 1}
      - {series: 'patroni_primary{job="spilo", scope="b", name="n1"}', values: 0x3}
      - {series: 'patroni_standby_leader{job="spilo", scope="b", name="n1"}', values: 1x3}
      - {series: 'patroni_postgres_running{job="spilo", scope="b", name="n1"}', values: 1x3}
    alert_rule_test:
      - {alertname: SpiloNoLeader, eval_time: 0m}
      - {alertname: SpiloNoLeader, eval_time: 2m}
      - alertname: SpiloNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo, scope: a}
            exp_annotations:
              summary: "No node leads a. `spiloctl why` tells the reason."
              runbook_url: libspilo/manual/troubleshooting.md#when-no-node-leads
  - name: primaries of two clusters are no problem
    interval: 1m
    input_series:
      - {series: 'patroni_primary{job="spilo", scope="a", name="n1"}', values: 1x3}
      - {series: 'patroni_postgres_running{job="spilo", scope="a", name="n1"}', values: 1x3}
      - {series: 'patroni_primary{job="spilo", scope="a", name="n2"}', values: 1x3}
      - {series: 'patroni_postgres_running{job="spilo", scope="a", name="n2"}', values: 1x3}
      - {series: 'patroni_primary{job="spilo", scope="b", name="n1"}', values: 1x3}
      - {series: 'patroni_postgres_running{job="spilo", scope="b", name="n1"}', values: 1x3}
    alert_rule_test:
      - {alertname: SpiloTwoPrimaries, eval_time: 0m}
      - alertname: SpiloTwoPrimaries
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo, scope: a}
            exp_annotations:
              summary: "2 nodes of a run as a primary."
              runbook_url: libspilo/manual/troubleshooting.md#split-brain
  - name: all agents of one job are down
    interval: 1m
    input_series:
      - {series: 'up{job="spilo", instance="n1"}', values: 0x3}
      - {series: 'up{job="spilo", instance="n2"}', values: 0x3}
      - {series: 'up{job="spilo-b", instance="m1"}', values: 0x3}
      - {series: 'up{job="spilo-b", instance="m2"}', values: 1x3}
    alert_rule_test:
      - {alertname: SpiloNoAgent, eval_time: 0m}
      - alertname: SpiloNoAgent
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo}
            exp_annotations:
              summary: "Prometheus reaches no agent, so it can't tell whether a node leads."
              runbook_url: libspilo/manual/troubleshooting.md#when-no-node-leads
  - name: Prometheus has no target
    interval: 1m
    input_series:
      - {series: 'up{job="other", instance="n1"}', values: 1x3}
    alert_rule_test:
      - {alertname: SpiloNoAgent, eval_time: 0m}
      - alertname: SpiloNoAgent
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus reaches no agent, so it can't tell whether a node leads."
              runbook_url: libspilo/manual/troubleshooting.md#when-no-node-leads
  - name: commits wait for a standby or a disk
    interval: 1m
    input_series:
      - {series: 'spilo_sync_problem{job="spilo", scope="a", name="n1"}', values: 1x3}
      - {series: 'spilo_disk_problem{job="spilo", scope="a", name="n1"}', values: 0x3}
      - {series: 'spilo_sync_problem{job="spilo", scope="a", name="n2"}', values: 0x3}
      - {series: 'spilo_disk_problem{job="spilo", scope="a", name="n2"}', values: 1x3}
      - {series: 'spilo_sync_problem{job="spilo", scope="a", name="n3"}', values: 0x3}
      - {series: 'spilo_disk_problem{job="spilo", scope="a", name="n3"}', values: 0x3}
    alert_rule_test:
      - {alertname: SpiloCommitsWait, eval_time: 0m}
      - alertname: SpiloCommitsWait
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "Commits on n1 of a may wait for a standby or for the disk."
              runbook_url: libspilo/manual/troubleshooting.md#commits-wait
          - exp_labels: {severity: critical, job: spilo, scope: a, name: n2}
            exp_annotations:
              summary: "Commits on n2 of a may wait for a standby or for the disk."
              runbook_url: libspilo/manual/troubleshooting.md#commits-wait
  - name: one node has lost the store
    interval: 1m
    input_series:
      - {series: 'spilo_store_problem{job="spilo", scope="a", name="n1"}', values: 1x3}
      - {series: 'spilo_store_problem{job="spilo", scope="a", name="n2"}', values: 0x3}
      - {series: 'spilo_store_problem{job="spilo", scope="b", name="n1"}', values: 0x3}
    alert_rule_test:
      - {alertname: SpiloStoreAway, eval_time: 0m}
      - alertname: SpiloStoreAway
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo, scope: a}
            exp_annotations:
              summary: "The store does not answer 1 of the nodes of a."
              runbook_url: libspilo/manual/troubleshooting.md#the-store-is-unavailable
  - name: a disk is full
    interval: 1m
    input_series:
      - {series: 'spilo_disk_low{job="spilo", scope="a", name="n1"}', values: 1x3}
      - {series: 'spilo_disk_low{job="spilo", scope="a", name="n2"}', values: 0x3}
    alert_rule_test:
      - {alertname: SpiloDiskFull, eval_time: 0m}
      - alertname: SpiloDiskFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "A disk of n1 of a has less than 64 MB left."
              runbook_url: libspilo/manual/monitoring.md#a-disk-fills-up
  - name: one candidate is enough, and a pause has its own alert
    interval: 1m
    input_series:
      - {series: 'spilo_failover_candidate{job="spilo", scope="a", name="n1"}', values: 0x9}
      - {series: 'spilo_failover_candidate{job="spilo", scope="b", name="n1"}', values: 0x9}
      - {series: 'spilo_failover_candidate{job="spilo", scope="b", name="n2"}', values: 1x9}
      - {series: 'spilo_failover_candidate{job="spilo", scope="c", name="n1"}', values: 0x9}
      - {series: 'patroni_is_paused{job="spilo", scope="c", name="n1"}', values: 1x9}
    alert_rule_test:
      - {alertname: SpiloNoFailoverCandidate, eval_time: 4m}
      - alertname: SpiloNoFailoverCandidate
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a}
            exp_annotations:
              summary: "No replica of a could take over if the leader failed."
              runbook_url: libspilo/manual/monitoring.md#no-candidate
  - name: a pause was forgotten
    interval: 1m
    input_series:
      - {series: 'patroni_is_paused{job="spilo", scope="a", name="n1"}', values: 1x70}
      - {series: 'patroni_is_paused{job="spilo", scope="b", name="n1"}', values: 0x70}
    alert_rule_test:
      - {alertname: SpiloPaused, eval_time: 59m}
      - alertname: SpiloPaused
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a}
            exp_annotations:
              summary: "a is paused, so it has no automatic failover."
              runbook_url: libspilo/manual/operating.md#maintenance-mode
  - name: one agent is down; a job without agents has its own alert
    interval: 1m
    input_series:
      - {series: 'up{job="spilo", instance="n1"}', values: 0x9}
      - {series: 'up{job="spilo", instance="n2"}', values: 1x9}
      - {series: 'up{job="spilo-b", instance="m1"}', values: 0x9}
    alert_rule_test:
      - {alertname: SpiloAgentDown, eval_time: 4m}
      - alertname: SpiloAgentDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, instance: n1}
            exp_annotations:
              summary: "The agent at n1 does not answer."
              runbook_url: libspilo/manual/operating.md#add-replace-or-remove-a-node
  - name: a server is down
    interval: 1m
    input_series:
      - {series: 'patroni_postgres_running{job="spilo", scope="a", name="n1"}', values: 0x20}
      - {series: 'patroni_postgres_running{job="spilo", scope="a", name="n2"}', values: 1x20}
    alert_rule_test:
      - {alertname: SpiloServerDown, eval_time: 14m}
      - alertname: SpiloServerDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "PostgreSQL on n1 of a is down, or its data are being copied."
              runbook_url: libspilo/manual/operating.md#add-replace-or-remove-a-node
  - name: a decision or a refused setting needs an operator
    interval: 1m
    input_series:
      - {series: 'spilo_needs_operator{job="spilo", scope="a", name="n1"}', values: 1x9}
      - {series: 'spilo_configuration_refused{job="spilo", scope="a", name="n1"}', values: 0x9}
      - {series: 'spilo_needs_operator{job="spilo", scope="a", name="n2"}', values: 0x9}
      - {series: 'spilo_configuration_refused{job="spilo", scope="a", name="n2"}', values: 1x9}
      - {series: 'spilo_needs_operator{job="spilo", scope="a", name="n3"}', values: 0x9}
      - {series: 'spilo_configuration_refused{job="spilo", scope="a", name="n3"}', values: 0x9}
    alert_rule_test:
      - {alertname: SpiloNeedsOperator, eval_time: 4m}
      - alertname: SpiloNeedsOperator
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a waits for an operator."
              runbook_url: libspilo/manual/monitoring.md#a-node-waits-for-you
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n2}
            exp_annotations:
              summary: "n2 of a waits for an operator."
              runbook_url: libspilo/manual/monitoring.md#a-node-waits-for-you
  - name: a replica lags
    interval: 1m
    input_series:
      - {series: 'spilo_replay_lag_bytes{job="spilo", scope="a", name="n1"}', values: 134217728x20}
      - {series: 'spilo_replay_lag_bytes{job="spilo", scope="a", name="n2"}', values: 16777216x20}
    alert_rule_test:
      - {alertname: SpiloReplicaLags, eval_time: 9m}
      - alertname: SpiloReplicaLags
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a lags by 128MiB."
              runbook_url: libspilo/manual/monitoring.md#a-replica-lags
  - name: a guard does not start
    interval: 1m
    input_series:
      - {series: 'spilo_guard_problem{job="spilo", scope="a", name="n1"}', values: 1x5}
      - {series: 'spilo_guard_problem{job="spilo", scope="a", name="n2"}', values: 0x5}
    alert_rule_test:
      - {alertname: SpiloGuardMissing, eval_time: 1m}
      - alertname: SpiloGuardMissing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a can't lead, because its guard or its watchdog does not work."
              runbook_url: libspilo/manual/monitoring.md#the-guard-is-missing
  - name: one disk is full in 5 hours, and another one in 50
    interval: 1m
    input_series:
      - {series: 'spilo_disk_free_bytes{job="spilo", scope="a", name="n1", volume="data"}', values: 3000-10x60}
      - {series: 'spilo_disk_free_bytes{job="spilo", scope="a", name="n1", volume="wal"}', values: 3000-1x60}
    alert_rule_test:
      - {alertname: SpiloDiskFillsUp, eval_time: 30m}
      - alertname: SpiloDiskFillsUp
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1, volume: data}
            exp_annotations:
              summary: "At the rate of the last hour, the volume data of n1 of a is full within 6 hours."
              runbook_url: libspilo/manual/monitoring.md#a-disk-fills-up
  - name: the newest backup of a cluster counts
    interval: 1m
    input_series:
      - {series: 'spilo_backup_age_seconds{job="spilo", scope="a", name="n1"}', values: 259200x20}
      - {series: 'spilo_backup_age_seconds{job="spilo", scope="b", name="n1"}', values: 259200x20}
      - {series: 'spilo_backup_age_seconds{job="spilo", scope="b", name="n2"}', values: 86400x20}
    alert_rule_test:
      - {alertname: SpiloBackupOld, eval_time: 14m}
      - alertname: SpiloBackupOld
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a}
            exp_annotations:
              summary: "The last backup of a is 3d 0h 0m 0s old."
              runbook_url: libspilo/manual/monitoring.md#backups-are-late-or-fail
  - name: backups fail
    interval: 1m
    input_series:
      - {series: 'spilo_backup_problem{job="spilo", scope="a", name="n1"}', values: 1x20}
      - {series: 'spilo_backup_problem{job="spilo", scope="b", name="n1"}', values: 0x20}
    alert_rule_test:
      - {alertname: SpiloBackupFails, eval_time: 14m}
      - alertname: SpiloBackupFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a}
            exp_annotations:
              summary: "Backups or the WAL archive of a are late or fail. `spiloctl list` tells the reason."
              runbook_url: libspilo/manual/monitoring.md#backups-are-late-or-fail
  - name: backups are not verified
    interval: 1m
    input_series:
      - {series: 'spilo_backup_verified_age_seconds{job="spilo", scope="a", name="n1"}', values: 864000x20}
      - {series: 'spilo_backup_verified_age_seconds{job="spilo", scope="b", name="n1"}', values: 691200x20}
      - {series: 'spilo_backup_verification_problem{job="spilo", scope="a", name="n1"}', values: 1x5 0x15}
      - {series: 'spilo_backup_verification_problem{job="spilo", scope="b", name="n1"}', values: 1x20}
    alert_rule_test:
      - {alertname: SpiloBackupUnverified, eval_time: 14m}
      - alertname: SpiloBackupUnverified
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a}
            exp_annotations:
              summary: "No backup of a was restored as a test for 10d 0h 0m 0s."
              runbook_url: libspilo/manual/monitoring.md#a-backup-is-not-verified
      - {alertname: SpiloBackupVerificationFails, eval_time: 14m}
      - alertname: SpiloBackupVerificationFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: b}
            exp_annotations:
              summary: "The test restore of the newest backup of b has failed. `spiloctl list` tells the reason."
              runbook_url: libspilo/manual/monitoring.md#a-backup-is-not-verified
  - name: WAL archiving fails
    interval: 1m
    input_series:
      - {series: 'spilo_archive_problem{job="spilo", scope="a", name="n1"}', values: 1x10}
      - {series: 'spilo_archive_problem{job="spilo", scope="a", name="n2"}', values: 0x10}
    alert_rule_test:
      - {alertname: SpiloArchiveFails, eval_time: 4m}
      - alertname: SpiloArchiveFails
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a does not archive its WAL."
              runbook_url: libspilo/manual/monitoring.md#wal-archiving-fails
  - name: a certificate expires
    interval: 1m
    input_series:
      - {series: 'spilo_certificate_problem{job="spilo", scope="a", name="n1"}', values: 1x20}
      - {series: 'spilo_certificate_problem{job="spilo", scope="a", name="n2"}', values: 0x20}
    alert_rule_test:
      - {alertname: SpiloCertificateExpires, eval_time: 14m}
      - alertname: SpiloCertificateExpires
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "A certificate of n1 of a expires soon, or has expired. `spiloctl list` tells the date."
              runbook_url: libspilo/manual/security.md#rotate-passwords-and-certificates
  - name: a logical slot is lost
    interval: 1m
    input_series:
      - {series: 'spilo_logical_slots_lost{job="spilo", scope="a", name="n1"}', values: 1x9}
      - {series: 'spilo_logical_slots_lost{job="spilo", scope="a", name="n2"}', values: 0x9}
    alert_rule_test:
      - {alertname: SpiloLogicalSlotLost, eval_time: 4m}
      - alertname: SpiloLogicalSlotLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "PostgreSQL on n1 of a has invalidated a logical slot, so its reader has lost changes."
              runbook_url: libspilo/manual/replication.md#logical-slots
  - name: a replica replays little WAL late
    interval: 1m
    input_series:
      - {series: 'spilo_replay_lag_seconds{job="spilo", scope="a", name="n1"}', values: 90x20}
      - {series: 'spilo_replay_lag_seconds{job="spilo", scope="a", name="n2"}', values: 20x20}
    alert_rule_test:
      - {alertname: SpiloReplayLate, eval_time: 4m}
      - alertname: SpiloReplayLate
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a replays WAL more than a minute late."
              runbook_url: libspilo/manual/monitoring.md#a-replica-lags
  - name: wraparound is near
    interval: 1m
    input_series:
      - {series: 'spilo_wraparound_age{job="spilo", scope="a", name="n1"}', values: 1100000000x20}
      - {series: 'spilo_wraparound_age{job="spilo", scope="a", name="n2"}', values: 400000000x20}
    alert_rule_test:
      - {alertname: SpiloWraparoundNear, eval_time: 14m}
      - alertname: SpiloWraparoundNear
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a has used half of its transaction ids or multixact ids. At the end, PostgreSQL refuses writes."
              runbook_url: libspilo/manual/monitoring.md#wraparound-is-near
  - name: connections run out
    interval: 1m
    input_series:
      - {series: 'spilo_connections{job="spilo", scope="a", name="n1"}', values: 95x20}
      - {series: 'spilo_connections{job="spilo", scope="a", name="n2"}', values: 95x20}
      - {series: 'spilo_connection_limit{job="spilo", scope="a", name="n1"}', values: 97x20}
      - {series: 'spilo_connection_limit{job="spilo", scope="a", name="n2"}', values: 197x20}
    alert_rule_test:
      - {alertname: SpiloConnectionsRunOut, eval_time: 4m}
      - alertname: SpiloConnectionsRunOut
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "n1 of a uses more than 90% of its connections."
              runbook_url: libspilo/manual/monitoring.md#connections-run-out
  - name: a slot keeps much WAL
    interval: 1m
    input_series:
      - {series: 'spilo_slot_retained_bytes{job="spilo", scope="a", name="n1"}', values: 600x20}
      - {series: 'spilo_slot_retained_bytes{job="spilo", scope="a", name="n2"}', values: 600x20}
      - {series: 'spilo_wal_disk_free_bytes{job="spilo", scope="a", name="n1"}', values: 1000x20}
      - {series: 'spilo_wal_disk_free_bytes{job="spilo", scope="a", name="n2"}', values: 9000x20}
    alert_rule_test:
      - {alertname: SpiloSlotKeepsWal, eval_time: 14m}
      - alertname: SpiloSlotKeepsWal
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: spilo, scope: a, name: n1}
            exp_annotations:
              summary: "A replication slot on n1 of a keeps WAL of more than half the free space."
              runbook_url: libspilo/manual/monitoring.md#a-disk-fills-up
  - name: a router is down
    interval: 1m
    input_series:
      - {series: 'up{job="router-spilo", instance="r1"}', values: 0x20}
      - {series: 'up{job="router-spilo", instance="r2"}', values: 1x20}
    alert_rule_test:
      - {alertname: SpiloRouterDown, eval_time: 1m}
      - alertname: SpiloRouterDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: router-spilo, instance: r1}
            exp_annotations:
              summary: "The router at r1 does not answer."
              runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
  - name: a router serves no writes
    interval: 1m
    input_series:
      - {series: 'spilo_router_phase{job="router-spilo", instance="r1", phase="serving"}', values: 0x20}
      - {series: 'spilo_router_phase{job="router-spilo", instance="r2", phase="serving"}', values: 1x20}
      - {series: 'spilo_router_phase{job="router-spilo", instance="r1", phase="waiting"}', values: 1x20}
      - {series: 'spilo_router_phase{job="router-spilo", instance="r2", phase="waiting"}', values: 0x20}
    alert_rule_test:
      - {alertname: SpiloRouterHasNoPrimary, eval_time: 0m}
      - alertname: SpiloRouterHasNoPrimary
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: router-spilo, instance: r1, phase: serving}
            exp_annotations:
              summary: "The router at r1 reaches no primary, so its clients wait or fail."
              runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
  - name: a router misses a server
    interval: 1m
    input_series:
      - {series: 'spilo_router_server_up{job="router-spilo", instance="r1", server="s"}', values: 0x20}
      - {series: 'spilo_router_server_up{job="router-spilo", instance="r2", server="s"}', values: 1x20}
    alert_rule_test:
      - {alertname: SpiloRouterMissesServer, eval_time: 4m}
      - alertname: SpiloRouterMissesServer
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: router-spilo, instance: r1, server: s}
            exp_annotations:
              summary: "The router at r1 can't log in to s, so it could not follow a failover there."
              runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
  - name: a router misses the store
    interval: 1m
    input_series:
      - {series: 'spilo_router_store_up{job="router-spilo", instance="r1"}', values: 0x20}
      - {series: 'spilo_router_store_up{job="router-spilo", instance="r2"}', values: 1x20}
    alert_rule_test:
      - {alertname: SpiloRouterMissesStore, eval_time: 4m}
      - alertname: SpiloRouterMissesStore
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: router-spilo, instance: r1}
            exp_annotations:
              summary: "The router at r1 can't read the cluster, so it could not follow a failover."
              runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
  - name: clients of a router wait
    interval: 1m
    input_series:
      - {series: 'spilo_router_clients_waiting{job="router-spilo", instance="r1", port="write"}', values: 3x20}
      - {series: 'spilo_router_clients_waiting{job="router-spilo", instance="r2", port="write"}', values: 0x20}
    alert_rule_test:
      - {alertname: SpiloRouterClientsWait, eval_time: 4m}
      - alertname: SpiloRouterClientsWait
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: router-spilo, instance: r1, port: write}
            exp_annotations:
              summary: "Clients of the router at r1 keep waiting on the port write."
              runbook_url: libspilo/manual/monitoring.md#connections-run-out
