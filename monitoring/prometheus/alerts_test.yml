# promtool test rules alerts_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 5s
tests:
  - name: nobody leads
    interval: 5s
    input_series:
      - series: 'keychaindb_raft_has_leader{role="coordinator",id="coordinator-1"}'
        values: "1 1 0 0 0 0 0"
      - series: 'keychaindb_raft_has_leader{role="coordinator",id="coordinator-2"}'
        values: "1 1 0 0 0 0 0"
    alert_rule_test:
      - eval_time: 5s
        alertname: NoLeader
        exp_alerts: []
      - eval_time: 25s
        alertname: NoLeader
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: the coordinators have no leader
              description: "No coordinator knows of a leader: the chain serves on, but its members can't change."
              runbook: docs/alerts.md#noleader
  - name: nobody serves, and who doesn't
    interval: 5s
    input_series:
      - series: 'keychaindb_serving{role="node",id="node-1"}'
        values: "1 0x60"
      - series: 'keychaindb_serving{role="node",id="node-2"}'
        values: "0x61"
    alert_rule_test:
      - eval_time: 0s
        alertname: NoServingNode
        exp_alerts: []
      - eval_time: 15s
        alertname: NoServingNode
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: no node serves
              description: "No node is a serving member of the chain: reads and writes are refused."
              runbook: docs/alerts.md#noservingnode
      - eval_time: 2m
        alertname: NodeNotServing
        exp_alerts:
          - exp_labels:
              severity: warning
              role: node
              id: node-2
            exp_annotations:
              summary: node-2 does not serve
              description: node-2 runs and has not served for 2 minutes.
              runbook: docs/alerts.md#nodenotserving
  - name: a short view, after a coordinator that was cut off has shown an old one
    interval: 5s
    input_series:
      - series: 'keychaindb_view_short{role="coordinator",id="s1"}'
        values: "0x5 1x5"
      - series: 'keychaindb_raft_has_leader{role="coordinator",id="s1"}'
        values: "1x11"
      - series: 'keychaindb_view_short{role="coordinator",id="s2"}'
        values: "1x11"
      - series: 'keychaindb_raft_has_leader{role="coordinator",id="s2"}'
        values: "0x11"
    alert_rule_test:
      - eval_time: 25s
        alertname: ViewShort
        exp_alerts: []
      - eval_time: 45s
        alertname: ViewShort
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: the chain has too few copies
              description: "Fewer members serve than a write needs: writes and strong reads wait."
              runbook: docs/alerts.md#viewshort
  - name: a current replica, and one that lags
    interval: 5s
    input_series:
      - series: 'keychaindb_serving{role="node",id="node-4"}'
        values: "0x40"
      - series: 'keychaindb_replica_current{role="node",id="node-4"}'
        values: "1x40"
      - series: 'keychaindb_replica_lag_seconds{role="node",id="node-4"}'
        values: "0x40"
      - series: 'keychaindb_replica_lag_seconds{role="node",id="node-5"}'
        values: "3x40"
    alert_rule_test:
      - eval_time: 3m
        alertname: NodeNotServing
        exp_alerts: []
      - eval_time: 3m
        alertname: ReplicaLags
        exp_alerts:
          - exp_labels:
              severity: warning
              role: node
              id: node-5
            exp_annotations:
              summary: replica node-5 is 3s behind
              description: Strong reads at node-5 wait or go to other nodes, and its watches are late.
              runbook: docs/alerts.md#replicalags
  - name: a read lease that ran out at a member
    interval: 5s
    input_series:
      - series: 'keychaindb_serving{role="node",id="node-1"}'
        values: "1x10"
      - series: 'keychaindb_read_lease_valid{role="node",id="node-1"}'
        values: "1 0x9"
    alert_rule_test:
      - eval_time: 15s
        alertname: ReadLeaseInvalid
        exp_alerts: []
      - eval_time: 30s
        alertname: ReadLeaseInvalid
        exp_alerts:
          - exp_labels:
              severity: critical
              role: node
              id: node-1
            exp_annotations:
              summary: node-1 serves without a valid read lease
              description: "node-1 is a member and may answer no read: a peer has not renewed its promise."
              runbook: docs/alerts.md#readleaseinvalid
  - name: entries that nobody commits
    interval: 5s
    input_series:
      - series: 'keychaindb_lag_entries{role="node",id="node-2"}'
        values: "7x20"
      - series: 'keychaindb_watermark{role="node",id="node-2"}'
        values: "100x20"
      - series: 'keychaindb_serving{role="node",id="node-2"}'
        values: "1x20"
      - series: 'keychaindb_serving{role="node",id="node-1"}'
        values: "1x20"
      # Taken out with entries that nobody will commit.
      - series: 'keychaindb_lag_entries{role="node",id="node-3"}'
        values: "7x20"
      - series: 'keychaindb_watermark{role="node",id="node-3"}'
        values: "100x20"
      - series: 'keychaindb_serving{role="node",id="node-3"}'
        values: "0x20"
      - series: 'keychaindb_lag_entries{role="node",id="node-1"}'
        values: "7x20"
      - series: 'keychaindb_watermark{role="node",id="node-1"}'
        values: "100+3x20"
    alert_rule_test:
      - eval_time: 60s
        alertname: CommitsStuck
        exp_alerts:
          - exp_labels:
              severity: critical
              role: node
              id: node-2
            exp_annotations:
              summary: nothing is committed at node-2
              description: 7 entries wait at node-2 and the watermark has not moved for 30 seconds.
              runbook: docs/alerts.md#commitsstuck
  - name: a queue near its bound
    interval: 5s
    input_series:
      - series: 'keychaindb_queue_length{role="proxy",id="proxy-1",queue="operations"}'
        values: "100 7372x20"
      - series: 'keychaindb_queue_limit{role="proxy",id="proxy-1",queue="operations"}'
        values: "8192x21"
      - series: 'keychaindb_queue_length{role="node",id="node-1",queue="link_window_bytes"}'
        values: "16000000x21"
      - series: 'keychaindb_queue_limit{role="node",id="node-1",queue="link_window_bytes"}'
        values: "16777216x21"
      - series: 'keychaindb_queue_length{role="proxy",id="proxy-1",queue="spans"}'
        values: "0x21"
      - series: 'keychaindb_queue_limit{role="proxy",id="proxy-1",queue="spans"}'
        values: "0x21"
    alert_rule_test:
      - eval_time: 60s
        alertname: QueueNearlyFull
        exp_alerts:
          - exp_labels:
              severity: warning
              role: proxy
              id: proxy-1
              queue: operations
            exp_annotations:
              summary: operations of proxy-1 is 89.99% full
              description: What comes beyond the bound is refused with OVERLOADED.
              runbook: docs/alerts.md#queuenearlyfull
  - name: a damaged record that was read
    interval: 5s
    input_series:
      - series: 'keychaindb_requests_total{role="node",id="node-3",verb="get",code="DATA_LOSS",reason="CORRUPT"}'
        values: "_x6 1x200"
    alert_rule_test:
      - eval_time: 20s
        alertname: DataCorrupt
        exp_alerts: []
      - eval_time: 40s
        alertname: DataCorrupt
        exp_alerts:
          - exp_labels:
              severity: critical
              role: node
              id: node-3
              verb: get
              code: DATA_LOSS
              reason: CORRUPT
            exp_annotations:
              summary: node-3 has read a damaged record
              description: A checksum did not match at node-3.
              runbook: docs/alerts.md#datacorrupt
      - eval_time: 15m
        alertname: DataCorrupt
        exp_alerts: []
  - name: copies that are tied
    interval: 5s
    input_series:
      - series: 'keychaindb_state_tied{role="node",id="node-1"}'
        values: "0x6 1x20"
    alert_rule_test:
      - eval_time: 20s
        alertname: CopiesTied
        exp_alerts: []
      - eval_time: 1m
        alertname: CopiesTied
        exp_alerts:
          - exp_labels:
              severity: critical
              role: node
              id: node-1
            exp_annotations:
              summary: the data of node-1 differs from another copy, and nothing says which is right
              description: Requests that need this data are refused. `keychaindb status` names it; keep one copy with `keychaindb chain choose ID`.
              runbook: docs/alerts.md#copiestied
  - name: requests that fail
    interval: 5s
    input_series:
      - series: 'keychaindb_requests_total{role="proxy",id="proxy-1",verb="get",code="OK",reason=""}'
        values: "0+90x40"
      - series: 'keychaindb_requests_total{role="proxy",id="proxy-1",verb="put",code="UNAVAILABLE",reason="NOT_SERVING"}'
        values: "0+10x40"
    alert_rule_test:
      - eval_time: 3m
        alertname: RequestsFail
        exp_alerts:
          - exp_labels:
              severity: critical
              id: proxy-1
            exp_annotations:
              summary: proxy-1 fails 10% of its requests
              description: More than one request in a hundred fails for no fault of its sender.
              runbook: docs/alerts.md#requestsfail
  - name: nobody is left to say that nobody serves
    interval: 5s
    input_series:
      - series: 'keychaindb_serving{role="node",id="node-1"}'
        values: "1x2 stale"
      - series: 'keychaindb_raft_has_leader{role="coordinator",id="coordinator-1"}'
        values: "1x2 stale"
    alert_rule_test:
      - eval_time: 10s
        alertname: NoServingNode
        exp_alerts: []
      - eval_time: 30s
        alertname: NoServingNode
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: no node serves
              description: "No node is a serving member of the chain: reads and writes are refused."
              runbook: docs/alerts.md#noservingnode
      - eval_time: 30s
        alertname: NoLeader
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: the coordinators have no leader
              description: "No coordinator knows of a leader: the chain serves on, but its members can't change."
              runbook: docs/alerts.md#noleader
  - name: the first write without a certain outcome, of a proxy that ran on
    interval: 5s
    input_series:
      - series: 'keychaindb_requests_total{role="proxy",id="proxy-1",verb="put",code="DEADLINE_EXCEEDED",reason="OUTCOME_UNKNOWN"}'
        values: "_x6 2x200"
    alert_rule_test:
      - eval_time: 40s
        alertname: OutcomeUnknown
        exp_alerts:
          - exp_labels:
              severity: warning
              role: proxy
              id: proxy-1
              verb: put
              code: DEADLINE_EXCEEDED
              reason: OUTCOME_UNKNOWN
            exp_annotations:
              summary: 2 writes ended without a certain outcome
              description: They may have been applied.
              runbook: docs/alerts.md#outcomeunknown
      - eval_time: 10m
        alertname: OutcomeUnknown
        exp_alerts: []
  - name: a node that dies and is started again and again
    interval: 5s
    input_series:
      - series: 'keychaindb_incarnations_total{role="node",id="node-1"}'
        values: "1x80"
      - series: 'process_start_time_seconds{role="node",id="node-1"}'
        values: "100x10 150x10 200x10 250x10 300x40"
      - series: 'keychaindb_incarnations_total{role="node",id="node-2"}'
        values: "1x80"
      - series: 'process_start_time_seconds{role="node",id="node-2"}'
        values: "100x80"
    alert_rule_test:
      - eval_time: 6m
        alertname: NodeFlaps
        exp_alerts:
          - exp_labels:
              severity: warning
              role: node
              id: node-1
            exp_annotations:
              summary: node-1 restarted or was evicted 4 times in 10 minutes
              description: It leaves the chain and rejoins again and again.
              runbook: docs/alerts.md#nodeflaps
  - name: one stall among many samples
    interval: 5s
    input_series:
      - series: 'nodejs_eventloop_lag_max_seconds{job="keychaindb",role="node",id="node-1"}'
        values: "0.02x3 0.8 0.02x30"
    alert_rule_test:
      - eval_time: 25s
        alertname: EventLoopBlocked
        exp_alerts:
          - exp_labels:
              severity: warning
              job: keychaindb
              role: node
              id: node-1
            exp_annotations:
              summary: node-1 stalled for 800ms
              description: Its event loop stood still; beyond --detection-ms it is taken for dead.
              runbook: docs/alerts.md#eventloopblocked
      - eval_time: 2m
        alertname: EventLoopBlocked
        exp_alerts: []
  - name: few file descriptors are left
    interval: 15s
    input_series:
      - series: 'process_open_fds{job="keychaindb",role="proxy",id="proxy-1"}'
        values: "900x20"
      - series: 'process_max_fds{job="keychaindb",role="proxy",id="proxy-1"}'
        values: "1024x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: DescriptorsHigh
        exp_alerts:
          - exp_labels:
              severity: warning
              job: keychaindb
              role: proxy
              id: proxy-1
            exp_annotations:
              summary: proxy-1 has 900 open file descriptors
              description: Without one it takes no connection and opens no file.
              runbook: docs/alerts.md#descriptorshigh
  - name: watches that do not catch up
    interval: 1m
    input_series:
      - series: 'keychaindb_watches{role="node",id="node-1"}'
        values: "1000x10"
      - series: 'keychaindb_watches_behind{role="node",id="node-1"}'
        values: "0 500x9"
      - series: 'keychaindb_watches{role="node",id="node-2"}'
        values: "1000x10"
      - series: 'keychaindb_watches_behind{role="node",id="node-2"}'
        values: "20x10"
    alert_rule_test:
      - eval_time: 4m
        alertname: WatchesBehind
        exp_alerts: []
      - eval_time: 8m
        alertname: WatchesBehind
        exp_alerts:
          - exp_labels:
              severity: warning
              role: node
              id: node-1
            exp_annotations:
              summary: 500 watches at node-1 are behind
              description: They lack changes that other watches were told of.
              runbook: docs/alerts.md#watchesbehind
  - name: a certificate that expires soon
    interval: 1m
    input_series:
      - series: 'keychaindb_certificate_expires_timestamp_seconds{role="server",id="s1",purpose="clients"}'
        values: "864300x10"
      - series: 'keychaindb_certificate_expires_timestamp_seconds{role="server",id="s2",purpose="clients"}'
        values: "8640000x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: CertificateExpires
        exp_alerts:
          - exp_labels:
              severity: warning
              role: server
              id: s1
              purpose: clients
            exp_annotations:
              summary: a certificate of s1 expires in 10d 0h 0m 0s
              description: "After that nobody can connect with TLS: the certificate is for clients."
              runbook: docs/alerts.md#certificateexpires
  - name: a slow member, and space that runs out
    interval: 1m
    input_series:
      - series: 'keychaindb_member_delay_seconds{id="s1",member="s2",cause="disk"}'
        values: "0.5x5"
      - series: 'keychaindb_member_delay_seconds{id="s3",member="s2",cause="disk"}'
        values: "0.5x5"
      - series: 'keychaindb_disk_room_bytes{id="s1"}'
        values: "10x5"
      - series: 'keychaindb_disk_total_bytes{id="s1"}'
        values: "100x5"
      - series: 'keychaindb_data_bytes{id="s2"}'
        values: "875x5"
      - series: 'keychaindb_quota_bytes{id="s2"}'
        values: "1000x5"
      - series: 'keychaindb_data_bytes{id="s3"}'
        values: "875x5"
      - series: 'keychaindb_quota_bytes{id="s3"}'
        values: "0x5"
    alert_rule_test:
      - eval_time: 3m
        alertname: MemberSlow
        exp_alerts:
          - exp_labels: { severity: warning, member: s2, cause: disk }
            exp_annotations:
              summary: "s2 is much slower than its peers: disk"
              description: Its delay is 500ms. It is out of the chain, unless too few members serve.
              runbook: docs/alerts.md#memberslow
      - eval_time: 3m
        alertname: SpaceLow
        exp_alerts:
          - exp_labels: { severity: warning, id: s1 }
            exp_annotations:
              summary: s1 has 10% of its disk or quota left
              description: When nothing is left, writes that add data are refused.
              runbook: docs/alerts.md#spacelow
          - exp_labels: { severity: warning, id: s2 }
            exp_annotations:
              summary: s2 has 12.5% of its disk or quota left
              description: When nothing is left, writes that add data are refused.
              runbook: docs/alerts.md#spacelow
  - name: a quota fills, and the head changes
    interval: 1m
    input_series:
      - series: 'keychaindb_prefix_quota_used_ratio{id="s1"}'
        values: "0.79 0.79 0.8 0 0"
      - series: 'keychaindb_prefix_quota_used_ratio{id="s2"}'
        values: "0 0 0 0.9 0.9"
    alert_rule_test:
      - eval_time: 2m
        alertname: QuotaNearlyFull
        exp_alerts: []
      - eval_time: 3m
        alertname: QuotaNearlyFull
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: a prefix has used 90% of its quota
              description: At the limit, new keys there are refused. `keychaindb quota ls` names the prefix.
              runbook: docs/alerts.md#quotanearlyfull
  - name: the keys of the smallest server near their limit
    interval: 1m
    input_series:
      - series: 'keychaindb_limit_used{id="s1",limit="keys"}'
        values: "79 79 90 90"
      - series: 'keychaindb_limit_max{id="s1",limit="keys"}'
        values: "100x3"
      - series: 'keychaindb_limit_used{id="s2",limit="keys"}'
        values: "79 79 90 90"
      - series: 'keychaindb_limit_max{id="s2",limit="keys"}'
        values: "1000x3"
    alert_rule_test:
      - eval_time: 2m
        alertname: LimitNear
        exp_alerts: []
      - eval_time: 3m
        alertname: LimitNear
        exp_alerts:
          - exp_labels: { severity: warning, limit: keys }
            exp_annotations:
              summary: keys are at 90% of their limit
              description: At the limit, new ones are refused. `keychaindb status` names the heaviest prefix or role.
              runbook: docs/alerts.md#limitnear
  - name: a healthy cluster hides no fault of another
    interval: 5s
    input_series:
      - series: 'keychaindb_raft_has_leader{job="keychaindb",namespace="good",id="s1"}'
        values: "1x80"
      - series: 'keychaindb_serving{job="keychaindb",namespace="good",id="s1"}'
        values: "1x80"
      - series: 'keychaindb_serving{job="keychaindb-replicas",id="s4"}'
        values: "0x80"
      - series: 'keychaindb_replica_current{job="keychaindb-replicas",id="s4"}'
        values: "1x80"
      - series: 'keychaindb_raft_has_leader{job="keychaindb",namespace="split",id="s1"}'
        values: "1 0x79"
      - series: 'keychaindb_serving{job="keychaindb",namespace="gone",id="s1"}'
        values: "1 stale"
      - series: 'up{job="keychaindb",namespace="dead",instance="s1"}'
        values: "0x80"
    promql_expr_test:
      - expr: 'count by (alertname, namespace) (ALERTS{alertname=~"NoLeader|NoServingNode"})'
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="NoLeader",namespace="split"}', value: 1 }
          - { labels: '{alertname="NoLeader",namespace="dead"}', value: 1 }
          - { labels: '{alertname="NoServingNode",namespace="gone"}', value: 1 }
          - { labels: '{alertname="NoServingNode",namespace="dead"}', value: 1 }
  - name: slow transactions beside a busy cluster, and memory by each server's limit
    interval: 5s
    input_series:
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="a",role="proxy",verb="txn",le="1"}'
        values: "0x80"
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="a",role="proxy",verb="txn",le="+Inf"}'
        values: "0+1x80"
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="b",role="proxy",verb="put",le="0.1"}'
        values: "0+1000x80"
      - series: 'keychaindb_request_duration_seconds_bucket{cluster="b",role="proxy",verb="put",le="+Inf"}'
        values: "0+1000x80"
      - series: 'process_resident_memory_bytes{cluster="a"}'
        values: "500000000x80"
      - series: 'keychaindb_memory_limit_bytes{cluster="a"}'
        values: "536870912x80"
      - series: 'process_resident_memory_bytes{cluster="b"}'
        values: "2000000000x80"
      - series: 'keychaindb_memory_limit_bytes{cluster="b"}'
        values: "8000000000x80"
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertname=~"WritesSlow|MemoryHigh",alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="WritesSlow",cluster="a"}', value: 1 }
          - { labels: '{alertname="MemoryHigh",cluster="a"}', value: 1 }
