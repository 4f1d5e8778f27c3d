# Alert rules for Synaxis. A critical alert should wake somebody; a warning can wait for working hours.
# docs/monitoring.md, "Alerts", says what to do for each.
#
# A cluster is the set of targets that agree in the labels cluster, namespace and job. Any of them may be missing, and
# their values do not matter.
#
# Members pass on the figures of their gateways. An alert that comes from those has no label instance, and INFO synaxis
# at a member says which gateway it concerns.
groups:
  - name: synaxis
    rules:
      # Gateways export the same metrics as members, but come and go with their applications.
      - record: synaxis:target:member
        expr: group by (cluster, namespace, job, instance) (synaxis_ready unless synaxis_is_gateway == 1)

      - record: synaxis:target:gateway
        expr: group by (cluster, namespace, job, instance) (synaxis_ready) unless synaxis:target:member

      # A node that is down exports nothing. These recording rules remember what existed by reading their own previous
      # results, so that an alert outlasts any range. The range of one day bridges a downtime of Prometheus itself.

      # The targets that have answered as members, for as long as Prometheus tries to scrape them.
      - record: synaxis:target:known
        expr: |
          synaxis:target:member
            or (last_over_time(synaxis:target:known[1d]) and on (cluster, namespace, job, instance) up unless synaxis:target:gateway)

      # A cluster is forgotten when none of its targets is listed and it has been silent for seven days.
      - record: synaxis:cluster:last_seen_timestamp_seconds
        expr: |
          max by (cluster, namespace, job) (timestamp(synaxis_ready) and on (cluster, namespace, job, instance) synaxis:target:member)
            or (last_over_time(synaxis:cluster:last_seen_timestamp_seconds[1d]) and on (cluster, namespace, job) synaxis:target:known)
            or last_over_time(synaxis:cluster:last_seen_timestamp_seconds[1d]) > time() - 7 * 86400

      - record: synaxis:cluster:members
        expr: |
          max by (cluster, namespace, job) (synaxis_cluster_nodes unless on (cluster, namespace, job, instance) synaxis:target:gateway)
            or (last_over_time(synaxis:cluster:members[1d]) and synaxis:cluster:last_seen_timestamp_seconds)

      # Nodes forget the last backup when they restart. A time in the future is ignored, because it would silence the alert.
      # More than a third of the nodes must know of a backup, because under PBFT the others may be lying.
      - record: synaxis:cluster:last_backup_timestamp_seconds
        expr: |
          max by (cluster, namespace, job) (
            label_replace(
              quantile by (cluster, namespace, job) (2 / 3, max by (cluster, namespace, job, instance) (
                synaxis_backup_last_success_timestamp_seconds < time() + 3600 or 0 * synaxis:target:member
              )) > 0, "source", "nodes", "", "")
              or last_over_time(synaxis:cluster:last_backup_timestamp_seconds[1d])
          ) and synaxis:cluster:last_seen_timestamp_seconds

      - record: synaxis:archive:restorable_timestamp_seconds
        expr: max by (cluster, namespace, job, archive) (synaxis_archive_restorable_timestamp_seconds < time() + 60)

      # Nodes that have lost their data directories list no archives until an archiver reports to them. This series keeps
      # SynaxisArchiveStalled firing in that case. After seven days without a report, the archive counts as retired.
      - record: synaxis:cluster:last_archive_mark_timestamp_seconds
        expr: |
          max by (cluster, namespace, job) (
            (synaxis_archive_last_mark_timestamp_seconds > 0) < time() + 60
              or last_over_time(synaxis:cluster:last_archive_mark_timestamp_seconds[1d])
          ) > time() - 7 * 86400

      - alert: SynaxisClusterDown
        expr: time() - synaxis:cluster:last_seen_timestamp_seconds unless on (cluster, namespace, job) synaxis:target:member
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: no node of cluster {{ or $labels.cluster $labels.job }} has answered for {{ $value | humanizeDuration }}
          description: All nodes are down, or Prometheus cannot find or reach them. Run synaxis status, and start the nodes with their data.
          runbook_url: &runbook docs/monitoring.md#alerts

      - alert: SynaxisNoMetrics
        expr: absent(synaxis:cluster:last_seen_timestamp_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus knows no Synaxis node
          description: No other alert can fire. Check the scrape configuration, and that the nodes are running.
          runbook_url: *runbook

      # The last line covers a node that has never answered: its cluster has more members than known targets.
      - alert: SynaxisNodeDown
        expr: |
          (up == 0 and on (cluster, namespace, job, instance) synaxis:target:known)
            or (up == 0 and on (cluster, namespace, job) count by (cluster, namespace, job) (synaxis:target:known) < synaxis:cluster:members)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: Start the node. Another failure may cost the cluster its majority.
          runbook_url: *runbook

      - alert: SynaxisNodeNotScraped
        expr: |
          max by (cluster, namespace, job) (synaxis_cluster_nodes_alive unless on (cluster, namespace, job, instance) synaxis:target:gateway)
            - count by (cluster, namespace, job) (synaxis_cluster_nodes_alive unless on (cluster, namespace, job, instance) synaxis:target:gateway) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no metrics from {{ $value }} running members of cluster {{ or $labels.cluster $labels.job }}
          description: Their alerts cannot fire. Scrape every node, with the same cluster, namespace and job labels.
          runbook_url: *runbook

      - alert: SynaxisNodeCutOff
        expr: min by (cluster, namespace, job) (synaxis_cluster_nodes_alive < synaxis_cluster_nodes unless on (cluster, namespace, job, instance) synaxis:target:gateway)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: a node of cluster {{ or $labels.cluster $labels.job }} reaches only {{ $value }} members, including itself
          description: A member is stopped or cannot be reached by another. synaxis status says which.
          runbook_url: *runbook

      # There is one alert for node failures and, if the nodes have zones, one for zone failures.
      - alert: SynaxisRedundancyLost
        expr: |
          (
            label_replace(min by (cluster, namespace, job) (synaxis_cluster_node_failures_tolerated), "kind", "node", "", "")
              or label_replace(min by (cluster, namespace, job) (synaxis_cluster_zone_failures_tolerated), "kind", "zone", "", "")
          ) and on (cluster, namespace, job) sum by (cluster, namespace, job) (synaxis_consensus_groups_lacking_redundancy) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: cluster {{ or $labels.cluster $labels.job }} has lost redundancy, and now survives {{ $value }} {{ $labels.kind }} failures
          description: Start or add the missing nodes. If the cluster is meant to be smaller, lower REPLICATION_FACTOR.
          runbook_url: *runbook

      - alert: SynaxisLinkDown
        expr: |
          synaxis_peer_up == 0 unless on (cluster, namespace, job, instance) synaxis:target:gateway
            and on (cluster, namespace, job, peer) label_replace(synaxis_ready, "peer", "$1", "node_id", "(.+)")
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.node_id }} has no connection to {{ $labels.peer }}, although both are running'
          description: Check the network and the firewall between the two. Their logs say if one refuses the other.
          runbook_url: *runbook

      - alert: SynaxisNodeNotReady
        expr: synaxis_ready == 0 or max by (cluster, namespace, job) (synaxis_gateway_not_ready) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.instance "a gateway" }} is not ready'
          description: GET /readyz?verbose on this node says what is missing.
          runbook_url: *runbook

      - alert: SynaxisNoMajority
        expr: |
          max by (cluster, namespace, job) (synaxis_cluster_nodes_alive unless on (cluster, namespace, job, instance) synaxis:target:gateway)
            < max by (cluster, namespace, job) (synaxis_cluster_quorum)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: cluster {{ or $labels.cluster $labels.job }} has no quorum of its members
          description: Nothing can be written, and nothing is lost. Start the missing nodes with their data.
          runbook_url: *runbook

      # The first part names the group, unless its leader is merely not scraped. The second covers groups that have no
      # running replica, and a PBFT primary without a quorum.
      - alert: SynaxisNoLeader
        expr: |
          (
            max by (cluster, namespace, job, group) (synaxis_consensus_role == bool 3) == 0
              unless on (cluster, namespace, job) (synaxis_consensus_groups_without_leader == 0 unless on (cluster, namespace, job, instance) synaxis:target:gateway)
          ) or on (cluster, namespace, job) min by (cluster, namespace, job) (
            synaxis_consensus_groups_without_leader unless on (cluster, namespace, job, instance) synaxis:target:gateway
          ) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ with $labels.group }}group {{ . }}{{ else }}a group{{ end }} of cluster {{ or $labels.cluster $labels.job }} has no leader'
          description: What belongs to this group cannot be written. Start the missing nodes; synaxis status names the group.
          runbook_url: *runbook

      - alert: SynaxisTwoLeaders
        expr: count by (cluster, namespace, job, group) (synaxis_consensus_role == 3) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} nodes say that they lead group {{ $labels.group }} of cluster {{ or $labels.cluster $labels.job }}'
          description: One is cut off and should have noticed within seconds; only the other one can write. Check their network and clocks, and that two clusters do not share the same labels.
          runbook_url: *runbook

      - alert: SynaxisReplicaDiverged
        expr: synaxis_replica_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: the state of {{ $labels.instance }} differs from the other replicas', and it has stopped serving
          description: Stop it, move its data directory away, and start it again. Look for faulty memory or a program that differs.
          runbook_url: *runbook

      - alert: SynaxisReplicasDisagree
        expr: max by (cluster, namespace, job) (synaxis_replica_disputed_groups) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: replicas of {{ $value }} groups of cluster {{ or $labels.cluster $labels.job }} differ, and no majority says which is right
          description: They still serve. Start the members that are down, so that a majority can decide.
          runbook_url: *runbook

      # increase() would miss a repair that happened before the node's first scrape.
      - alert: SynaxisReplicaRepaired
        expr: synaxis_replica_repairs_total > 0 unless synaxis_replica_repairs_total == synaxis_replica_repairs_total offset 1h
        labels: {severity: warning}
        annotations:
          summary: the state of {{ $labels.instance }} differed from the other PBFT replicas' in the last hour
          description: The node fetches the correct state by itself. Test its memory and disk, and check that it runs the same program as the others.
          runbook_url: *runbook

      - alert: SynaxisReplicaBehind
        expr: max by (cluster, namespace, job, follower) (synaxis_consensus_replica_lag_entries) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.follower }} of cluster {{ or $labels.cluster $labels.job }} is {{ $value | humanize }} entries behind its leader'
          description: If the node is running, check its disk and its network. Until it catches up, the cluster tolerates one failure fewer.
          runbook_url: *runbook

      - alert: SynaxisBackupMissing
        expr: |
          synaxis:cluster:last_seen_timestamp_seconds
            unless synaxis:cluster:last_backup_timestamp_seconds > time() - 25 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: cluster {{ or $labels.cluster $labels.job }} has no known backup from the last 25 hours
          description: Run synaxis backup, and check the timer or CronJob that should have run it.
          runbook_url: *runbook

      - alert: SynaxisArchiveHasNoBase
        expr: synaxis:archive:restorable_timestamp_seconds == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: the archive {{ $labels.archive }} of cluster {{ or $labels.cluster $labels.job }} has no usable base
          description: New writes cannot be restored until a base is complete. Read the archiver's log.
          runbook_url: *runbook

      - alert: SynaxisArchiveDiskFull
        expr: max by (cluster, namespace, job, archive) (synaxis_archive_state{state="no_space"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: the archive {{ $labels.archive }} of cluster {{ or $labels.cluster $labels.job }} has paused for lack of space
          description: Make room, or lower --retain or --max-size. The archiver resumes by itself.
          runbook_url: *runbook

      - alert: SynaxisArchiveCannotShrink
        expr: max by (cluster, namespace, job, archive) (synaxis_archive_state{state=~"base_failed|over_cap"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: the archive {{ $labels.archive }} of cluster {{ or $labels.cluster $labels.job }} cannot delete old files
          description: New bases fail, or the newest one and its writes exceed --max-size. See synaxis status.
          runbook_url: *runbook

      - alert: SynaxisArchiveStalled
        expr: |
          time() - (
            synaxis:archive:restorable_timestamp_seconds > 0
              or (synaxis:cluster:last_archive_mark_timestamp_seconds
                unless on (cluster, namespace, job) (synaxis:archive:restorable_timestamp_seconds or synaxis_archives_retired > 0))
          ) > 120 and on (cluster, namespace, job) synaxis:target:member
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: the archive {{ with $labels.archive }}{{ . }} {{ end }}of cluster {{ or $labels.cluster $labels.job }} is {{ $value | humanizeDuration }} behind
          description: Newer writes cannot be restored, and reach no standby. Check that the archiver runs, its log, and its disk.
          runbook_url: *runbook

      - alert: SynaxisClusterSealed
        expr: max by (cluster, namespace, job) (synaxis_switch_sealed unless on (cluster, namespace, job, instance) synaxis:target:gateway) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: cluster {{ or $labels.cluster $labels.job }} is sealed and refuses its clients
          description: Promote the standby and retire this cluster, or reopen it with synaxis switch --abandon.
          runbook_url: *runbook

      - alert: SynaxisArchiveGap
        expr: time() - max by (cluster, namespace, job) (max_over_time(synaxis_archive_last_gap_timestamp_seconds[1d]) > 0) < 86400
        labels: {severity: warning}
        annotations:
          summary: the archive of cluster {{ or $labels.cluster $labels.job }} got a gap {{ $value | humanizeDuration }} ago
          description: The times in the gap cannot be restored. Run synaxis inspect on the archive, and find out why the archiver fell behind or a file was lost.
          runbook_url: *runbook

      - record: synaxis:target:standby
        expr: |
          group by (cluster, namespace, job, instance) (synaxis_standby_lag_seconds)
            or (last_over_time(synaxis:target:standby[1d]) and on (cluster, namespace, job, instance) up unless last_over_time(synaxis:target:member[1d]))

      - alert: SynaxisStandbyDown
        expr: up == 0 and on (cluster, namespace, job, instance) synaxis:target:standby
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: the standby {{ $labels.instance }} does not answer
          description: Start it again. If it has been promoted, stop scraping it.
          runbook_url: *runbook

      - alert: SynaxisStandbyBehind
        expr: synaxis_standby_lag_seconds > 300 or synaxis_standby_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: the standby {{ $labels.instance }} does not keep up with the cluster
          description: Run synaxis inspect on its DATA_DIR, and check that the archive's files arrive.
          runbook_url: *runbook

      - alert: SynaxisCertificateExpiresSoon
        expr: |
          (
            synaxis_tls_chain_expiry_timestamp_seconds
              or min by (cluster, namespace, job, part) (synaxis_gateway_tls_chain_expiry_timestamp_seconds)
          ) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: &certificate
          summary: >-
            the {{ $labels.part }} certificate of {{ or $labels.instance "a gateway" }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}
          description: Renew it and replace the file. After it expires, clients and other nodes cannot connect.
          runbook_url: *runbook

      - alert: SynaxisCertificateExpiresVerySoon
        expr: |
          (
            synaxis_tls_chain_expiry_timestamp_seconds
              or min by (cluster, namespace, job, part) (synaxis_gateway_tls_chain_expiry_timestamp_seconds)
          ) - time() < 2 * 86400
        for: 5m
        labels: {severity: critical}
        annotations: *certificate

      - alert: SynaxisLeaderChanges
        expr: max by (cluster, namespace, job) (increase(synaxis_consensus_leader_changes_total[10m]) unless on (cluster, namespace, job, instance) synaxis:target:gateway) > 20
        labels: {severity: warning}
        annotations:
          summary: leaders of cluster {{ or $labels.cluster $labels.job }} change all the time
          description: Look for a slow disk, a busy machine or a bad network.
          runbook_url: *runbook

      - alert: SynaxisPeerSlow
        expr: (synaxis_peer_round_trip_seconds or max by (cluster, namespace, job) (synaxis_gateway_round_trip_seconds)) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.instance "a gateway" }} waits {{ $value | humanizeDuration }} for an answer of {{ or $labels.peer "a member" }}'
          description: Every write waits as long, and leaders may change. Look at the network between the two.
          runbook_url: *runbook

      - alert: SynaxisDiskSlow
        expr: histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le) (rate(synaxis_wal_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: an fdatasync of {{ $labels.instance }} takes {{ $value | humanizeDuration }}
          description: Writes may wait for it. Give the log a disk of its own.
          runbook_url: *runbook

      - alert: SynaxisDiskVerySlow
        expr: histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le) (rate(synaxis_wal_fsync_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: an fdatasync of {{ $labels.instance }} takes {{ $value | humanizeDuration }}
          description: Look at the disk for errors; stop the node if it is about to fail.
          runbook_url: *runbook

      # A sync that never ends does not appear in the histogram. The second part catches a stall between two scrapes.
      - alert: SynaxisDiskStalled
        expr: synaxis_wal_stalled == 1 or increase(synaxis_wal_stalls_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: the disk of {{ $labels.instance }} has stalled
          description: A write to the log took more than 2 s, or still hangs. Check the device or its storage service.
          runbook_url: *runbook

      - alert: SynaxisDiskFillsUp
        expr: |
          (synaxis_disk_headroom_bytes < 256 * 1024 * 1024
            or synaxis_disk_headroom_bytes < (synaxis_disk_headroom_bytes offset 1h - synaxis_disk_headroom_bytes) * 4)
          unless synaxis_wal_space_low == 1 unless on (cluster, namespace, job, instance) synaxis:target:gateway
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: the disk of {{ $labels.instance }} has room for only {{ $value | humanize1024 }}B more
          description: It is nearly full, or will be within four hours at the rate of the last hour. Delete data or enlarge the volume.
          runbook_url: *runbook

      - alert: SynaxisDiskFull
        expr: synaxis_wal_space_low == 1
        labels: {severity: critical}
        annotations:
          summary: the disk of {{ $labels.instance }} is full
          description: Writes are refused unless a majority has room. Make room; it goes on by itself.
          runbook_url: *runbook

      - alert: SynaxisRequestsFail
        expr: sum by (cluster, namespace, job) (rate(synaxis_requests_total{status=~"loading|noquorum|uncertain|busy|full|oom"}[5m])) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: cluster {{ or $labels.cluster $labels.job }} cannot do {{ $value | humanize }} requests a second
          description: The other alerts say why. If there is none, the clients ask for more than the cluster can do.
          runbook_url: *runbook

      # Every gateway reports to every member, so these alerts take the highest figure, and need no scraping of gateways.
      - alert: SynaxisGatewayRequestsFail
        expr: max by (cluster, namespace, job) (rate(synaxis_gateway_failed_requests_total[5m])) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value | humanize }} requests a second fail at the gateways of cluster {{ or $labels.cluster $labels.job }}'
          description: INFO synaxis at a member says at which. If no other alert says why, check their network and their logs.
          runbook_url: *runbook

      # A member does not count broken links to a peer that it cannot reach either. The second part covers such a peer,
      # because it has fewer gateways linked than another member.
      - alert: SynaxisGatewayLinkBroken
        expr: |
          max by (cluster, namespace, job, peer) (synaxis_gateway_broken_links) > 0
            or max by (cluster, namespace, job, peer) (label_replace(
              max by (cluster, namespace, job) (min_over_time(synaxis_gateway_links[2m]))
                - on (cluster, namespace, job) group_right max_over_time(synaxis_gateway_links[2m])
                and on (cluster, namespace, job, instance) synaxis:target:member,
              "peer", "$1", "node_id", "(.+)")) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} gateways of cluster {{ or $labels.cluster $labels.job }} have no direct link to {{ $labels.peer }}'
          description: INFO synaxis at a member says which. Check the network and the firewall between them, and the member's log.
          runbook_url: *runbook

      - alert: SynaxisGatewayUsesOldSecret
        expr: max by (cluster, namespace, job) (synaxis_gateway_old_secret_links) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} gateways of cluster {{ or $labels.cluster $labels.job }} still use the old secret'
          description: Give them the new GATEWAY_SECRET before you remove GATEWAY_SECRET_OLD. INFO synaxis at a member says which.
          runbook_url: *runbook

      - alert: SynaxisGatewayReleaseDiffers
        expr: |
          max by (cluster, namespace, job, version) (synaxis_gateway_releases)
            unless on (cluster, namespace, job, version) (synaxis_build_info and on (cluster, namespace, job, instance) synaxis:target:member)
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} gateways of cluster {{ or $labels.cluster $labels.job }} run release {{ $labels.version }}, which no member runs'
          description: Finish the upgrade. A gateway keeps its release until it is restarted.
          runbook_url: *runbook

      # The label via keeps a member's own series apart from its share of the gateways' requests.
      - alert: SynaxisLockWaits
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, job, le) (
            (rate(synaxis_operation_latency_seconds_bucket{operation="lock_acquire"}[5m])
              unless on (cluster, namespace, job, instance) synaxis_reports_to_members == 1)
              or label_replace(rate(synaxis_via_gateway_operation_latency_seconds_bucket{operation="lock_acquire"}[5m]), "via", "gateway", "", "")
          )) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: callers wait {{ $value | humanizeDuration }} for locks in cluster {{ or $labels.cluster $labels.job }}
          description: Somebody holds a lock for long, or many want the same one. LOCK.WAITGRAPH shows who waits for whom.
          runbook_url: *runbook

      - alert: SynaxisKeysFillMemory
        expr: |
          synaxis_cache_memory_bytes > 0.8 * synaxis_cache_memory_bound_bytes
            unless on (cluster, namespace, job) increase(synaxis_cache_memory_evicted_total[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has little room for more keys'
          description: Writes will be answered with -OOM. Delete keys, give them times to live, or raise CACHE_MEMORY.
          runbook_url: *runbook

      - alert: SynaxisCeilingReached
        expr: max by (cluster, namespace, job) (increase(synaxis_ceiling_reached_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: a script or transaction in cluster {{ or $labels.cluster $labels.job }} was stopped, and may be half done
          description: The log event "ceiling" names the script. Check its keys, and fix it or raise WORK_CEILING or SCRIPT_MEMORY.
          runbook_url: *runbook

      - alert: SynaxisMemoryNearLimit
        expr: |
          process_resident_memory_bytes / on (cluster, namespace, job, instance) (synaxis_memory_limit_bytes > 0) > 0.9
            or max by (cluster, namespace, job) (synaxis_gateway_memory_ratio) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.instance "a gateway" }} uses {{ $value | humanizePercentage }} of the memory that its machine or container allows'
          description: The kernel may kill the node. Give it more memory, or lower CACHE_MEMORY, CACHE_SIZE or CLIENT_MEMORY.
          runbook_url: *runbook

      - alert: SynaxisClientsDoNotRead
        expr: |
          synaxis_client_bytes > 0.75 * (synaxis_client_bound_bytes > 0)
            or max by (cluster, namespace, job) (synaxis_gateway_client_memory_ratio) > 0.75
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.instance }}clients of {{ $labels.instance }} have not read {{ $value | humanize1024 }}B of answers
            {{- else }}unread answers take {{ $value | humanizePercentage }} of a gateway's CLIENT_MEMORY{{ end }}
          description: The log names the connection that is closed at CLIENT_MEMORY.
          runbook_url: *runbook

      # A partition's count moves to another node's series when its leader changes, so the trend is taken from the sum.
      - alert: SynaxisConsumersBehind
        expr: |
          sum by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_ready) > 1e5
            and deriv(sum by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_ready)[15m:1m]) > 0
            unless max by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_paused) == 1
            unless max by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_limited) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.consumer_group }} is {{ $value | humanize }} messages behind in {{ $labels.topic }}, and falls further behind'
          description: Start more consumers; a topic with more partitions takes more. QUEUE.LAG says which partition it is.
          runbook_url: *runbook

      - alert: SynaxisMessagesWait
        expr: |
          max by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_oldest_ready_seconds) > 3600
            unless max by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_paused) == 1
            unless max by (cluster, namespace, job, topic, consumer_group) (synaxis_queue_group_limited) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'a message in {{ $labels.topic }} has been ready for {{ $labels.consumer_group }} for {{ $value | humanizeDuration }}'
          description: Start consumers, or remove an unused consumer group with QUEUE.FORGET.
          runbook_url: *runbook

      - alert: SynaxisQueuesFillMemory
        expr: synaxis_queue_memory_bytes > 0.8 * (synaxis_queue_memory_bound_bytes > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has used more than 80 % of QUEUE_MEMORY'
          description: Publishes will fail with -OOM. Discard dead letters, cancel delayed messages, or raise QUEUE_MEMORY.
          runbook_url: *runbook

      # A database at its limit alternates between full and not full, so recent refusals count too. The topic is no label,
      # because the alert would start over whenever another topic becomes the largest.
      - alert: SynaxisDatabaseFull
        expr: |
          max by (cluster, namespace, job, db, resource) (synaxis_database_full) == 1
            or sum by (cluster, namespace, job, db, resource) (increase(synaxis_database_refused_total[2m])) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            database {{ $labels.db }} is full ({{ $labels.resource }}
            {{- if match "queues|disk" $labels.resource }}
            {{- with printf "synaxis_database_largest_topic{cluster=%q,namespace=%q,job=%q,db=%q}" $labels.cluster $labels.namespace $labels.job $labels.db | query -}}
            , largest topic {{ . | first | label "topic" }}{{ end }}{{ end }})
          description: Its writes fail with -OOM or -FULL. Drain it, or raise its quota or the limit of the nodes.
          runbook_url: *runbook

      - alert: SynaxisQueueGrows
        expr: |
          sum by (cluster, namespace, job) (synaxis_queue_size) > 1e6
            and deriv(sum by (cluster, namespace, job) (synaxis_queue_size)[15m:1m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanize }} messages wait in cluster {{ or $labels.cluster $labels.job }}, and there are more and more'
          description: Consumers are missing, too slow, or held back by QUEUE.LIMIT. The disk will be full some day.
          runbook_url: *runbook

      - alert: SynaxisDeadLetters
        expr: sum by (cluster, namespace, job) (increase(synaxis_queue_dead_letters_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: messages die in cluster {{ or $labels.cluster $labels.job }}
          description: QUEUE.DLQ shows the reasons; when the cause is gone, QUEUE.REDRIVE sends them again.
          runbook_url: *runbook
