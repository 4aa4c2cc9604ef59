# promtool test rules clusters_test.yml
# In each test, cluster a has the fault and cluster b does not.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: writes are refused
    interval: 15s
    input_series:
      - series: 'keychaindb_no_space{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_no_space{cluster="b"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="NoSpace",alertstate="firing"})
        eval_time: 11m
        exp_samples: &only-a [{ labels: '{cluster="a"}', value: 1 }]
  - name: many uncommitted entries
    interval: 15s
    input_series:
      - series: 'keychaindb_lag_entries{cluster="a"}'
        values: "30000x50"
      - series: 'keychaindb_lag_entries{cluster="b"}'
        values: "10000x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="LagHigh",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: a target is down
    interval: 15s
    input_series:
      - series: 'up{cluster="a",job="keychaindb"}'
        values: "0x50"
      - series: 'up{cluster="b",job="keychaindb"}'
        values: "1x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ProcessDown",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the view changes at each scrape
    interval: 15s
    input_series:
      - series: 'keychaindb_view_epoch{cluster="a",role="coordinator"}'
        values: "1+1x50"
      - series: 'keychaindb_view_epoch{cluster="b",role="coordinator"}'
        values: "7x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ViewChangesOften",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: spans are dropped
    interval: 15s
    input_series:
      - series: 'keychaindb_spans_dropped_total{cluster="a"}'
        values: "0+5x50"
      - series: 'keychaindb_spans_dropped_total{cluster="b"}'
        values: "5x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="SpansDropped",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: RocksDB has failed in the background
    interval: 15s
    input_series:
      - series: 'keychaindb_rocksdb_background_errors{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_rocksdb_background_errors{cluster="b"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="StorageStopped",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: much is left to compact
    interval: 15s
    input_series:
      - series: 'keychaindb_rocksdb_pending_compaction_bytes{cluster="a"}'
        values: "2e10x50"
      - series: 'keychaindb_rocksdb_pending_compaction_bytes{cluster="b"}'
        values: "1e9x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="CompactionBehind",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the same memory under two limits
    interval: 15s
    input_series:
      - series: 'process_resident_memory_bytes{cluster="a"}'
        values: "950x50"
      - series: 'process_resident_memory_bytes{cluster="b"}'
        values: "950x50"
      - series: 'keychaindb_memory_limit_bytes{cluster="a"}'
        values: "1000x50"
      - series: 'keychaindb_memory_limit_bytes{cluster="b"}'
        values: "4000x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="MemoryHigh",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the same heap under two limits
    interval: 15s
    input_series:
      - series: 'keychaindb_heap_live_bytes{cluster="a"}'
        values: "900x50"
      - series: 'keychaindb_heap_live_bytes{cluster="b"}'
        values: "900x50"
      - series: 'keychaindb_heap_limit_bytes{cluster="a"}'
        values: "1000x50"
      - series: 'keychaindb_heap_limit_bytes{cluster="b"}'
        values: "4000x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="HeapHigh",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the same connections under two limits
    interval: 15s
    input_series:
      - series: 'keychaindb_connections{cluster="a"}'
        values: "450x50"
      - series: 'keychaindb_connections{cluster="b"}'
        values: "450x50"
      - series: 'keychaindb_connections_limit{cluster="a"}'
        values: "512x50"
      - series: 'keychaindb_connections_limit{cluster="b"}'
        values: "4096x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="DescriptorsHigh",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the same stall under two detection times
    interval: 15s
    input_series:
      - series: 'nodejs_eventloop_lag_max_seconds{cluster="a",job="keychaindb"}'
        values: "1x50"
      - series: 'nodejs_eventloop_lag_max_seconds{cluster="b",job="keychaindb"}'
        values: "1x50"
      - series: 'keychaindb_detection_seconds{cluster="a",job="keychaindb"}'
        values: "0.7x50"
      - series: 'keychaindb_detection_seconds{cluster="b",job="keychaindb"}'
        values: "5x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="EventLoopBlocked",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the same transactions under the default limit and a higher one
    interval: 15s
    input_series:
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="a",role="proxy",verb="txn",le="1"}'
        values: "0x50"
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="b",role="proxy",verb="txn",le="1"}'
        values: "0x50"
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="a",role="proxy",verb="txn",le="+Inf"}'
        values: "0+9x50"
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="b",role="proxy",verb="txn",le="+Inf"}'
        values: "0+9x50"
      - series: 'keychaindb_slow_write_seconds{cluster="b"}'
        values: "2x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="WritesSlow",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: a day is left of a year, and of two days
    interval: 15s
    input_series:
      - series: 'keychaindb_certificate_expires_timestamp_seconds{cluster="a",purpose="clients"}'
        values: "86400x50"
      - series: 'keychaindb_certificate_expires_timestamp_seconds{cluster="b",purpose="clients"}'
        values: "86400x50"
      - series: 'keychaindb_certificate_lifetime_seconds{cluster="a"}'
        values: "31536000x50"
      - series: 'keychaindb_certificate_lifetime_seconds{cluster="b"}'
        values: "172800x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="CertificateExpires",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the scrub finds damage
    interval: 15s
    input_series:
      - series: 'keychaindb_store_damaged{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_store_damaged{cluster="b"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="DataCorrupt",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the archive lags
    interval: 15s
    input_series:
      - series: 'keychaindb_archive_lag_seconds{cluster="a"}'
        values: "90x50"
      - series: 'keychaindb_archive_lag_seconds{cluster="b"}'
        values: "1x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ArchiveBehind",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the archive has a gap
    interval: 15s
    input_series:
      - series: 'keychaindb_archive_gaps{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_archive_gaps{cluster="b"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ArchiveGap",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: a server cannot read the archive
    interval: 15s
    input_series:
      - series: 'keychaindb_archive_unreadable{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_archive_unreadable{cluster="b"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ArchiveUnreadable",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: no node writes the archive
    interval: 15s
    input_series:
      - series: 'keychaindb_archive_shipping{cluster="a",id="s1"}'
        values: "0x50"
      - series: 'keychaindb_archive_shipping{cluster="b",id="s1"}'
        values: "0x50"
      - series: 'keychaindb_archive_shipping{cluster="a",id="s2"}'
        values: "0x50"
      - series: 'keychaindb_archive_shipping{cluster="b",id="s2"}'
        values: "1x50"
      - series: 'keychaindb_serving{cluster="a",id="s1"}'
        values: "1x50"
      - series: 'keychaindb_serving{cluster="b",id="s1"}'
        values: "1x50"
      - series: 'keychaindb_archive_shipping{cluster="b",job="keychaindb-replicas",id="r1"}'
        values: "0x50"
      - series: 'keychaindb_serving{cluster="b",job="keychaindb-replicas",id="r1"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ArchiveBehind",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: three servers vote, and two serve
    interval: 15s
    input_series:
      - series: 'keychaindb_members{cluster="a",state="SERVING"}'
        values: "2x50"
      - series: 'keychaindb_members{cluster="b",state="SERVING"}'
        values: "3x50"
      - series: 'keychaindb_raft_members{cluster="a"}'
        values: "3x50"
      - series: 'keychaindb_raft_members{cluster="b"}'
        values: "3x50"
      - series: 'keychaindb_raft_is_leader{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_raft_is_leader{cluster="b"}'
        values: "1x50"
      - series: 'keychaindb_build_info{cluster="a",role="server"}'
        values: "1x50"
      - series: 'keychaindb_build_info{cluster="b",role="server"}'
        values: "1x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="CopiesFew",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: five servers vote, and the chain lacks one of its three
    interval: 15s
    input_series:
      - series: 'keychaindb_members{cluster="a",state="SERVING"}'
        values: "2x50"
      - series: 'keychaindb_members{cluster="b",state="SERVING"}'
        values: "3x50"
      - series: 'keychaindb_raft_members{cluster="a"}'
        values: "5x50"
      - series: 'keychaindb_raft_members{cluster="b"}'
        values: "5x50"
      - series: 'keychaindb_raft_members_outside_chain{cluster="a"}'
        values: "2x50"
      - series: 'keychaindb_raft_members_outside_chain{cluster="b"}'
        values: "2x50"
      - series: 'keychaindb_raft_is_leader{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_raft_is_leader{cluster="b"}'
        values: "1x50"
      - series: 'keychaindb_build_info{cluster="a",role="server"}'
        values: "1x50"
      - series: 'keychaindb_build_info{cluster="b",role="server"}'
        values: "1x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="CopiesFew",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: one of two servers goes on with the witness
    interval: 15s
    input_series:
      - series: 'keychaindb_members{cluster="a",state="SERVING"}'
        values: "1x50"
      - series: 'keychaindb_members{cluster="b",state="SERVING"}'
        values: "2x50"
      - series: 'keychaindb_witnesses{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_witnesses{cluster="b"}'
        values: "1x50"
      - series: 'keychaindb_min_copies{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_min_copies{cluster="b"}'
        values: "1x50"
      - series: 'keychaindb_raft_is_leader{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_raft_is_leader{cluster="b"}'
        values: "1x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="OneCopy",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: a lone server has no witness
    interval: 15s
    input_series:
      - series: 'keychaindb_members{cluster="a",state="SERVING"}'
        values: "1x50"
      - series: 'keychaindb_members{cluster="b",state="SERVING"}'
        values: "1x50"
      - series: 'keychaindb_witnesses{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_witnesses{cluster="b"}'
        values: "0x50"
      - series: 'keychaindb_min_copies{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_min_copies{cluster="b"}'
        values: "1x50"
      - series: 'keychaindb_raft_is_leader{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_raft_is_leader{cluster="b"}'
        values: "1x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="OneCopy",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: a clock is behind
    interval: 15s
    input_series:
      - series: 'keychaindb_member_clock_ahead_seconds{cluster="a",member="s2"}'
        values: "-3600x50"
      - series: 'keychaindb_member_clock_ahead_seconds{cluster="b",member="s2"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ClockDiffers",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: another cluster calls
    interval: 15s
    input_series:
      - series: 'keychaindb_strangers{cluster="a"}'
        values: "1x50"
      - series: 'keychaindb_strangers{cluster="b"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="StrangerSeen",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: an old check at an old process, and at a new one
    interval: 15s
    input_series:
      - series: 'keychaindb_store_checked_timestamp_seconds{cluster="a",role="node"}'
        values: "-700000x50"
      - series: 'keychaindb_store_checked_timestamp_seconds{cluster="b",role="node"}'
        values: "-700000x50"
      - series: 'process_start_time_seconds{cluster="a",role="server"}'
        values: "-700000x50"
      - series: 'process_start_time_seconds{cluster="b",role="server"}'
        values: "0x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ScrubOverdue",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
  - name: the same lag of a replica under two detection times
    interval: 15s
    input_series:
      - series: 'keychaindb_replica_lag_seconds{cluster="a",role="node"}'
        values: "3x50"
      - series: 'keychaindb_replica_lag_seconds{cluster="b",role="node"}'
        values: "3x50"
      - series: 'keychaindb_detection_seconds{cluster="a",role="server"}'
        values: "0.7x50"
      - series: 'keychaindb_detection_seconds{cluster="b",role="server"}'
        values: "10x50"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="ReplicaLags",alertstate="firing"})
        eval_time: 11m
        exp_samples: *only-a
