# Prometheus alert rules. They assume one scrape job for each grid, with "keystead" in its name.
# `keystead doctor` names the cause of most of them. Their unit tests are in alerts.test.yml.
groups:
  - name: keystead-availability
    rules:
      - alert: KeysteadPeerDown
        expr: up{job=~".*keystead.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: The peer is down, or Prometheus's token or CA is wrong. Run `keystead members`.
      - alert: KeysteadGridUnavailable
        expr: max by (job) (keystead_ready or 0 * up{job=~".*keystead.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No peer of {{ $labels.job }} is ready"
          description: Start the missing peers. If a majority is lost permanently, see `keystead recover`.
      - alert: KeysteadPeerNotReady
        expr: keystead_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: The peer's /readyz gives the reason.
      - alert: KeysteadNoLeader
        expr: max by (job) (keystead_groups_leaderless) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have no leader"
          description: Requests to their partitions fail. Run `keystead doctor`.
      - alert: KeysteadUnderReplicated
        expr: max by (job) (keystead_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} lack replicas"
          description: Another failure may stop them. Start the missing peer or add a new one.
      - alert: KeysteadFrequentElections
        expr: >-
          sum by (job) (increase(keystead_elections_by_timeout_total[15m]))
          > 3 * sum by (job) (keystead_partition_leaders)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Leaders of {{ $labels.job }} keep timing out"
          description: Look for an overloaded peer, a slow disk or packet loss.
      - alert: KeysteadReplicasLagging
        expr: keystead_replicas_lagging > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas lag behind their leaders on {{ $labels.instance }}"
          description: Run `keystead doctor` to find the slow peer.
      - alert: KeysteadMoveStuck
        expr: keystead_move_still_seconds > 300 and keystead_moves_paused == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A partition move led by {{ $labels.instance }} makes no progress"
          description: Run `keystead rebalance status`.

  - name: keystead-resources
    rules:
      - alert: KeysteadLogNotWritable
        expr: keystead_log_ok == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its log"
          description: Its disk is probably full. The peer resumes when there is space.
      - alert: KeysteadDiskSpaceLow
        expr: keystead_disk_free_bytes / (keystead_disk_total_bytes > 0) < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          description: Enlarge the disk or add peers.
      - alert: KeysteadDiskSlow
        expr: keystead_log_sync_p99_us / 1e6 > 0.3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Log syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }} at p99"
          description: Every write waits for a majority of disks. Use a faster disk, or one that is not shared.
      - alert: KeysteadMemoryFull
        expr: increase(keystead_memory_refused_writes_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects writes at its memory limit"
          description: Raise --memory-limit, add peers or delete data.
      - alert: KeysteadClockOffset
        expr: keystead_clock_offset_ms > 500
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value }} ms"
          description: Check NTP. From 10 s the peer leads no partitions.

  - name: keystead-security
    rules:
      - alert: KeysteadCertificateExpiring
        expr: (keystead_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Replace its files. The peer reloads them without a restart.

  - name: keystead-workload
    rules:
      - alert: KeysteadUserCodeStuck
        expr: keystead_task_threads_stuck > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} threads of {{ $labels.instance }} are stuck in user code"
          description: Fix the task and restart the peer, which frees the threads.
      - alert: KeysteadDeadLetters
        expr: sum by (job, pipeline) (increase(keystead_pipeline_dead_letters_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The pipeline {{ $labels.pipeline }} sets events aside"
          description: Run `keystead pipeline show {{ $labels.pipeline }}`.
