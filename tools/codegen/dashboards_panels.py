"""Defines the panels of each Grafana dashboard. A panel's description says what to do when it looks bad.

dashboards.py generates the dashboard files from these definitions, and explains the selectors {@} and {#}.
"""
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Row:
    title: str


@dataclass(frozen=True)
class Panel:
    title: str
    text: str
    queries: tuple[tuple[str, str], ...]  # (PromQL query, legend) pairs
    unit: str = 'short'
    kind: str = 'timeseries'
    width: int = 8
    height: int = 7
    stacked: bool = False
    bounds: tuple[float, ...] = ()  # warning and critical thresholds
    words: dict[str, tuple[str, str]] = field(default_factory=dict)  # value -> (display text, colour)
    columns: dict[str, str] = field(default_factory=dict)  # tables only: label -> column heading
    nothing: str = ''  # tables only: the text shown when there are no rows


# The metrics in which the members count the requests of gateways.
VIA_GATEWAYS = {'synaxis_requests_total': 'synaxis_via_gateway_requests_total',
                'synaxis_operation_latency_seconds_bucket': 'synaxis_via_gateway_operation_latency_seconds_bucket'}


def plus(first: str, second: str) -> str:
    """Returns the sum of two queries, or only the first if the second has no result."""
    return f'({first} + {second} or {first})'


def summed(query: str, *labels: str) -> str:
    by = ', '.join(label for label in labels if label)
    return f'sum{f" by ({by})" if by else ""} ({query})'


def rate(metric: str, by: str = '', of: str = '') -> str:
    """Returns the query for a counter's summed rate, grouped by `by`. `of` adds matchers and starts with a comma."""
    own = summed(f'rate({metric}{{@{of}}}[$__rate_interval])', by)
    if metric not in VIA_GATEWAYS:
        return own
    # Only the second part keeps the label instance, so `or` drops nothing from it.
    passed = summed(f'rate({VIA_GATEWAYS[metric]}{{@{of}}}[$__rate_interval])', by, 'instance')
    return summed(f'{own} or {passed}', by)


def quantile(share: float, metric: str, by: str = '', of: str = '') -> str:
    return f'histogram_quantile({share}, {rate(f"{metric}_bucket", f"{by}, le" if by else "le", of)})'


def total(metric: str, by: str = '') -> str:
    return summed(f'{metric}{{@}}', by)


def when(condition: str, query: str) -> str:
    """Returns a query that has no result unless `condition` has one."""
    return f'({query}) and on () ({condition})'


def held(metric: str, by: str = '') -> str:
    """Returns the total of a gauge that only leaders export. It has no result while a group's part is missing."""
    return when(ALL_LEADERS, total(metric, by))


def largest(metric: str, by: str) -> str:
    """Returns the ten largest sums of a gauge that only leaders export, or nothing while a group's part is missing."""
    return when(ALL_LEADERS, f'topk(10, {total(metric, f"{CLUSTER}, {by}")})')


def number(title: str, text: str, query: str, needs: str, unit: str = 'short', bounds: tuple[float, ...] = (),
           words: dict[str, tuple[str, str]] | None = None, width: int = 4) -> Panel:
    """Returns a panel that shows a single number.

    `needs` is the condition under which the query sees all the data that it needs. Otherwise the number is unknown,
    unless the available data already reaches the first bound: a partial result may look bad, but never good.
    """
    shown = when(needs, query) if needs else query
    if needs and bounds:
        shown = f'({query}) >= {bounds[0]} or {shown}'
    return Panel(title, text, ((shown, ''),), unit=unit, kind='stat', width=width, height=4, bounds=bounds, words=words or {})


def hour(metric: str) -> str:
    """Returns the query for a counter's total increase in the last hour."""
    return f'sum (increase({metric}{{@}}[1h]))'


def of_nodes(query: str) -> str:
    """Restricts a query for process_* metrics, which other programs export too, to Synaxis nodes."""
    return f'{query} and on ({CLUSTER}, instance) synaxis_build_info{{@}}'


def of_gateways(query: str, by: str = '') -> str:
    """Returns the total of a figure about gateways. Each reports to every member, so a cluster's highest value counts."""
    return f'sum by ({by}) (max by ({CLUSTER}, {by}) ({query}))' if by else f'sum(max by ({CLUSTER}) ({query}))'


# The labels that identify a cluster, as in the alert rules.
CLUSTER = 'cluster, namespace, job'
NODES = 'synaxis_cluster_nodes{#}'
# The alert rules record this series. It outlasts the metrics of a cluster whose nodes are all down.
MEMBERS = 'synaxis:cluster:members{#}'
MISSING = f'sum(clamp_min(max by ({CLUSTER}) ({NODES}) - count by ({CLUSTER}) ({NODES}), 0) or {MEMBERS})'
LEADERLESS = f'min by ({CLUSTER}) (synaxis_consensus_groups_without_leader{{#}})'
UNREACHABLE = 'sum(clamp_min(synaxis_cluster_nodes{@} - synaxis_cluster_nodes_alive{@}, 0))'

# Each of these conditions has a result only if it holds for every selected cluster: some node reports, every member
# reports, or every group has exactly one leader that reports.
ALL_CLUSTERS = f'min(count by ({CLUSTER}) ({NODES}) or 0 * {MEMBERS}) > 0'
ALL_NODES = f'{MISSING} == 0'
ALL_LEADERS = (f'min((sum by ({CLUSTER}) (synaxis_consensus_groups_led{{#}}) == bool max by ({CLUSTER}) (synaxis_consensus_groups{{#}}))'
               f' * ({LEADERLESS} == bool 0) or 0 * {MEMBERS}) == 1')

PROBLEMS = [f'{MISSING} > 0', f'{UNREACHABLE} > 0', 'synaxis_ready{@} == 0', 'synaxis_consensus_groups_without_leader{@} > 0',
            'synaxis_replica_diverged{@} > 0', 'synaxis_replica_disputed_groups{@} > 0', 'synaxis_wal_space_low{@} > 0',
            'synaxis_database_full{@} > 0', 'ALERTS{#,alertname=~"Synaxis.*",alertstate="firing"}']
TROUBLE = f'count({" or ".join(PROBLEMS)}) or {ALL_NODES}'
LAG = 'synaxis_consensus_replica_lag_entries{#}'
# A cluster without a known backup counts as backed up in 1970, so that another cluster's backup cannot hide it.
# A single node's report counts only where the recording rules, which need more than a third of the nodes, are not installed.
BACKUP_AGE = (f'max(clamp_min(time() - (max by ({CLUSTER}) (synaxis:cluster:last_backup_timestamp_seconds{{#}})'
              f' or 0 * max by ({CLUSTER}) (synaxis:cluster:last_seen_timestamp_seconds{{#}})'
              f' or max by ({CLUSTER}) (synaxis_backup_last_success_timestamp_seconds{{#}}) or 0 * max by ({CLUSTER}) ({NODES})), 0))')
EXPIRING = plus('sum((synaxis_tls_chain_expiry_timestamp_seconds{@} - time() < bool 14 * 86400) or 0 * synaxis_build_info{@})',
                f"sum({of_gateways('synaxis_gateway_tls_chain_expiry_timestamp_seconds{@} - time() < bool 14 * 86400', 'part')})")
COVERAGE = Panel('Metrics coverage',
                 'While a node does not report, the rates below omit it, and figures that depend on it are unknown or marked as partial.',
                 ((MISSING, ''),), kind='stat', width=24, height=3,
                 words={'0': ('All nodes report', 'green'), '1+': ('Nodes are missing', 'red')})
CONSUMER_GROUP = f'{CLUSTER}, topic, consumer_group'
GROUP_LEGEND = '{{topic}} / {{consumer_group}}'
GATEWAY_READS = rate('synaxis_via_gateway_requests_total', of=',operation="cache_read"')
GATEWAY_HITS, GATEWAY_MISSES = rate('synaxis_via_gateway_cache_hits_total'), rate('synaxis_via_gateway_cache_misses_total')
COPY_READS = f'({GATEWAY_HITS} + {GATEWAY_MISSES})'
# Hits and misses count keys, of which one request can read many, so the difference may be negative.
OTHER_GATEWAY_READS = f'(clamp_min({GATEWAY_READS} - {COPY_READS}, 0) or {GATEWAY_READS})'
HITS, MISSES = plus(rate('synaxis_cache_hits_total'), GATEWAY_HITS), plus(rate('synaxis_cache_misses_total'), GATEWAY_MISSES)
READS = f'({HITS} + {MISSES} + {OTHER_GATEWAY_READS})'
HIT_RATIO = f'{HITS} / {READS}'
HEALTH = {'0': ('Healthy', 'green'), '1+': ('Unhealthy', 'red')}
READY = {'0': ('not ready', 'red'), '1': ('ready', 'green')}

OVERVIEW: list[Panel | Row] = [
    number('Cluster health',
           'Green while every node reports, is ready and reaches all others, every group has a leader, and no alert is '
           'firing. Otherwise the panels below show why.',
           TROUBLE, '', words=HEALTH, width=8),
    number('Nodes not ready',
           'A node is ready when it is a member, has caught up, knows the leaders and can write. GET /readyz?verbose on '
           'the node shows which check fails. During an election, all nodes may briefly be not ready.',
           'sum(1 - synaxis_ready{@})', ALL_NODES, bounds=(1,)),
    number('Groups without a leader',
           'Data in such a group cannot be written. Start the missing nodes; synaxis status names the group.',
           f'sum({LEADERLESS})', ALL_CLUSTERS, bounds=(1,)),
    number('Requests',
           'Client requests per second, on all nodes and gateways.',
           rate('synaxis_requests_total'), ALL_NODES, unit='reqps'),
    number('Failed requests',
           'Requests that failed because of the cluster: no leader, no quorum, no memory or disk space, or overload. '
           'Client errors are not included.',
           rate('synaxis_requests_total', of=',status=~"loading|noquorum|uncertain|busy|full|oom"'), ALL_NODES, unit='reqps', bounds=(0.1, 1)),
    number('Nodes not reporting',
           'Members that are down, or that cannot be scraped. Figures that depend on them are unknown or marked as '
           'partial.',
           MISSING, '', bounds=(1,), width=5),
    number('Unreachable peers',
           'Each node counts the members that it cannot reach, so one broken link counts twice. synaxis status names '
           'them.',
           UNREACHABLE, ALL_NODES, bounds=(1,), width=5),
    number('Diverged replicas',
           'Nodes that have stopped serving because their state has diverged, or that disagree with other replicas. See '
           'docs/recovery.md.',
           'sum(synaxis_replica_diverged{@} + synaxis_replica_disputed_groups{@} > bool 0)', ALL_NODES, bounds=(1,), width=5),
    number('Expiring certificates',
           'Leaf, intermediate and CA certificates that expire within 14 days, counted on each node, and once for all '
           'gateways. Renew them and replace the files.',
           EXPIRING, ALL_NODES, bounds=(1,), width=5),
    number('Age of the last backup',
           'The time since synaxis backup last succeeded. Nodes forget this when they restart, but the Prometheus rules '
           'keep it.',
           BACKUP_AGE, ALL_CLUSTERS, unit='s', bounds=(25 * 3600, 49 * 3600), words={'1000000000+': ('None known', 'orange')}),
    Panel('Node readiness',
          'Whether each node was ready. A gap means that the node could not be scraped, because it was down or '
          'unreachable.',
          (('synaxis_ready{@}', '{{instance}}'),), kind='state-timeline', width=14, words=READY),
    Panel('Alerts',
          'The alerts of the Prometheus rules. A pending alert has not lasted long enough to fire. docs/monitoring.md '
          'says what to do about each.',
          (('ALERTS{#,alertname=~"Synaxis.*"}', ''),), kind='table', width=10, nothing='No alerts reported',
          columns={'alertname': 'Alert', 'alertstate': 'State', 'severity': 'Severity', 'cluster': 'Cluster', 'namespace': 'Namespace', 'job': 'Job',
                   'instance': 'Node'}),
    Row('Client requests'),
    Panel('Requests by operation',
          'lock_read, queue_read and cache_read are read-only operations.',
          ((rate('synaxis_requests_total', 'operation'), '{{operation}}'),), unit='reqps', stacked=True),
    Panel('Errors',
          'By error code, which docs/errors.md explains. locked and timeout are normal when locks are contended.',
          ((rate('synaxis_requests_total', 'status', ',status!="ok"'), '{{status}}'),), unit='reqps'),
    Panel('Request latency (p99)',
          'The 99th percentile. lock_acquire and consume include the time for which the client chose to block. If all '
          'operations slow down together, check the disk latency below.',
          ((quantile(0.99, 'synaxis_operation_latency_seconds', 'operation'), '{{operation}}'),), unit='s'),
    Row('Services'),
    Panel('Locks',
          'Held locks, and requests that are waiting for one. The Locks dashboard has details.',
          ((held('synaxis_active_locks', 'lock_type'), 'held {{lock_type}}'), (held('synaxis_lock_waiters'), 'waiting'))),
    Panel('Messages',
          'Messages that are waiting for a consumer, and dead letters. The Queues dashboard has details.',
          ((held('synaxis_queue_backlog'), 'waiting'), (held('synaxis_queue_dead'), 'dead letters'))),
    Panel('Cache hit ratio',
          "The share of reads that were served from a cached copy. A miss asks the leader of the key's group, as does "
          'a read through a gateway that keeps no copies. The Cache dashboard has details.',
          ((HIT_RATIO, 'hit ratio'),), unit='percentunit'),
    Row('Resources'),
    Panel('CPU',
          'As a share of one core. The event loop can use at most 100%; anything above that is used by background '
          'threads.',
          ((of_nodes('rate(process_cpu_seconds_total{@}[$__rate_interval])'), '{{instance}}'),), unit='percentunit'),
    Panel('Memory',
          'Resident memory. It holds keys (CACHE_MEMORY), cached copies (CACHE_SIZE), locks and client buffers '
          '(CLIENT_MEMORY).',
          ((of_nodes('process_resident_memory_bytes{@}'), '{{instance}}'),), unit='bytes'),
    Panel('Disk sync latency (p99)',
          'The duration of fdatasync, for which every write waits. More than 100 ms causes leader changes: give the log '
          'its own disk.',
          ((quantile(0.99, 'synaxis_wal_fsync_seconds', 'instance'), '{{instance}}'),), unit='s'),
    Panel('Connections',
          'Client connections over RESP and HTTP. MAXCLIENTS limits them on each node and gateway.',
          (('sum by (instance) (synaxis_connections{@})', '{{instance}}'), (of_gateways('synaxis_gateway_connections{@}'), 'all gateways')), width=12),
    Panel('Gateways',
          'Each gateway links to every member, directly or through another one, so the lines should coincide.',
          (('synaxis_gateway_links{@}', '{{instance}}'),), width=12),
    Panel('Failed requests at gateways',
          'Requests that failed because of the cluster or the network, as the gateways report them to the members. INFO '
          'synaxis at a member lists them by gateway.',
          ((of_gateways('rate(synaxis_gateway_failed_requests_total{@}[$__rate_interval])'), 'failed'),), unit='reqps'),
    Panel('Gateway problems',
          'Missing direct links to running members, and gateways that still use GATEWAY_SECRET_OLD, are not ready or '
          'have reached MAXCLIENTS.',
          ((f"sum({of_gateways('synaxis_gateway_broken_links{@}', 'peer')})", 'broken links'),
           (of_gateways('synaxis_gateway_old_secret_links{@}'), 'old secret'),
           (of_gateways('synaxis_gateway_not_ready{@}'), 'not ready'),
           (of_gateways('synaxis_gateway_at_maxclients{@}'), 'at MAXCLIENTS'))),
    Panel('Gateways by release',
          'A gateway runs its old release until it is restarted.',
          ((of_gateways('synaxis_gateway_releases{@}', 'version'), '{{version}}'),), stacked=True),
]

LOCKS: list[Panel | Row] = [
    COVERAGE,
    number('Held',
           'Held locks. A shared lock counts once for each holder.',
           total('synaxis_active_locks'), ALL_LEADERS),
    number('Waiting',
           'Requests that are waiting for a lock. LOCK.WAITGRAPH shows who waits for whom.',
           total('synaxis_lock_waiters'), ALL_LEADERS),
    number('Sessions',
           'Sessions, each of which keeps its locks alive with a single heartbeat.',
           total('synaxis_sessions'), ALL_LEADERS),
    number('Deadlocks, last hour',
           'Requests that were refused because waiting would have caused a deadlock. The error names the cycle. Acquire '
           'locks in a consistent order, or all at once with LOCK.ACQUIREALL.',
           hour('synaxis_lock_deadlocks_total'), ALL_LEADERS, bounds=(1, 100)),
    number('Expired, last hour',
           'Locks and sessions that expired because they were not renewed: a client crashed, paused, or held a lock for '
           'longer than its TTL.',
           hour('synaxis_lock_expirations_total'), ALL_LEADERS, bounds=(1, 100)),
    number('Force-released, last hour',
           "Locks released by LOCK.FORCE. The leader's log records who did it, and why.",
           hour('synaxis_lock_forced_total'), ALL_LEADERS, bounds=(1,)),
    Panel('Acquire latency',
          'The time from LOCK.ACQUIRE to its reply. High latency with few waiters means that a lock is held for a long '
          'time.',
          ((quantile(0.5, 'synaxis_operation_latency_seconds', of=',operation="lock_acquire"'), 'median'),
           (quantile(0.99, 'synaxis_operation_latency_seconds', of=',operation="lock_acquire"'), 'p99')), unit='s', width=12),
    Panel('Replies by status',
          'The replies to lock and session commands. locked: the lock was held and the client did not wait. stale: the '
          'client no longer held the lock.',
          ((rate('synaxis_requests_total', 'status', ',operation=~"lock_.*|session"'), '{{status}}'),), unit='reqps', width=12),
    Panel('Grants and releases',
          'These are normally equal. More grants than releases means that locks expire instead of being released.',
          ((rate('synaxis_lock_grants_total'), 'granted'), (rate('synaxis_lock_releases_total'), 'released')), unit='ops'),
    Panel('Failed waits',
          'timed out: the lock was not granted within WAIT. deadlock: the request was refused immediately.',
          ((rate('synaxis_lock_timeouts_total'), 'timed out'), (rate('synaxis_lock_deadlocks_total'), 'deadlock')), unit='ops'),
    Panel('Locks lost',
          'expired: not renewed in time. forced: released by LOCK.FORCE. stale: a client used a lock that it had lost, '
          'and was refused.',
          ((rate('synaxis_lock_expirations_total'), 'expired'), (rate('synaxis_lock_forced_total'), 'forced'), (rate('synaxis_lock_stale_total'), 'stale')),
          unit='ops'),
    Panel('Held',
          'Held locks by mode.',
          ((held('synaxis_active_locks', 'lock_type'), '{{lock_type}}'),), stacked=True),
    Panel('Waiting',
          'A steady rise means that a holder is stuck, or that a lock is too coarse.',
          ((held('synaxis_lock_waiters'), 'requests'),)),
    Panel('Lock memory',
          'The memory of the lock tables on each node.',
          (('synaxis_lock_state_bytes{@}', '{{instance}}'),), unit='bytes'),
]

QUEUES: list[Panel | Row] = [
    COVERAGE,
    number('Waiting',
           'Messages that some consumer group could receive now. Entries of a stream without consumer groups do not '
           'count, and neither do the jobs of libraries such as BullMQ.',
           total('synaxis_queue_backlog'), ALL_LEADERS),
    number('In flight',
           'Messages that were delivered, and are neither acknowledged nor timed out.',
           total('synaxis_queue_in_flight'), ALL_LEADERS),
    number('Dead letters',
           'Messages that failed too often. QUEUE.DLQ shows the reasons, and QUEUE.REDRIVE requeues them.',
           total('synaxis_queue_dead'), ALL_LEADERS, bounds=(1, 1000)),
    number('Idle consumers',
           'Consumers that are blocked waiting for messages. If some are idle and no message is waiting, they are '
           'keeping up.',
           total('synaxis_queue_waiting') + ' + ' + of_gateways('synaxis_gateway_queue_waiting{@}'), ALL_LEADERS),
    number('Topics',
           'Topics and streams.',
           total('synaxis_queue_topics'), ALL_LEADERS),
    number('Consumer group members',
           'Consumers that have been active within their TTL.',
           total('synaxis_queue_consumer_group_members'), ALL_LEADERS),
    Panel('Message rates',
          'With one consumer group, the three rates are equal while consumers keep up.',
          ((rate('synaxis_queue_published_total'), 'published'),
           (rate('synaxis_queue_deliveries_total'), 'delivered'),
           (rate('synaxis_queue_acked_total'), 'acknowledged')), unit='ops', width=12),
    Panel('Ready messages',
          'Messages that could be delivered now, for the ten consumer groups with the most. If their number rises, add '
          'consumers.',
          ((largest('synaxis_queue_group_ready', 'topic, consumer_group'), GROUP_LEGEND),), width=12),
    Panel('Oldest ready message',
          'For how long it has waited for a consumer, by consumer group.',
          ((when(ALL_LEADERS, f'topk(10, max by ({CONSUMER_GROUP}) (synaxis_queue_group_oldest_ready_seconds{{@}}))'), GROUP_LEGEND),),
          unit='s', width=12),
    Panel('Delayed messages',
          'Messages that wait for their delay or backoff, by consumer group.',
          ((largest('synaxis_queue_group_delayed', 'topic, consumer_group'), GROUP_LEGEND),), width=12),
    Panel('Largest topics',
          'By stored messages. The series without a name is the sum of all topics beyond the hundred largest.',
          ((largest('synaxis_queue_size', 'topic'), '{{topic}}'),), width=12),
    Panel('Busiest topics',
          'By publish rate.',
          ((f"topk(10, {rate('synaxis_queue_topic_published_total', f'{CLUSTER}, topic')})", '{{topic}}'),), unit='ops', width=12),
    Panel('Failed deliveries',
          'redelivered: a consumer died, or exceeded the visibility timeout. rejected: by QUEUE.NACK. dead-lettered: '
          'after MAXDELIVER attempts.',
          ((rate('synaxis_queue_redeliveries_total'), 'redelivered'),
           (rate('synaxis_queue_nacked_total'), 'rejected'),
           (rate('synaxis_queue_dead_letters_total'), 'dead-lettered')), unit='ops'),
    Panel('Dead letters',
          'By consumer group.',
          ((largest('synaxis_queue_group_dead', 'topic, consumer_group'), '{{topic}} / {{consumer_group}}'),)),
    Panel('In flight',
          'By consumer group. A value near COUNT times the number of consumers means that they are busy. A high value '
          'without acknowledgements means that they are stuck.',
          ((largest('synaxis_queue_group_in_flight', 'topic, consumer_group'), '{{topic}} / {{consumer_group}}'),)),
    Panel('Rebalances',
          'Partitions are reassigned whenever a consumer joins or leaves. Many expired consumers mean that they pause '
          'for longer than their TTL.',
          ((rate('synaxis_queue_rebalances_total'), 'rebalances'), (rate('synaxis_queue_members_expired_total'), 'expired consumers')), unit='ops'),
    Panel('Late, duplicate and expired messages',
          'late: acknowledged after the visibility timeout, so the work may have been done twice. duplicate: published '
          'again with the same ID, and stored once. expired: deleted by RETENTION or MAXAGE before every consumer group '
          'had received it.',
          ((rate('synaxis_queue_stale_receipts_total'), 'late'),
           (rate('synaxis_queue_duplicates_total'), 'duplicate'),
           (rate('synaxis_queue_expired_total'), 'expired')), unit='ops'),
    Panel('Stored bytes',
          'The size of the stored messages, which every replica keeps on disk.',
          ((held('synaxis_queue_bytes'), 'messages'),), unit='bytes'),
    Panel('Paused or limited consumer groups',
          'The value is 1 from QUEUE.PAUSE until QUEUE.RESUME, or while QUEUE.LIMIT holds deliveries back.',
          ((when(ALL_LEADERS, f'topk(10, max by ({CONSUMER_GROUP}) (synaxis_queue_group_paused{{@}}))'), GROUP_LEGEND),
           (when(ALL_LEADERS, f'topk(10, max by ({CONSUMER_GROUP}) (synaxis_queue_group_limited{{@}}))'), GROUP_LEGEND + ' (limited)')),
          width=12),
    Panel('Queue memory',
          'The share of QUEUE_MEMORY that each node uses. When it is full, publishes fail.',
          (('synaxis_queue_memory_bytes{@} / synaxis_queue_memory_bound_bytes{@}', '{{instance}}'),), unit='percentunit', width=12),
]

CACHE: list[Panel | Row] = [
    COVERAGE,
    number('Hit ratio',
           'The share of reads that were served from a cached copy. If it is low with many evictions, raise CACHE_SIZE. '
           'If it is low without them, keys are written about as often as they are read, or are read through gateways '
           'that keep no copies of their database.',
           HIT_RATIO, ALL_NODES, unit='percentunit'),
    number('Reads',
           'Key reads per second, on all nodes and gateways.',
           READS, ALL_NODES, unit='ops'),
    number('Keys',
           'The number of keys in all databases.',
           total('synaxis_cache_memory_keys'), ALL_LEADERS),
    number('Memory usage',
           'The highest use of CACHE_MEMORY on any node. At 100%, writes fail with OOM unless keys can be evicted: '
           'delete keys, give them a TTL, or raise the limit.',
           'max(synaxis_cache_memory_bytes{@} / (synaxis_cache_memory_bound_bytes{@} > 0))', ALL_NODES, unit='percentunit', bounds=(0.8, 0.95)),
    number('Copies evicted, last hour',
           'Cached copies that were dropped because CACHE_SIZE was full. The keys themselves are not lost.',
           hour('synaxis_cache_evictions_total'), ALL_NODES),
    number('Writes lost',
           'Writes that a node failed to flush in time. This is always 0 unless CACHE_WRITE_POLICY=back.',
           total('synaxis_cache_writes_lost_total'), ALL_NODES, bounds=(1,)),
    Panel('Hits and misses',
          "hits: served from a cached copy on a node or gateway. misses: fetched from the leader of the key's group. "
          'through gateways: other reads at gateways, such as those of databases without copies, which also ask the leader.',
          ((HITS, 'hits'), (MISSES, 'misses'), (OTHER_GATEWAY_READS, 'through gateways')),
          unit='ops', stacked=True),
    Panel('Request latency (p99)',
          'The 99th percentile. A cache hit takes less than a millisecond.',
          ((quantile(0.99, 'synaxis_operation_latency_seconds', 'operation', ',operation=~"cache_.*"'), '{{operation}}'),), unit='s'),
    Panel('Memory',
          'The memory of keys and values on each node, and its limit, CACHE_MEMORY.',
          (('synaxis_cache_memory_bytes{@}', '{{instance}}'), ('max(synaxis_cache_memory_bound_bytes{@})', 'limit')), unit='bytes'),
    Panel('Cached copies by state',
          'M: modified. E: exclusive. S: shared. I: invalid. The others are transient states, which '
          'docs/internals/cache-states.md lists.',
          ((total('synaxis_cache_lines', 'state'), '{{state}}'),), stacked=True),
    Panel('Coherence requests',
          'Requests to the leaders of groups. BusRd: fetch a copy. BusRdX and BusUpgr: get exclusive ownership. Flush: '
          'write back a modified copy. write: write through.',
          ((rate('synaxis_cache_bus_transactions_total', 'transaction'), '{{transaction}}'),), unit='ops'),
    Panel('Invalidations and evictions',
          'invalidated: another node wrote the key. downgraded: another node read it. evicted: CACHE_SIZE was full. '
          'Many invalidations and downgrades mean that several nodes write the same keys.',
          ((rate('synaxis_cache_invalidations_total'), 'invalidated'),
           (rate('synaxis_cache_downgrades_total'), 'downgraded'),
           (rate('synaxis_cache_evictions_total'), 'evicted')), unit='ops'),
    Panel('Size of cached copies',
          'On each node. CACHE_SIZE limits it.',
          (('synaxis_cache_bytes{@}', '{{instance}}'),), unit='bytes'),
    Panel('Unresponsive nodes',
          'overdue: a write had to wait for the cache lease of a node that did not acknowledge an invalidation. That '
          'node is paused, overloaded or unreachable. expired leases: cache leases that were not renewed.',
          ((rate('synaxis_cache_acks_overdue_total'), 'overdue'), (rate('synaxis_cache_lease_expiries_total'), 'expired leases')), unit='ops'),
    Panel('Expired keys',
          'Keys that were deleted because their TTL expired.',
          ((rate('synaxis_cache_memory_expired_total'), 'expired'),), unit='ops'),
    Row('Copies at gateways'),
    Panel('Hits and misses at gateways',
          'Reads of keys in the databases that have gateway-copies turned on. A miss asks the leader, because the key '
          'was written within the last second, is not copied yet, or the gateway has no lease.',
          ((GATEWAY_HITS, 'hits'), (GATEWAY_MISSES, 'misses')), unit='ops', stacked=True),
    Panel('Waits for silent gateways',
          'Writes waited up to 0.2 s for a gateway that had a copy and did not answer. The log of the node shown names '
          'that gateway.',
          ((rate('synaxis_cache_gateway_waits_total', 'instance'), '{{instance}}'),), unit='ops'),
    Panel('Leases of gateways',
          'A gateway has one lease for each Raft group whose copies it has read in the last 2 s.',
          ((total('synaxis_cache_gateway_leases'), 'leases'),)),
]

CONSENSUS: list[Panel | Row] = [
    COVERAGE,
    number('Groups without a leader',
           'Data in such a group cannot be written.',
           f'sum({LEADERLESS})', ALL_CLUSTERS, bounds=(1,)),
    number('Leader changes, last hour',
           'The highest count of any node. A restart causes a few. More than that indicates a slow disk, an overloaded '
           'machine or an unreliable network.',
           'max(increase(synaxis_consensus_leader_changes_total{@}[1h]))', ALL_NODES, bounds=(20, 100)),
    number('Largest replication lag',
           'The committed entries that a follower lacks, as measured by its leader. A restarted node catches up within '
           'seconds. If it never does, its disk is too slow.',
           f'max({LAG} or 0 * ({NODES} == 1))', f'{ALL_LEADERS} and {UNREACHABLE} == 0', bounds=(1000, 100000)),
    number('Disk sync latency (p99)',
           'The duration of fdatasync on the slowest node. More than 100 ms causes leader changes.',
           f"max({quantile(0.99, 'synaxis_wal_fsync_seconds', 'instance')})", ALL_NODES, unit='s', bounds=(0.1, 1)),
    number('Full disks',
           'Such a node refuses writes until space is freed. See docs/recovery.md.',
           'sum(synaxis_wal_space_low{@})', ALL_NODES, bounds=(1,)),
    number('Reachable members',
           'The lowest number of members that any node can reach.',
           'min(synaxis_cluster_nodes_alive{@})', ALL_CLUSTERS),
    Panel('Groups led',
          'Leadership is normally spread evenly. It is rebalanced automatically after a restart, or immediately by '
          'CLUSTER.REBALANCE.',
          (('synaxis_consensus_groups_led{@}', '{{instance}}'),), stacked=True),
    Panel('Elections',
          'elections: a node timed out waiting for its leader. leader changes: counted by each node. view changes: '
          'their equivalent under PBFT.',
          ((rate('synaxis_consensus_elections_total'), 'elections'),
           (rate('synaxis_consensus_leader_changes_total'), 'leader changes'),
           (rate('synaxis_consensus_view_changes_total'), 'view changes')), unit='ops'),
    Panel('Replication lag',
          'For each follower, the most committed entries that it lacks in any group, as measured by the leader.',
          ((f'max by ({CLUSTER}, follower) ({LAG})', '{{follower}} {{cluster}}'),)),
    Panel('Proposals',
          'Log entries that each leader proposes. An entry can hold a batch of writes.',
          ((rate('synaxis_consensus_proposals_total', 'instance'), '{{instance}}'),), unit='ops', stacked=True),
    Panel('Batch size (p99)',
          'Entries per batch. Large batches are efficient, because many clients share one disk write.',
          ((quantile(0.99, 'synaxis_consensus_batch_entries', 'instance'), '{{instance}}'),)),
    Panel('Uncommitted entries',
          'Entries that are waiting for a quorum. A rise means that other members are slow or unreachable.',
          (('sum by (instance) (synaxis_consensus_pending_entries{@})', '{{instance}}'),)),
    Panel('Disk sync latency',
          'The median and the 99th percentile of the duration of fdatasync, over all nodes.',
          ((quantile(0.5, 'synaxis_wal_fsync_seconds'), 'median'), (quantile(0.99, 'synaxis_wal_fsync_seconds'), 'p99')), unit='s'),
    Panel('Log size',
          'The log shrinks after each snapshot. Up to three times the size of the state is normal.',
          (('synaxis_wal_size_bytes{@}', '{{instance}}'),), unit='bytes'),
    Panel('Snapshots',
          'written: a node saved the state of a group to compact its log. installed: a replica was too far behind to '
          'catch up from the log.',
          ((rate('synaxis_snapshots_total'), 'written'), (rate('synaxis_snapshot_installs_total'), 'installed')), unit='ops'),
    Panel('Peer round-trip time',
          'The slowest peer of each node, as measured by TCP. Every write takes at least one round trip.',
          (('max by (instance) (synaxis_peer_round_trip_seconds{@})', '{{instance}}'),), unit='s'),
    Panel('Peer traffic',
          'Bytes sent to other nodes.',
          ((rate('synaxis_peer_bytes_out_total', 'instance'), '{{instance}}'),), unit='Bps'),
    Panel('PBFT commit latency',
          'The time from a proposal until 2f+1 nodes have committed it.',
          ((quantile(0.5, 'synaxis_consensus_certificate_seconds'), 'median'), (quantile(0.99, 'synaxis_consensus_certificate_seconds'), 'p99')), unit='s'),
    Panel('PBFT rejected messages',
          'Messages from other nodes that were rejected, by reason. A correct node causes only the reason "time"; any '
          'other indicates a faulty or malicious node.',
          ((rate('synaxis_consensus_refused_total', 'reason'), '{{reason}}'),), unit='ops'),
]


def database_use(title: str, resource: str, text: str) -> Panel:
    """Returns a panel with each database's highest use of a resource on any node."""
    query = f'max by ({CLUSTER}, db) (synaxis_database_used_bytes{{@,resource="{resource}"}})'
    return Panel(title, text, ((query, 'database {{db}} {{cluster}}'),), unit='bytes', width=12)


DATABASES: list[Panel | Row] = [
    COVERAGE,
    number('Full databases',
           'Databases that are refused some resource. synaxis status names them, and docs/tenants.md says how to drain them.',
           f'sum(max by ({CLUSTER}, db) (synaxis_database_full{{@}}))', ALL_NODES, bounds=(1,), width=12),
    number('Refusals, last hour',
           'Requests that failed with OOM or FULL because their database was full.',
           hour('synaxis_database_refused_total'), ALL_NODES, bounds=(1,), width=12),
    Panel('Share of the limit',
          'The ten highest shares on any node. At 100%, the database is refused: drain it, or raise its quota or the setting.',
          ((f'topk(10, max by ({CLUSTER}, db, resource) (synaxis_database_used_bytes{{@}} / (synaxis_database_limit_bytes{{@}} > 0)))',
            'database {{db}} {{resource}} {{cluster}}'),), unit='percentunit', width=12),
    Panel('Refusals by database',
          'Requests that failed because their database was full.',
          ((rate('synaxis_database_refused_total', 'db, resource'), 'database {{db}} {{resource}}'),), unit='ops', width=12),
    database_use('Memory of keys', 'keys', 'It counts against CACHE_MEMORY. Delete keys, or set an eviction policy.'),
    database_use('Memory of queues', 'queues', 'It counts against QUEUE_MEMORY. Discard dead letters, or delete unused topics.'),
    database_use('Memory of locks', 'locks', 'It counts against LOCK_MEMORY. Look for locks that are never released.'),
    database_use('Data on disk', 'disk', 'Keys, locks and retained messages. Look for a topic that nobody consumes.'),
]

DASHBOARDS: dict[str, tuple[str, str, list[Panel | Row]]] = {
    'overview': ('Synaxis: Overview', 'Cluster health, client requests and resource usage.', OVERVIEW),
    'locks': ('Synaxis: Locks', 'Lock contention, latency and lost locks.', LOCKS),
    'queues': ('Synaxis: Queues', 'Message rates, consumer lag and failed deliveries.', QUEUES),
    'cache': ('Synaxis: Cache', 'Hit ratio, memory usage and cache coherence.', CACHE),
    'databases': ('Synaxis: Databases', "Each database's use of memory and disk, and its refusals.", DATABASES),
    'consensus': ('Synaxis: Consensus', 'Leadership, replication and disk latency.', CONSENSUS),
}
