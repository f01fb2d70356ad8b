# Alerts for clusters of libspilo. libspilo/manual/monitoring.md tells how to use them.
# The name of the job that scrapes a cluster must begin with `spilo`, and that of its routers with `router-spilo`.
# Each runbook_url is a path in libspilo's source tree.
groups:
  - name: spilo
    rules:
      # ---- clients can't write, or commits are at risk ----
      - alert: SpiloNoLeader
        expr: >-
          max by (job, scope) ((patroni_primary{job=~"spilo.*"} + patroni_standby_leader{job=~"spilo.*"})
          * patroni_postgres_running{job=~"spilo.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node leads {{ $labels.scope }}. `spiloctl why` tells the reason."
          runbook_url: libspilo/manual/troubleshooting.md#when-no-node-leads
      - alert: SpiloTwoPrimaries
        expr: sum by (job, scope) (patroni_primary{job=~"spilo.*"} * patroni_postgres_running{job=~"spilo.*"}) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.scope }} run as a primary."
          runbook_url: libspilo/manual/troubleshooting.md#split-brain
      - alert: SpiloNoAgent
        expr: max by (job) (up{job=~"spilo.*"}) == 0 or absent(up{job=~"spilo.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus reaches no agent, so it can't tell whether a node leads."
          runbook_url: libspilo/manual/troubleshooting.md#when-no-node-leads
      - alert: SpiloCommitsWait
        expr: spilo_sync_problem{job=~"spilo.*"} + spilo_disk_problem{job=~"spilo.*"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Commits on {{ $labels.name }} of {{ $labels.scope }} may wait for a standby or for the disk."
          runbook_url: libspilo/manual/troubleshooting.md#commits-wait
      - alert: SpiloStoreAway
        expr: sum by (job, scope) (spilo_store_problem{job=~"spilo.*"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The store does not answer {{ $value }} of the nodes of {{ $labels.scope }}."
          runbook_url: libspilo/manual/troubleshooting.md#the-store-is-unavailable
      - alert: SpiloDiskFull
        expr: spilo_disk_low{job=~"spilo.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.name }} of {{ $labels.scope }} has less than 64 MB left."
          runbook_url: libspilo/manual/monitoring.md#a-disk-fills-up

      # ---- the cluster would not survive the next fault ----
      - alert: SpiloNoFailoverCandidate
        expr: >-
          max by (job, scope) (spilo_failover_candidate{job=~"spilo.*"}) == 0
          unless max by (job, scope) (patroni_is_paused{job=~"spilo.*"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No replica of {{ $labels.scope }} could take over if the leader failed."
          runbook_url: libspilo/manual/monitoring.md#no-candidate
      - alert: SpiloPaused
        expr: max by (job, scope) (patroni_is_paused{job=~"spilo.*"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }} is paused, so it has no automatic failover."
          runbook_url: libspilo/manual/operating.md#maintenance-mode
      - alert: SpiloAgentDown
        expr: up{job=~"spilo.*"} == 0 and on (job) max by (job) (up{job=~"spilo.*"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent at {{ $labels.instance }} does not answer."
          runbook_url: libspilo/manual/operating.md#add-replace-or-remove-a-node
      - alert: SpiloServerDown
        expr: patroni_postgres_running{job=~"spilo.*"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "PostgreSQL on {{ $labels.name }} of {{ $labels.scope }} is down, or its data are being copied."
          runbook_url: libspilo/manual/operating.md#add-replace-or-remove-a-node
      - alert: SpiloNeedsOperator
        expr: spilo_needs_operator{job=~"spilo.*"} + spilo_configuration_refused{job=~"spilo.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} waits for an operator."
          runbook_url: libspilo/manual/monitoring.md#a-node-waits-for-you
      - alert: SpiloReplicaLags
        expr: spilo_replay_lag_bytes{job=~"spilo.*"} > 64 * 1024 * 1024
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} lags by {{ $value | humanize1024 }}B."
          runbook_url: libspilo/manual/monitoring.md#a-replica-lags
      - alert: SpiloGuardMissing
        expr: spilo_guard_problem{job=~"spilo.*"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} can't lead, because its guard or its watchdog does not work."
          runbook_url: libspilo/manual/monitoring.md#the-guard-is-missing
      - alert: SpiloDiskFillsUp
        expr: predict_linear(spilo_disk_free_bytes{job=~"spilo.*"}[1h], 6 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At the rate of the last hour, the volume {{ $labels.volume }} of {{ $labels.name }} of {{ $labels.scope }} is full within 6 hours."
          runbook_url: libspilo/manual/monitoring.md#a-disk-fills-up
      # Raise the age if you make backups less often than daily.
      - alert: SpiloBackupOld
        expr: min by (job, scope) (spilo_backup_age_seconds{job=~"spilo.*"}) > 50 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.scope }} is {{ $value | humanizeDuration }} old."
          runbook_url: libspilo/manual/monitoring.md#backups-are-late-or-fail
      - alert: SpiloBackupFails
        expr: max by (job, scope) (spilo_backup_problem{job=~"spilo.*"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backups or the WAL archive of {{ $labels.scope }} are late or fail. `spiloctl list` tells the reason."
          runbook_url: libspilo/manual/monitoring.md#backups-are-late-or-fail
      # Raise the age if you verify backups less often than weekly.
      - alert: SpiloBackupUnverified
        expr: min by (job, scope) (spilo_backup_verified_age_seconds{job=~"spilo.*"}) > 9 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ $labels.scope }} was restored as a test for {{ $value | humanizeDuration }}."
          runbook_url: libspilo/manual/monitoring.md#a-backup-is-not-verified
      - alert: SpiloBackupVerificationFails
        expr: max by (job, scope) (spilo_backup_verification_problem{job=~"spilo.*"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The test restore of the newest backup of {{ $labels.scope }} has failed. `spiloctl list` tells the reason."
          runbook_url: libspilo/manual/monitoring.md#a-backup-is-not-verified
      - alert: SpiloArchiveFails
        expr: spilo_archive_problem{job=~"spilo.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} does not archive its WAL."
          runbook_url: libspilo/manual/monitoring.md#wal-archiving-fails
      - alert: SpiloCertificateExpires
        expr: spilo_certificate_problem{job=~"spilo.*"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.name }} of {{ $labels.scope }} expires soon, or has expired. `spiloctl list` tells the date."
          runbook_url: libspilo/manual/security.md#rotate-passwords-and-certificates
      - alert: SpiloLogicalSlotLost
        expr: spilo_logical_slots_lost{job=~"spilo.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "PostgreSQL on {{ $labels.name }} of {{ $labels.scope }} has invalidated a logical slot, so its reader has lost changes."
          runbook_url: libspilo/manual/replication.md#logical-slots
      - alert: SpiloReplayLate
        expr: spilo_replay_lag_seconds{job=~"spilo.*"} > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} replays WAL more than a minute late."
          runbook_url: libspilo/manual/monitoring.md#a-replica-lags
      - alert: SpiloWraparoundNear
        expr: spilo_wraparound_age{job=~"spilo.*"} > 1e9
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} has used half of its transaction ids or multixact ids. At the end, PostgreSQL refuses writes."
          runbook_url: libspilo/manual/monitoring.md#wraparound-is-near
      - alert: SpiloConnectionsRunOut
        expr: spilo_connections{job=~"spilo.*"} / spilo_connection_limit{job=~"spilo.*"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} uses more than 90% of its connections."
          runbook_url: libspilo/manual/monitoring.md#connections-run-out
      - alert: SpiloSlotKeepsWal
        expr: spilo_slot_retained_bytes{job=~"spilo.*"} > spilo_wal_disk_free_bytes{job=~"spilo.*"} / 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A replication slot on {{ $labels.name }} of {{ $labels.scope }} keeps WAL of more than half the free space."
          runbook_url: libspilo/manual/monitoring.md#a-disk-fills-up
  - name: spilo-routers
    rules:
      - alert: SpiloRouterDown
        expr: up{job=~"router-spilo.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The router at {{ $labels.instance }} does not answer."
          runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
      - alert: SpiloRouterHasNoPrimary
        expr: spilo_router_phase{job=~"router-spilo.*", phase="serving"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The router at {{ $labels.instance }} reaches no primary, so its clients wait or fail."
          runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
      - alert: SpiloRouterMissesServer
        expr: spilo_router_server_up{job=~"router-spilo.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The router at {{ $labels.instance }} can't log in to {{ $labels.server }}, so it could not follow a failover there."
          runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
      - alert: SpiloRouterMissesStore
        expr: spilo_router_store_up{job=~"router-spilo.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The router at {{ $labels.instance }} can't read the cluster, so it could not follow a failover."
          runbook_url: libspilo/manual/monitoring.md#a-router-has-a-problem
      - alert: SpiloRouterClientsWait
        expr: spilo_router_clients_waiting{job=~"router-spilo.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of the router at {{ $labels.instance }} keep waiting on the port {{ $labels.port }}."
          runbook_url: libspilo/manual/monitoring.md#connections-run-out
