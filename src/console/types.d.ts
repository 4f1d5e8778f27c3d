/**
 * Types of the data that GET /events sends (docs/http.md), and of the values that the console's modules exchange. Only
 * the type checker reads this file; it is not served.
 */

/** A user-supplied name: a string, or base64 if its bytes are not valid UTF-8. */
export type Name = string | { base64: string } | { encoding: 'base64'; data: string };

export interface Member {
  name: string;
  state: 'up' | 'down';
  self: boolean;
  host: string;
  http_port: number;
  resp_port: number;
  leads: number;
  serves: string[];
  /** Empty if the node has no NODE_ZONE. */
  zone: string;
  silent_ms?: number;
}

export interface Replica {
  node: string;
  role: string;
  /** The number of entries by which the replica is behind, or null if that is unknown. */
  lag: number | null;
}

export interface Group {
  group: number;
  leader: string | null;
  /** False if no leader reported the group, so that the other fields may be out of date. */
  reported: boolean;
  /** The failures that the group survives. `lacking` is 1 if they are fewer than expected. It needs `reported`. */
  survives?: { nodes: number; zones: number; expected_nodes: number; expected_zones: number; lacking: number };
  term: number;
  commit: number;
  replicas: Replica[];
}

export interface ClusterView {
  sentence: string;
  ok: boolean;
  self: string;
  version: string;
  consensus: string;
  /** False if the node that sent the view is not a member, or reaches too few members to serve. */
  quorum: boolean;
  nodes: Member[];
  groups: Group[];
}

/** A node's report on itself. A size is null if the node does not know it. */
export interface NodeReport {
  node: string;
  version: string;
  ready: boolean;
  status: string;
  /** The members to which the node has no link. */
  unreachable: string[];
  memory_bytes: number | null;
  log_bytes: number | null;
  disk_free_bytes: number | null;
  disk_low: boolean;
}

export interface Edge {
  owner: Name;
  resource: Name;
  held_by: Name;
}

export interface Resource {
  resource: Name;
  mode: string;
  token: string;
  /** Only search results have `further`, the number of additional holders, and `waiting`, the number of waiters. */
  holders: { owner: Name; lock_id?: string; ttl_ms?: number; further?: number }[];
  waiters: { owner: Name; mode: string; waited_ms: number }[];
  waiting?: number;
}

export interface LocksView {
  held: number;
  waiting: number;
  resources: Resource[];
  more: number;
  /** The number of groups that could not be queried. */
  unseen: number;
  graph: Edge[];
}

export interface ConsumerGroup {
  group: Name;
  lag: number;
  in_flight: number;
  dead: number;
  /** The part of `delayed` that has failed before. */
  retrying: number;
  delayed: number;
  ready: number;
  /** The number of nodes at which the consumer group is paused. */
  paused: number;
  /** Each node adds one age. */
  oldest_ready_seconds: number[];
  members: Name[];
  partitions: { partition: number; lag: number; ready: number; in_flight: number }[];
}

export interface Topic {
  topic: Name;
  messages: number;
  /** The stored messages that `messages` leaves out, such as delayed and dead ones. */
  held: number;
  stream?: boolean;
  /** The number of nodes that counted `held` exactly. */
  held_reports: number;
  partitions: { partition: number; group: number; depth: number }[];
  groups: ConsumerGroup[];
  /** True if partitions or consumer groups were left out to bound the view. */
  truncated?: boolean;
  /** The number of nodes whose reports list the topic. */
  reports?: number;
}

export interface QueuesView {
  topics: Topic[];
  /** The number of nodes that reported, and the number of them that omitted topics. */
  reports: number;
  truncated_reports: number;
  more: number;
  unseen: number;
}

/** The reply of GET /topics/counts, which share/openapi.json describes. */
export type TopicCounts = {
  reports?: { db: number; topics: [topic: Name, stream: boolean, stored: number, exact: boolean, consumers: number, ...groups: [Name, ...number[]][]][] }[];
  unseen: number;
  truncated?: number;
  partial?: number;
};

/** A consumer group at one partition. */
export type GroupPosition = { group: Name; next: string; paused: boolean; limited: boolean } & Record<'retrying' | 'blocked' | 'pause_remaining_ms' | 'ready' | 'available' | 'in_flight' | 'delayed' | 'dead' | 'oldest_ready_ms' | 'concurrency' | 'rate' | 'rate_ms' | 'burst', number>;

/** The reply of GET /topic. */
export type TopicInfo = Record<'messages' | 'max_deliver' | 'visibility_ms' | 'retention_bytes' | 'max_age_ms' | 'backoff_ms' | 'backoff_max_ms', number> & {
  id: string;
  kind: 'queue' | 'stream';
  ordered: 'key' | 'none';
  partition_list: { partition: number; group: number; end: string; messages: number; delayed: number; groups: GroupPosition[] }[];
};

export interface CacheNode {
  node: string;
  hits: number;
  misses: number;
  hit_rate: number;
  invalidations: number;
  flushes: number;
  lines: { M: number; E: number; S: number };
  bytes: number;
  limit: number;
  limit_of?: 'bytes' | 'lines';
  /** The node's use of CACHE_MEMORY, and that limit, which is 0 if there is none. */
  memory_bytes: number;
  memory_limit: number;
}

export interface CacheView {
  nodes: CacheNode[];
  /** The number of members that did not report. */
  unseen: number;
}

export interface Database {
  db: number;
  /** The numbers cover `groups`, and are complete if those are all `total_groups` that store the database. */
  total_groups: number;
  groups: number[];
  keys?: number;
  /** The number of keys with a time to live. */
  expiring?: number;
  /** The memory of keys and values as of the last scan. It omits `unmeasured` groups, whose scan has not ended yet. */
  bytes?: number;
  unmeasured?: number;
}

export type JobState = 'waiting' | 'active' | 'delayed' | 'retrying' | 'failed';

/**
 * The number of jobs in each state that a library has. `incomplete` says why a number may be too low: part of the data
 * was not counted, the user may not read it, or the library does not record it. Such a number is null instead of 0.
 */
export type JobCounts = Partial<Record<JobState, number | null>> & { incomplete: Partial<Record<JobState, 'partial' | 'forbidden' | 'unrecorded'>> };

export type JobQueue = JobCounts & {
  db: number;
  library: 'BullMQ' | 'Celery' | 'RQ' | 'Sidekiq';
  prefix: Name;
  /** Null for the row of a library's jobs whose queue is not known. */
  queue: Name | null;
  paused?: boolean;
};

export interface JobsView {
  queues: JobQueue[];
  /** The sums over all queues that the user may see, including the `more` that are not listed. */
  totals: JobCounts;
  more: number;
  /** The numbers of groups that did not report, that are being scanned for the first time, and that have too many queues. */
  unseen: number;
  scanning: number;
  truncated: number;
  /** True if the user may not read all keys, so that there may be other queues. */
  restricted: boolean;
}

export interface MetricsView {
  /** `zeros` names the gauges that are 0, and `more` counts the samples that were left out. */
  nodes: { node: string; at_ms: number; values: Record<string, number>; zeros?: string[]; more: number }[];
}

export interface ProtocolEvent {
  seq: number;
  at_ms: number;
  node: string;
  kind: 'election' | 'lock' | 'line' | 'queue';
  group?: Name | number;
  term?: number;
  what?: string;
  resource?: Name;
  owner?: Name;
  token?: string;
  key?: Name;
  from?: string;
  to?: string;
  bus?: string | null;
  cycle?: Edge[];
  why?: string;
  peer?: string;
  topic?: Name;
  count?: number;
  /** Set by the page if events were lost just before this one. */
  gap?: boolean;
}

export interface ProtocolView {
  events: ProtocolEvent[];
  lost: number;
}

/** One database's use of one resource on one node, in bytes. */
export interface DatabaseUsage {
  db: number;
  resource: string;
  used: number;
  limit: number;
  quota: number;
  full: boolean;
}

export interface Views {
  nodes?: { nodes: NodeReport[] };
  cluster?: ClusterView;
  locks?: LocksView;
  queues?: QueuesView;
  jobs?: JobsView;
  cache?: CacheView;
  databases?: { databases: Database[]; usage?: DatabaseUsage[] };
  metrics?: MetricsView;
  protocol?: ProtocolView;
}

export type Child = Node | string | number | false | null | undefined | Child[];
export type Attributes = Record<string, string | number | boolean | null | undefined>;

/** An HTTP request to the node's API. */
export interface Request {
  method: 'GET' | 'POST' | 'DELETE';
  path: string;
  body?: Record<string, unknown>;
  /** If true, a successful response is not JSON, and is returned as `body.bytes`. */
  binary?: boolean;
  /** If true, JSON.stringify() restores every digit of the response's large integers. */
  exact?: boolean;
}

export interface Answer {
  ok: boolean;
  status: number;
  body: Record<string, unknown>;
}

export interface Panel {
  title: string;
  text: string;
  queries: [string, string][];
  unit: string;
  kind: 'timeseries' | 'stat' | 'state-timeline' | 'table';
  stacked: boolean;
  bounds: number[];
  /** Maps a value to its display text and colour. The key 'N+' matches N and all larger values. */
  words: Record<string, [string, string]>;
  row?: undefined;
}

export interface Dashboard {
  name: string;
  title: string;
  text: string;
  panels: (Panel | { row: string })[];
}

/** One element of a Prometheus instant vector. */
export interface Labelled {
  labels: Record<string, string>;
  value: number;
}

/** A parsed PromQL expression. 'fold' is an aggregation, and 'pair' is a binary operator. */
export type Expression =
  | { op: 'number'; value: number }
  | { op: 'select'; name: string; where: [string, string, string][] }
  | { op: 'call'; name: string; args: Expression[] }
  | { op: 'fold'; name: string; by: string[]; args: Expression[] }
  | { op: 'pair'; sign: string; bool: boolean; on: string[] | null; left: Expression; right: Expression };
