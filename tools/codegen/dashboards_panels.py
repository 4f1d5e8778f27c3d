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


def rate(metric: str, by: str = '', of: str = '') -> str:
    """Returns the query for a counter's summed rate, grouped by `by`. `of` adds matchers and starts with a comma."""
    return f'sum{f" by ({by})" if by else ""} (rate({metric}{{@{of}}}[$__rate_interval]))'


def quantile(share: float, metric: str, by: str = '', of: str = '') -> str:
    return f'histogram_quantile({share}, sum by ({by}{", " if by else ""}le) (rate({metric}_bucket{{@{of}}}[$__rate_interval])))'


def total(metric: str, by: str = '') -> str:
    return f'sum{f" by ({by})" if by else ""} ({metric}{{@}})'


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
            'ALERTS{#,alertname=~"Synaxis.*",alertstate="firing"}']
TROUBLE = f'count({" or ".join(PROBLEMS)}) or {ALL_NODES}'
LAG = 'synaxis_consensus_replica_lag_entries{#}'
# A cluster without a known backup counts as backed up in 1970, so that another cluster's backup cannot hide it.
BACKUP_AGE = (f'max(clamp_min(time() - (max by ({CLUSTER}) (synaxis_backup_last_success_timestamp_seconds{{#}}'
              f' or synaxis:cluster:last_backup_timestamp_seconds{{#}}) or 0 * max by ({CLUSTER}) ({NODES})), 0))')
EXPIRING = 'sum((synaxis_tls_chain_expiry_timestamp_seconds{@} - time() < bool 14 * 86400) or 0 * synaxis_build_info{@})'
COVERAGE = Panel('Data',
                 'While nodes do not report, the rates below lack their part, and numbers that depend on them are shown as Unknown.',
                 ((MISSING, ''),), kind='stat', width=24, height=3,
                 words={'0': ('All nodes report', 'green'), '1+': ('Nodes are missing', 'red')})
HIT_RATIO = f'{rate("synaxis_cache_hits_total")} / ({rate("synaxis_cache_hits_total")} + {rate("synaxis_cache_misses_total")})'
WELL = {'0': ('All is well', 'green'), '1+': ('Look below', 'red')}
READY = {'0': ('not ready', 'red'), '1': ('ready', 'green')}

OVERVIEW: list[Panel | Row] = [
    number('Is all well?',
           'Green while every node reports, is ready and reaches all others, every group has a leader, and no alert fires. Otherwise the panels below say why.',
           TROUBLE, '', words=WELL, width=8),
    number('Nodes that are not ready',
           'A node is ready when it is a member, has caught up, knows the leaders and can write. GET /readyz?verbose on that node says what is missing; '
           'during an election it may be all of them for a moment.',
           'sum(1 - synaxis_ready{@})', ALL_NODES, bounds=(1,)),
    number('Groups without a leader',
           'What belongs to such a group cannot be written. Start the nodes that are missing; synaxis status names the group.',
           f'sum({LEADERLESS})', ALL_CLUSTERS, bounds=(1,)),
    number('Answered',
           'Requests of clients, over all nodes.',
           rate('synaxis_requests_total'), ALL_NODES, unit='reqps'),
    number('Failed',
           'Requests that the cluster could not do: no leader, no majority, no room, too much to do. Mistakes of clients are not among them.',
           rate('synaxis_requests_total', of=',status=~"loading|noquorum|uncertain|busy|full|oom"'), ALL_NODES, unit='reqps', bounds=(0.1, 1)),
    number('Nodes that do not report',
           'Members that are down, or that Prometheus cannot reach. Numbers that depend on them are shown as Unknown.',
           MISSING, '', bounds=(1,), width=5),
    number('Unreachable peers',
           'Each node counts the members that it cannot reach, so one broken link counts twice. synaxis status names them.',
           UNREACHABLE, ALL_NODES, bounds=(1,), width=5),
    number('Diverged replicas',
           'Nodes that have stopped serving because their state differs, or that disagree with others: docs/recovery.md, "When a replica differs".',
           'sum(synaxis_replica_diverged{@} + synaxis_replica_disputed_groups{@} > bool 0)', ALL_NODES, bounds=(1,), width=5),
    number('Expiring certificates',
           'Leaf, intermediate and CA certificates that expire within 14 days, counted on each node. Renew them and replace the files.',
           EXPIRING, ALL_NODES, bounds=(1,), width=5),
    number('Age of the last backup',
           'Since synaxis backup last completed. Nodes forget this when they restart, but the Prometheus rules remember it.',
           BACKUP_AGE, ALL_CLUSTERS, unit='s', bounds=(25 * 3600, 49 * 3600), words={'1000000000+': ('None known', 'orange')}),
    Panel('Nodes',
          'Whether each node was ready. A gap: Prometheus could not reach it, because the process or the network was gone.',
          (('synaxis_ready{@}', '{{instance}}'),), kind='state-timeline', width=14, words=READY),
    Panel('Alerts',
          'What the rules in docker/monitoring/rules say; pending ones have not lasted long enough yet. docs/monitoring.md has what to do for each.',
          (('ALERTS{#,alertname=~"Synaxis.*"}', ''),), kind='table', width=10, nothing='No alerts reported',
          columns={'alertname': 'Alert', 'alertstate': 'State', 'severity': 'Severity', 'cluster': 'Cluster', 'namespace': 'Namespace', 'job': 'Job',
                   'instance': 'Node'}),
    Row('What clients ask'),
    Panel('Requests',
          'By what was asked for. lock_read, queue_read and cache_read change nothing.',
          ((rate('synaxis_requests_total', 'operation'), '{{operation}}'),), unit='reqps', stacked=True),
    Panel('Errors',
          'By the first word of the error; docs/errors.md says what each means. locked and timeout are ordinary where many want the same lock.',
          ((rate('synaxis_requests_total', 'status', ',status!="ok"'), '{{status}}'),), unit='reqps'),
    Panel('Time to answer, 99%',
          'Only one request in a hundred takes longer. lock_acquire and consume contain the time that the client was willing to wait. When all rise '
          'together, look at the disk below.',
          ((quantile(0.99, 'synaxis_operation_latency_seconds', 'operation'), '{{operation}}'),), unit='s'),
    Row('What there is'),
    Panel('Locks',
          'Held, and requests that wait for one. More on the dashboard Locks.',
          ((held('synaxis_active_locks', 'lock_type'), 'held {{lock_type}}'), (held('synaxis_lock_waiters'), 'waiting'))),
    Panel('Messages',
          'Not yet given to every consumer group, and dead letters. More on the dashboard Queues.',
          ((held('synaxis_queue_size'), 'waiting'), (held('synaxis_queue_dead'), 'dead letters'))),
    Panel("Reads answered from this node's copies",
          'Each other one asked the home of the key. More on the dashboard Cache.',
          ((HIT_RATIO, 'hits'),), unit='percentunit'),
    Row('What it costs'),
    Panel('Processor',
          "Of one core: the event loop cannot use more than 100%, the rest is the log's.",
          ((of_nodes('rate(process_cpu_seconds_total{@}[$__rate_interval])'), '{{instance}}'),), unit='percentunit', width=6),
    Panel('Memory',
          'Resident. What takes it: keys (CACHE_MEMORY), copies (CACHE_SIZE), locks, unread answers (CLIENT_MEMORY).',
          ((of_nodes('process_resident_memory_bytes{@}'), '{{instance}}'),), unit='bytes', width=6),
    Panel('Disk: time of an fdatasync, 99%',
          'Every write waits for it. Above 100 ms leaders change: give the log a disk of its own.',
          ((quantile(0.99, 'synaxis_wal_fsync_seconds', 'instance'), '{{instance}}'),), unit='s', width=6),
    Panel('Connections',
          'Of clients, over RESP and HTTP. A node takes 10,000.',
          (('sum by (instance) (synaxis_connections{@})', '{{instance}}'),), width=6),
]

LOCKS: list[Panel | Row] = [
    COVERAGE,
    number('Held',
           'Locks that somebody has, shared ones once for each holder.',
           total('synaxis_active_locks'), ALL_LEADERS),
    number('Waiting',
           'Requests that wait for a lock. redis-cli LOCK.WAITGRAPH shows who waits for whom.',
           total('synaxis_lock_waiters'), ALL_LEADERS),
    number('Sessions',
           'Clients that keep their locks alive by one heartbeat.',
           total('synaxis_sessions'), ALL_LEADERS),
    number('Deadlocks, last hour',
           'Waits that were refused because they would have closed a cycle. The error names it: take locks in the same order everywhere, or all at once '
           'with LOCK.ACQUIREALL.',
           hour('synaxis_lock_deadlocks_total'), ALL_LEADERS, bounds=(1, 100)),
    number('Expired, last hour',
           'Locks and sessions that ended because nobody renewed them: clients died, stood still, or hold a lock for longer than its time.',
           hour('synaxis_lock_expirations_total'), ALL_LEADERS, bounds=(1, 100)),
    number('Taken away, last hour',
           'By LOCK.FORCE. The log of the leader has who, and why.',
           hour('synaxis_lock_forced_total'), ALL_LEADERS, bounds=(1,)),
    Panel('How long callers wait',
          'From LOCK.ACQUIRE to its answer. A long wait with few waiters: somebody holds a lock for long.',
          ((quantile(0.5, 'synaxis_operation_latency_seconds', of=',operation="lock_acquire"'), 'half of them'),
           (quantile(0.99, 'synaxis_operation_latency_seconds', of=',operation="lock_acquire"'), '99%')), unit='s', width=12),
    Panel('Answers',
          'To everything that is asked of locks. locked: taken, and the caller did not want to wait. stale: it named a lock that it no longer has.',
          ((rate('synaxis_requests_total', 'status', ',operation=~"lock_.*|session"'), '{{status}}'),), unit='reqps', width=12),
    Panel('Granted and released',
          'The same when all is well. Granted alone: locks end by their time, not by their holders.',
          ((rate('synaxis_lock_grants_total'), 'granted'), (rate('synaxis_lock_releases_total'), 'released')), unit='ops'),
    Panel('Waits without a lock',
          'timed out: the wait was shorter than the queue. deadlock: refused at once.',
          ((rate('synaxis_lock_timeouts_total'), 'timed out'), (rate('synaxis_lock_deadlocks_total'), 'deadlock')), unit='ops'),
    Panel('Locks lost',
          'expired: not renewed in time. forced: taken away. stale: a client acted on a lock that it had lost, and was refused; without fencing tokens '
          'nobody would have noticed.',
          ((rate('synaxis_lock_expirations_total'), 'expired'), (rate('synaxis_lock_forced_total'), 'forced'), (rate('synaxis_lock_stale_total'), 'stale')),
          unit='ops'),
    Panel('Held',
          'By type.',
          ((held('synaxis_active_locks', 'lock_type'), '{{lock_type}}'),), stacked=True),
    Panel('Waiting',
          'Rising steadily: a holder is stuck, or the lock is too coarse.',
          ((held('synaxis_lock_waiters'), 'requests'),)),
    Panel('Memory of the lock tables',
          'On each node.',
          (('synaxis_lock_state_bytes{@}', '{{instance}}'),), unit='bytes'),
]

QUEUES: list[Panel | Row] = [
    COVERAGE,
    number('Waiting',
           'Messages not yet given to every consumer group.',
           total('synaxis_queue_size'), ALL_LEADERS),
    number('In flight',
           'Delivered, and neither acknowledged nor over.',
           total('synaxis_queue_in_flight'), ALL_LEADERS),
    number('Dead letters',
           'Failed too often. QUEUE.DLQ shows the reasons, QUEUE.REDRIVE sends them again.',
           total('synaxis_queue_dead'), ALL_LEADERS, bounds=(1, 1000)),
    number('Consumers waiting',
           'Nothing waits and some consumers do: they keep up.',
           total('synaxis_queue_waiting'), ALL_LEADERS),
    number('Topics',
           '',
           total('synaxis_queue_topics'), ALL_LEADERS),
    number('Members of groups',
           'Consumers that were heard of within their time.',
           total('synaxis_queue_consumer_group_members'), ALL_LEADERS),
    Panel('Published, delivered, acknowledged',
          'With one consumer group all three are the same when consumers keep up.',
          ((rate('synaxis_queue_published_total'), 'published'),
           (rate('synaxis_queue_deliveries_total'), 'delivered'),
           (rate('synaxis_queue_acked_total'), 'acknowledged')), unit='ops', width=12),
    Panel('How far consumer groups are behind',
          'Messages that a group was not given yet; the ten that are furthest. Rising: more consumers, or a topic with more partitions.',
          ((largest('synaxis_queue_group_lag', 'topic, consumer_group'), '{{topic}} / {{consumer_group}}'),), width=12),
    Panel('Largest topics',
          'By waiting messages. Without a name: all topics beyond the hundred largest.',
          ((largest('synaxis_queue_size', 'topic'), '{{topic}}'),), width=12),
    Panel('Busiest topics',
          'By published messages.',
          ((f"topk(10, {rate('synaxis_queue_topic_published_total', f'{CLUSTER}, topic')})", '{{topic}}'),), unit='ops', width=12),
    Panel('Delivered again, refused, dead',
          'again: a consumer died, or needs longer than the visibility time-out. refused: by QUEUE.NACK. dead: after MAXDELIVER attempts.',
          ((rate('synaxis_queue_redeliveries_total'), 'again'),
           (rate('synaxis_queue_nacked_total'), 'refused'),
           (rate('synaxis_queue_dead_letters_total'), 'dead')), unit='ops'),
    Panel('Dead letters',
          'By consumer group.',
          ((largest('synaxis_queue_group_dead', 'topic, consumer_group'), '{{topic}} / {{consumer_group}}'),)),
    Panel('In flight',
          'By consumer group. Near COUNT times the number of consumers: they are busy. High without acknowledgements: they are stuck.',
          ((largest('synaxis_queue_group_in_flight', 'topic, consumer_group'), '{{topic}} / {{consumer_group}}'),)),
    Panel('Consumers that come and go',
          'Each change moves partitions. Many that were lost: consumers stand still for longer than their TTL.',
          ((rate('synaxis_queue_rebalances_total'), 'reassigned'), (rate('synaxis_queue_members_expired_total'), 'lost')), unit='ops'),
    Panel('Wasted',
          'late: acknowledged after the delivery was over, so the work was done twice. duplicate: published twice under one id, and stored once. expired: '
          'gone by RETENTION or MAXAGE before all had them.',
          ((rate('synaxis_queue_stale_receipts_total'), 'late'),
           (rate('synaxis_queue_duplicates_total'), 'duplicate'),
           (rate('synaxis_queue_expired_total'), 'expired')), unit='ops'),
    Panel('Bytes waiting',
          'On the disk of each replica.',
          ((held('synaxis_queue_bytes'), 'messages'),), unit='bytes'),
]

CACHE: list[Panel | Row] = [
    COVERAGE,
    number('Hits',
           'Reads that a node answered from its own memory. Low with many evictions: CACHE_SIZE is too small. Low without: keys are written as often as '
           'they are read.',
           HIT_RATIO, ALL_NODES, unit='percentunit'),
    number('Reads',
           '',
           f"{rate('synaxis_cache_hits_total')} + {rate('synaxis_cache_misses_total')}", ALL_NODES, unit='ops'),
    number('Keys',
           'In the memory of the cluster.',
           total('synaxis_cache_memory_keys'), ALL_LEADERS),
    number('Fullest memory',
           'Of the bound that CACHE_MEMORY sets. When it is full, writes are answered with -OOM: delete keys, give them times to live, or raise it.',
           'max(synaxis_cache_memory_bytes{@} / (synaxis_cache_memory_bound_bytes{@} > 0))', ALL_NODES, unit='percentunit', bounds=(0.8, 0.95)),
    number('Evicted, last hour',
           'Copies that made room for others. The keys themselves are not lost.',
           hour('synaxis_cache_evictions_total'), ALL_NODES),
    number('Writes lost',
           'With CACHE_WRITE_POLICY=back: what a node had not written back in time. Always 0 with through.',
           total('synaxis_cache_writes_lost_total'), ALL_NODES, bounds=(1,)),
    Panel('Reads',
          'hits: from a copy on the node. misses: the home of the key was asked.',
          ((rate('synaxis_cache_hits_total'), 'hits'), (rate('synaxis_cache_misses_total'), 'misses')), unit='ops', stacked=True),
    Panel('Time to answer, 99%',
          'Reads that hit take less than a millisecond.',
          ((quantile(0.99, 'synaxis_operation_latency_seconds', 'operation', ',operation=~"cache_.*"'), '{{operation}}'),), unit='s'),
    Panel('Memory',
          'Keys and their values on each node, and what they may take.',
          (('synaxis_cache_memory_bytes{@}', '{{instance}}'), ('max(synaxis_cache_memory_bound_bytes{@})', 'bound')), unit='bytes'),
    Panel('Copies by state',
          'M modified, E exclusive, S shared, I over; the others are on their way. docs/internals/cache-states.md has the table.',
          ((total('synaxis_cache_lines', 'state'), '{{state}}'),), stacked=True),
    Panel('Asked of the homes of keys',
          'BusRd: to read. BusRdX, BusUpgr: to write alone. Flush: a modified copy goes back. write: a write through.',
          ((rate('synaxis_cache_bus_transactions_total', 'transaction'), '{{transaction}}'),), unit='ops'),
    Panel('Copies that others took away',
          'invalidated: another node wrote. shared: another node read. Many of both: nodes write the same keys in turn.',
          ((rate('synaxis_cache_invalidations_total'), 'invalidated'),
           (rate('synaxis_cache_downgrades_total'), 'shared'),
           (rate('synaxis_cache_evictions_total'), 'evicted')), unit='ops'),
    Panel('Size of the copies',
          'On each node; CACHE_SIZE bounds it.',
          (('synaxis_cache_bytes{@}', '{{instance}}'),), unit='bytes'),
    Panel('Slow nodes',
          "overdue: a writer had to wait until a node's lease was over, because it did not answer. That node is stopped, overloaded or cut off. leases: "
          'that ended without being renewed.',
          ((rate('synaxis_cache_acks_overdue_total'), 'overdue'), (rate('synaxis_cache_lease_expiries_total'), 'leases')), unit='ops'),
    Panel('Keys that expire',
          'Deleted because their time to live was over.',
          ((rate('synaxis_cache_memory_expired_total'), 'expired'),), unit='ops'),
]

CONSENSUS: list[Panel | Row] = [
    COVERAGE,
    number('Groups without a leader',
           'What belongs to such a group cannot be written.',
           f'sum({LEADERLESS})', ALL_CLUSTERS, bounds=(1,)),
    number('Changes of leader, last hour',
           'As the node that saw the most counts them. A restart costs a few; more without one: a slow disk, a busy machine, a bad network.',
           'max(increase(synaxis_consensus_leader_changes_total{@}[1h]))', ALL_NODES, bounds=(20, 100)),
    number('Furthest behind',
           'Committed entries that a follower lacks, as measured by its leader. A node that was away catches up within seconds; one that '
           'never does has too slow a disk.',
           f'max({LAG} or 0 * ({NODES} == 1))', f'{ALL_LEADERS} and {UNREACHABLE} == 0', bounds=(1000, 100000)),
    number('Disk: fdatasync, 99%',
           'Of the slowest node. Above 100 ms leaders change.',
           f"max({quantile(0.99, 'synaxis_wal_fsync_seconds', 'instance')})", ALL_NODES, unit='s', bounds=(0.1, 1)),
    number('Disks that are full',
           'Such a node refuses writes until there is room: docs/recovery.md, "When the disk is full".',
           'sum(synaxis_wal_space_low{@})', ALL_NODES, bounds=(1,)),
    number('Reachable members',
           'As the node that is worst off sees it.',
           'min(synaxis_cluster_nodes_alive{@})', ALL_CLUSTERS),
    Panel('Groups led',
          'Spread evenly when all is well. After a restart leaders go back to their place by themselves; CLUSTER.REBALANCE does it now.',
          (('synaxis_consensus_groups_led{@}', '{{instance}}'),), stacked=True),
    Panel('Elections',
          'stood: a node heard nothing of a leader. leader changed: as each node saw it. view changed: the same under PBFT.',
          ((rate('synaxis_consensus_elections_total'), 'stood'),
           (rate('synaxis_consensus_leader_changes_total'), 'leader changed'),
           (rate('synaxis_consensus_view_changes_total'), 'view changed')), unit='ops'),
    Panel('Entries behind',
          'For each follower, the most committed entries that it lacks in any group, as measured by the leader.',
          ((f'max by ({CLUSTER}, follower) ({LAG})', '{{follower}} {{cluster}}'),)),
    Panel('Entries proposed',
          'Writes, in batches. By the nodes that lead.',
          ((rate('synaxis_consensus_proposals_total', 'instance'), '{{instance}}'),), unit='ops', stacked=True),
    Panel('Entries in a batch, 99%',
          'Large batches are good: many clients share one write to the disk.',
          ((quantile(0.99, 'synaxis_consensus_batch_entries', 'instance'), '{{instance}}'),)),
    Panel('Not committed',
          'Entries that wait for a majority. Rising: other members are slow, or cannot be reached.',
          (('sum by (instance) (synaxis_consensus_pending_entries{@})', '{{instance}}'),)),
    Panel('Disk: time of an fdatasync',
          'Half of them, and 99%, over all nodes.',
          ((quantile(0.5, 'synaxis_wal_fsync_seconds'), 'half'), (quantile(0.99, 'synaxis_wal_fsync_seconds'), '99%')), unit='s'),
    Panel('Size of the log',
          'Shrinks with each snapshot. Three times the state is ordinary.',
          (('synaxis_wal_size_bytes{@}', '{{instance}}'),), unit='bytes'),
    Panel('Snapshots',
          "written: of a group's state, so that its log can shrink. installed: a replica was too far behind for the log.",
          ((rate('synaxis_snapshots_total'), 'written'), (rate('synaxis_snapshot_installs_total'), 'installed')), unit='ops'),
    Panel('Round trip between nodes',
          'The slowest peer of each node, as TCP measures it. Every write takes at least one.',
          (('max by (instance) (synaxis_peer_round_trip_seconds{@})', '{{instance}}'),), unit='s'),
    Panel('Between nodes',
          'Bytes sent.',
          ((rate('synaxis_peer_bytes_out_total', 'instance'), '{{instance}}'),), unit='Bps'),
    Panel('PBFT: time to agree',
          'From a proposal until 2f+1 nodes have it for good.',
          ((quantile(0.5, 'synaxis_consensus_certificate_seconds'), 'half'), (quantile(0.99, 'synaxis_consensus_certificate_seconds'), '99%')), unit='s'),
    Panel('PBFT: messages refused',
          'Of other nodes, by reason. A correct node causes none but time; any other reason means that a node is faulty, or lies.',
          ((rate('synaxis_consensus_refused_total', 'reason'), '{{reason}}'),), unit='ops'),
]

DASHBOARDS: dict[str, tuple[str, str, list[Panel | Row]]] = {
    'overview': ('Synaxis: Overview', 'Is all well, and if not, what is it?', OVERVIEW),
    'locks': ('Synaxis: Locks', 'Who waits, and for how long; what is lost.', LOCKS),
    'queues': ('Synaxis: Queues', 'Do consumers keep up, and what fails?', QUEUES),
    'cache': ('Synaxis: Cache', 'Do copies help, and is there room?', CACHE),
    'consensus': ('Synaxis: Consensus', 'Is there a leader, does it stay, and is the disk fast enough?', CONSENSUS),
}
