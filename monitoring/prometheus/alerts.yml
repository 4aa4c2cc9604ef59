# Each alert names the section of docs/alerts.md that answers it. Checked by test/monitoring.test.ts.
# Processes belong to one cluster if their targets agree in the labels job, namespace and cluster.
groups:
  - name: keychaindb
    rules:
      - alert: NoLeader
        # A dead process has no series. So a cluster is known by its series of the last hour, or by targets that are all down.
        expr: >-
          (group by (job, namespace, cluster) (present_over_time(keychaindb_raft_has_leader[1h]))
            or group by (job, namespace, cluster) (up{job=~"keychaindb.*"} unless on (job, namespace, cluster) up == 1))
          unless on (job, namespace, cluster) (keychaindb_raft_has_leader == 1)
          or on () absent_over_time(keychaindb_raft_has_leader[1h])
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "the coordinators have no leader"
          description: "No coordinator knows of a leader: the chain serves on, but its members can't change."
          runbook: docs/alerts.md#noleader
      - alert: NoServingNode
        # Replicas may have a job of their own. One is current only while a member serves.
        expr: >-
          (group by (job, namespace, cluster) (present_over_time(keychaindb_serving[1h]))
            or group by (job, namespace, cluster) (up{job=~"keychaindb.*"} unless on (job, namespace, cluster) up == 1))
          unless on (job, namespace, cluster) (keychaindb_serving == 1 or keychaindb_replica_current == 1)
          or on () absent_over_time(keychaindb_serving[1h])
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "no node serves"
          description: "No node is a serving member of the chain: reads and writes are refused."
          runbook: docs/alerts.md#noservingnode
      - alert: ViewShort
        # A coordinator without a leader may have an old view.
        expr: "max by (job, namespace, cluster) (keychaindb_view_short and keychaindb_raft_has_leader == 1) == 1"
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "the chain has too few copies"
          description: "Fewer members serve than a write needs: writes and strong reads wait."
          runbook: docs/alerts.md#viewshort
      - alert: NodeNotServing
        # A member that was evicted for slowness answers reads, too: MemberSlow reports it.
        expr: "keychaindb_serving != 1 unless keychaindb_replica_current == 1"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} does not serve"
          description: "{{ $labels.id }} runs and has not served for 2 minutes."
          runbook: docs/alerts.md#nodenotserving
      - alert: ReplicaLags
        # A replica without reads confirms its state only twice in --detection-ms.
        expr: "keychaindb_replica_lag_seconds > 1 unless keychaindb_replica_lag_seconds < ignoring (role) group_left keychaindb_detection_seconds"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "replica {{ $labels.id }} is {{ $value | humanizeDuration }} behind"
          description: "Strong reads at {{ $labels.id }} wait or go to other nodes, and its watches are late."
          runbook: docs/alerts.md#replicalags
      - alert: ProcessDown
        expr: 'up{job=~"keychaindb.*"} == 0'
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "{{ $labels.instance }} has not answered on /metrics for 30 seconds."
          runbook: docs/alerts.md#processdown
      - alert: ReadLeaseInvalid
        expr: "keychaindb_serving == 1 and keychaindb_read_lease_valid == 0"
        # Longer than a scrape interval: every failover makes the lease invalid for a moment.
        for: 20s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.id }} serves without a valid read lease"
          description: "{{ $labels.id }} is a member and may answer no read: a peer has not renewed its promise."
          runbook: docs/alerts.md#readleaseinvalid
      - alert: CommitsStuck
        expr: "keychaindb_lag_entries > 0 and changes(keychaindb_watermark[30s]) == 0 and keychaindb_serving == 1"
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "nothing is committed at {{ $labels.id }}"
          description: "{{ $value }} entries wait at {{ $labels.id }} and the watermark has not moved for 30 seconds."
          runbook: docs/alerts.md#commitsstuck
      - alert: MemberSlow
        # Every coordinator reports it.
        expr: "max by (job, namespace, cluster, member, cause) (keychaindb_member_delay_seconds)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} is much slower than its peers: {{ $labels.cause }}"
          description: "Its delay is {{ $value | humanizeDuration }}. It is out of the chain, unless too few members serve."
          runbook: docs/alerts.md#memberslow
      - alert: SpaceLow
        expr: "keychaindb_disk_room_bytes / keychaindb_disk_total_bytes < 0.15 or 1 - keychaindb_data_bytes / (keychaindb_quota_bytes > 0) < 0.2"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} has {{ $value | humanizePercentage }} of its disk or quota left"
          description: "When nothing is left, writes that add data are refused."
          runbook: docs/alerts.md#spacelow
      - alert: NoSpace
        expr: "keychaindb_no_space == 1"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "writes are refused for lack of space"
          description: "A disk is nearly full, or the quota is reached. Reads and deletions go on."
          runbook: docs/alerts.md#nospace
      - alert: QuotaNearlyFull
        # Only the head measures quotas, and the alert must outlast a failover.
        expr: "max by (job, namespace, cluster) (keychaindb_prefix_quota_used_ratio) >= 0.8"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a prefix has used {{ $value | humanizePercentage }} of its quota"
          description: "At the limit, new keys there are refused. `keychaindb quota ls` names the prefix."
          runbook: docs/alerts.md#quotanearlyfull
      - alert: LimitNear
        expr: "max by (job, namespace, cluster, limit) (keychaindb_limit_used / keychaindb_limit_max) >= 0.8"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.limit }} are at {{ $value | humanizePercentage }} of their limit"
          description: "At the limit, new ones are refused. `keychaindb status` names the heaviest prefix or role."
          runbook: docs/alerts.md#limitnear
      - alert: LagHigh
        expr: "keychaindb_lag_entries > 20000"
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} has {{ $value }} uncommitted entries"
          description: "{{ $value }} entries are staged at {{ $labels.id }}; at 65,536 the head refuses writes."
          runbook: docs/alerts.md#laghigh
      - alert: QueueNearlyFull
        # The window of a link holds its sender back and refuses nothing: full is usual while a node is synced.
        expr: 'keychaindb_queue_length{queue!="link_window_bytes"} / keychaindb_queue_limit > 0.8'
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} of {{ $labels.id }} is {{ $value | humanizePercentage }} full"
          description: "What comes beyond the bound is refused with OVERLOADED."
          runbook: docs/alerts.md#queuenearlyfull
      - alert: WritesSlow
        # The limit is --slow. Releases before 0.4.0 do not export it, and get its default.
        expr: >-
          histogram_quantile(0.99, sum by (job, namespace, cluster, le) (rate(keychaindb_request_duration_seconds_bucket{role="proxy",verb=~"put|delete|txn|compact|grantLease|revokeLease|changeAuth|logout|changeQuota|changeStandby|replay"}[2m])))
          > (max by (job, namespace, cluster) (keychaindb_slow_write_seconds)
            or 0.5 * group by (job, namespace, cluster) (keychaindb_request_duration_seconds_bucket{le="+Inf"}))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "one write in a hundred takes more than {{ $value | humanizeDuration }}"
          description: "The 99th percentile of writes at the proxies is {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#writesslow
      - alert: RequestsFail
        expr: 'sum by (job, namespace, cluster, id) (rate(keychaindb_requests_total{role="proxy",code=~"UNAVAILABLE|DEADLINE_EXCEEDED|INTERNAL|DATA_LOSS"}[1m])) / sum by (job, namespace, cluster, id) (rate(keychaindb_requests_total{role="proxy"}[1m])) > 0.01'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.id }} fails {{ $value | humanizePercentage }} of its requests"
          description: "More than one request in a hundred fails for no fault of its sender."
          runbook: docs/alerts.md#requestsfail
      - alert: OutcomeUnknown
        # A series begins with its first occurrence, which increase() doesn't see.
        expr: 'increase(keychaindb_requests_total{role="proxy",reason="OUTCOME_UNKNOWN"}[5m]) > 0 or (keychaindb_requests_total{role="proxy",reason="OUTCOME_UNKNOWN"} unless keychaindb_requests_total offset 5m) > 0'
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} writes ended without a certain outcome"
          description: "They may have been applied."
          runbook: docs/alerts.md#outcomeunknown
      - alert: DataCorrupt
        # The scrub finds damage that no request reads.
        expr: >-
          max_over_time(keychaindb_store_damaged[10m]) > 0
          or time() - (keychaindb_store_discarded_timestamp_seconds > 0) < 600
          or increase(keychaindb_requests_total{role="node",reason="CORRUPT"}[10m]) > 0
          or (keychaindb_requests_total{role="node",reason="CORRUPT"} unless keychaindb_requests_total offset 10m) > 0
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.id }} has read a damaged record"
          description: "A checksum did not match at {{ $labels.id }}."
          runbook: docs/alerts.md#datacorrupt
      - alert: CopiesTied
        expr: "keychaindb_state_tied == 1"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "the data of {{ $labels.id }} differs from another copy, and nothing says which is right"
          description: "Requests that need this data are refused. `keychaindb status` names it; keep one copy with `keychaindb chain choose ID`."
          runbook: docs/alerts.md#copiestied
      - alert: ViewChangesOften
        expr: 'changes(keychaindb_view_epoch{role="coordinator"}[10m]) > 20'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the chain changed {{ $value }} times in 10 minutes"
          description: "Members come and go."
          runbook: docs/alerts.md#viewchangesoften
      - alert: NodeFlaps
        # A process that restarts counts from 1 again.
        expr: 'increase(keychaindb_incarnations_total[10m]) + ignoring (role) group_left changes(process_start_time_seconds{role=~"node|server"}[10m]) > 3'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} restarted or was evicted {{ $value | humanize }} times in 10 minutes"
          description: "It leaves the chain and rejoins again and again."
          runbook: docs/alerts.md#nodeflaps
      - alert: SpansDropped
        expr: "rate(keychaindb_spans_dropped_total[5m]) > 0"
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.id }} loses {{ $value | humanize }} spans a second"
          description: "The collector does not keep up, refuses, or is gone."
          runbook: docs/alerts.md#spansdropped
      - alert: WatchesBehind
        # A few slow clients harm nobody.
        expr: "keychaindb_watches_behind > 100 and keychaindb_watches_behind > 0.1 * keychaindb_watches"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} watches at {{ $labels.id }} are behind"
          description: "They lack changes that other watches were told of."
          runbook: docs/alerts.md#watchesbehind
      - alert: EventLoopBlocked
        # The greatest since the last scrape: one long stall is less than a hundredth of the samples.
        # The limit is half of --detection-ms, or of its default for releases before 0.4.0.
        expr: >-
          max_over_time(nodejs_eventloop_lag_max_seconds{job=~"keychaindb.*"}[1m])
          > (keychaindb_detection_seconds / 2 or 0.35 + 0 * nodejs_eventloop_lag_max_seconds)
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} stalled for {{ $value | humanizeDuration }}"
          description: "Its event loop stood still; beyond --detection-ms it is taken for dead."
          runbook: docs/alerts.md#eventloopblocked
      - alert: StorageStopped
        expr: "keychaindb_rocksdb_write_stopped > 0 or keychaindb_rocksdb_background_errors > 0"
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "RocksDB of {{ $labels.id }} takes no writes"
          description: "RocksDB has stopped writes or had an error in the background."
          runbook: docs/alerts.md#storagestopped
      - alert: CompactionBehind
        expr: "keychaindb_rocksdb_pending_compaction_bytes > 10e9"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} has {{ $value | humanize1024 }}B to compact"
          description: "Writes will stall when RocksDB must wait for compactions."
          runbook: docs/alerts.md#compactionbehind
      - alert: DescriptorsHigh
        expr: 'process_open_fds{job=~"keychaindb.*"} > 0.8 * process_max_fds or keychaindb_connections > 0.8 * keychaindb_connections_limit'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} has {{ $value }} open file descriptors"
          description: "Without one it takes no connection and opens no file."
          runbook: docs/alerts.md#descriptorshigh
      - alert: MemoryHigh
        expr: "process_resident_memory_bytes > 0.9 * keychaindb_memory_limit_bytes"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} uses {{ $value | humanize1024 }}B"
          description: "Its queues are bounded; what is beyond is RocksDB, large values, or a leak."
          runbook: docs/alerts.md#memoryhigh
      - alert: CertificateExpires
        # A short-lived certificate is usually renewed when a third of its life is left.
        expr: >-
          keychaindb_certificate_expires_timestamp_seconds - time() < 14 * 86400
          unless keychaindb_certificate_expires_timestamp_seconds - time() > ignoring (purpose) group_left keychaindb_certificate_lifetime_seconds / 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a certificate of {{ $labels.id }} expires in {{ $value | humanizeDuration }}"
          description: "After that nobody can connect with TLS: the certificate is for {{ $labels.purpose }}."
          runbook: docs/alerts.md#certificateexpires
      - alert: ArchiveBehind
        # Replicas never write the archive, and may have a job of their own.
        expr: >-
          max by (job, namespace, cluster) (keychaindb_archive_lag_seconds) > 60
          or max by (job, namespace, cluster) (keychaindb_archive_shipping) == 0
          and on (job, namespace, cluster) keychaindb_serving == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "the archive is over a minute behind, or no node writes it"
          description: "The loss of all disks would lose the writes that it lacks."
          runbook: docs/alerts.md#archivebehind
      - alert: ArchiveUnreadable
        expr: keychaindb_archive_unreadable == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} cannot find or read the archive, or lacks one of its keys"
          description: "A restore with the settings of this server would fail, or give an old state."
          runbook: docs/alerts.md#archiveunreadable
      - alert: ArchiveGap
        expr: max by (job, namespace, cluster) (keychaindb_archive_gaps) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the archive has a gap"
          description: "The states in the gap cannot be restored."
          runbook: docs/alerts.md#archivegap
      - alert: CopiesFew
        expr: >-
          max by (job, namespace, cluster) (keychaindb_members{state="SERVING"} and ignoring (state) keychaindb_raft_is_leader == 1)
          < max by (job, namespace, cluster) ((keychaindb_raft_members - keychaindb_raft_members_outside_chain or keychaindb_raft_members) and keychaindb_raft_is_leader == 1)
          and on (job, namespace, cluster) keychaindb_build_info{role="server"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "only {{ $value }} of the voting servers hold a copy"
          description: "The cluster tolerates fewer failures than its size promises."
          runbook: docs/alerts.md#copiesfew
      - alert: OneCopy
        expr: >-
          max by (job, namespace, cluster) (keychaindb_members{state="SERVING"}
            and ignoring (state) (keychaindb_raft_is_leader == 1 and keychaindb_witnesses == 1 and keychaindb_min_copies == 1)) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "writes have one copy"
          description: "One server goes on with the witness. If its disk dies, the writes since the other server left are lost."
          runbook: docs/alerts.md#onecopy
      - alert: ClockDiffers
        expr: "max by (job, namespace, cluster, member) (abs(keychaindb_member_clock_ahead_seconds)) > 0"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "the clock of {{ $labels.member }} is off by {{ $value | humanizeDuration }}"
          description: "Certificates and the times in the log depend on it."
          runbook: docs/alerts.md#clockdiffers
      - alert: StrangerSeen
        expr: "keychaindb_strangers > 0 or keychaindb_rival_servers > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.id }} meets a process of another cluster"
          description: "It is ignored, but may have the address of a member."
          runbook: docs/alerts.md#strangerseen
      - alert: HeapHigh
        expr: "keychaindb_heap_live_bytes / keychaindb_heap_limit_bytes > 0.8"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the heap of {{ $labels.id }} is {{ $value | humanizePercentage }} full"
          description: "A head with a full heap refuses writes that add data."
          runbook: docs/alerts.md#heaphigh
      - alert: ScrubOverdue
        expr: >-
          time() - keychaindb_store_checked_timestamp_seconds > 7 * 86400
          and ignoring (role) time() - process_start_time_seconds > 2 * 86400
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the store of {{ $labels.id }} has not passed a check for a week"
          description: "Damage may go unnoticed until the other copies are needed."
          runbook: docs/alerts.md#scruboverdue
