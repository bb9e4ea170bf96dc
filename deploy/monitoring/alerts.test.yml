# Unit tests of the rules with more than a threshold: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
tests:
  - name: a restart is silent, a lost peer warns, and a lost grid is critical
    interval: 1m
    input_series:
      - {series: 'up{job="keystead",instance="a"}', values: 1 0 1 1 0 0 0 0 0 0}
      - {series: 'up{job="keystead",instance="b"}', values: 1 1 1 1 1 1 1 1 0 0}
      - {series: 'keystead_ready{job="keystead",instance="b"}', values: 1 1 1 1 1 1 1 1 stale}
      - {series: 'up{job="other",instance="c"}', values: 0x9}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KeysteadPeerDown",instance="a"}', value: 1}
    alert_rule_test:
      - alertname: KeysteadGridUnavailable
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: keystead, severity: critical}
            exp_annotations:
              summary: No peer of keystead is ready
              description: Start the missing peers. If a majority is lost permanently, see `keystead recover`.

  - name: a disk of unknown size is not full
    interval: 1m
    input_series:
      - {series: 'keystead_disk_free_bytes{instance="a"}', values: 5x15}
      - {series: 'keystead_disk_total_bytes{instance="a"}', values: 100x15}
      - {series: 'keystead_disk_free_bytes{instance="b"}', values: 0x15}
      - {series: 'keystead_disk_total_bytes{instance="b"}', values: 0x15}
    alert_rule_test:
      - alertname: KeysteadDiskSpaceLow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: a has 5% of its disk left, description: Enlarge the disk or add peers.}

  - name: a paused move is not stuck, and one failover is not frequent
    interval: 1m
    input_series:
      - {series: 'keystead_move_still_seconds{instance="a"}', values: 0+60x20}
      - {series: 'keystead_moves_paused{instance="a"}', values: 1x20}
      - {series: 'keystead_move_still_seconds{instance="b"}', values: 0+60x20}
      - {series: 'keystead_moves_paused{instance="b"}', values: 0x20}
      - {series: 'keystead_elections_by_timeout_total{job="calm"}', values: 0x9 12x10}
      - {series: 'keystead_partition_leaders{job="calm"}', values: 12x20}
      - {series: 'keystead_elections_by_timeout_total{job="flapping"}', values: 0+6x20}
      - {series: 'keystead_partition_leaders{job="flapping"}', values: 12x20}
    promql_expr_test:
      - expr: count by (alertname, instance, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KeysteadMoveStuck",instance="b"}', value: 1}
          - {labels: '{alertname="KeysteadFrequentElections",job="flapping"}', value: 1}

  - name: a peer without TLS has no certificate to expire
    interval: 1m
    input_series:
      - {series: 'keystead_tls_certificate_expiry_timestamp_seconds{instance="plaintext"}', values: 0x15}
      - {series: 'keystead_tls_certificate_expiry_timestamp_seconds{instance="tomorrow"}', values: 86400x15}
      - {series: 'keystead_tls_certificate_expiry_timestamp_seconds{instance="next-month"}', values: 2592000x15}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{instance="tomorrow"}', value: 1}
