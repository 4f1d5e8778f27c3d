# Switches each cluster to PBFT with four nodes, which tolerates one Byzantine fault (docs/pbft.md):
#
#   docker compose -f compose.yml -f compose.pbft.yml up -d       or COMPOSE_FILE in .env
#
# A cluster keeps the CONSENSUS_TYPE that it was created with, so these nodes have separate volumes, and the Raft data is kept.

x-node: &node
  image: ${SYNAXIS_IMAGE}
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [default, state]

# As in compose.yml.
x-passed: &passed
  {SYNAXIS_ACK_TIMEOUT, SYNAXIS_CACHE_FLUSH_INTERVAL, SYNAXIS_CACHE_LEASE, SYNAXIS_CACHE_MEMORY, SYNAXIS_CACHE_POLICY,
   SYNAXIS_CACHE_SIZE, SYNAXIS_CACHE_WRITE_POLICY, SYNAXIS_CLIENT_MEMORY, SYNAXIS_CLOCK_SLACK, SYNAXIS_CORE_DUMPS,
   SYNAXIS_ELECTION_TIMEOUT_MAX, SYNAXIS_ELECTION_TIMEOUT_MIN, SYNAXIS_GATEWAY_SECRET, SYNAXIS_GATEWAY_SECRET_OLD,
   SYNAXIS_GROUPS, SYNAXIS_HEARTBEAT_INTERVAL, SYNAXIS_KEYSPACE, SYNAXIS_LOCK_MEMORY, SYNAXIS_LOCK_TTL,
   SYNAXIS_LOG_FORMAT, SYNAXIS_LOG_LEVEL, SYNAXIS_MAXCLIENTS, SYNAXIS_MAXMEMORY_POLICY, SYNAXIS_MAX_DELIVERY_ATTEMPTS,
   SYNAXIS_NOTIFY_KEYSPACE_EVENTS, SYNAXIS_NUM_PARTITIONS, SYNAXIS_PEER_SECRET_OLD, SYNAXIS_QUEUE_MEMORY,
   SYNAXIS_REPLICATION_FACTOR, SYNAXIS_REQUEST_TIMEOUT, SYNAXIS_REQUIREPASS_OLD, SYNAXIS_SCRIPT_MEMORY, SYNAXIS_SECCOMP,
   SYNAXIS_SENTINEL_MASTER, SYNAXIS_TCP_KEEPALIVE, SYNAXIS_TCP_USER_TIMEOUT, SYNAXIS_UNDELIVERED_POPS,
   SYNAXIS_UPGRADE_WITHOUT, SYNAXIS_VIRTUAL_NODES, SYNAXIS_WORK_CEILING}

x-settings: &settings
  <<: *passed
  TMPDIR: /var/lib/synaxis # Import and export need temporary files, and only this volume is writable.
  SYNAXIS_GROUPS: "" # PBFT has a single group.
  SYNAXIS_REQUIREPASS: ${SYNAXIS_REQUIREPASS}
  SYNAXIS_METRICS_PASSWORD: ${SYNAXIS_METRICS_PASSWORD}
  SYNAXIS_STATE_STORE: ${SYNAXIS_STATE_STORE:-redis}
  # Compose cannot tell whether the URL already has a query. If it has, set the suffix to &prefix=pbft.
  SYNAXIS_REDIS_URL: ${SYNAXIS_REDIS_URL:-redis://redis:6379}${SYNAXIS_PBFT_REDIS_SUFFIX:-?prefix=pbft}
  SYNAXIS_CONSENSUS_TYPE: pbft
  SYNAXIS_PEER_KEYS: /pbft/keys
  SYNAXIS_PEER_SECRET: "" # A shared secret would let a node impersonate any other.
  SYNAXIS_PEER_SECRET_OLD: ""
  SYNAXIS_DATA_DIR: /pbft/data

x-lock: &lock
  <<: *settings
  SYNAXIS_CLUSTER_NODES: lock-1:7380,lock-2:7380,lock-3:7380,lock-4:7380

x-queue: &queue
  <<: *settings
  SYNAXIS_CLUSTER_NODES: queue-1:7380,queue-2:7380,queue-3:7380,queue-4:7380

x-cache: &cache
  <<: *settings
  SYNAXIS_CLUSTER_NODES: cache-1:7380,cache-2:7380,cache-3:7380,cache-4:7380

services:
  # Generates the nodes' missing keys, and exits. Each node receives only its own private key.
  keys:
    image: ${SYNAXIS_IMAGE}
    user: "0:0"
    network_mode: none
    entrypoint: [sh, /keys.sh]
    command: []
    healthcheck: {disable: true}
    volumes:
      - ./keys.sh:/keys.sh:ro
      - lock-1-pbft:/nodes/lock/lock-1
      - lock-2-pbft:/nodes/lock/lock-2
      - lock-3-pbft:/nodes/lock/lock-3
      - lock-4-pbft:/nodes/lock/lock-4
      - queue-1-pbft:/nodes/queue/queue-1
      - queue-2-pbft:/nodes/queue/queue-2
      - queue-3-pbft:/nodes/queue/queue-3
      - queue-4-pbft:/nodes/queue/queue-4
      - cache-1-pbft:/nodes/cache/cache-1
      - cache-2-pbft:/nodes/cache/cache-2
      - cache-3-pbft:/nodes/cache/cache-3
      - cache-4-pbft:/nodes/cache/cache-4

  lock-1:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *lock
    volumes: ["lock-1-pbft:/pbft"]

  lock-2:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *lock
    volumes: ["lock-2-pbft:/pbft"]

  lock-3:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *lock
    volumes: ["lock-3-pbft:/pbft"]

  lock-4:
    <<: *node
    depends_on: {redis: {condition: service_healthy}, keys: {condition: service_completed_successfully}}
    environment: {<<: *lock, SYNAXIS_NODE_ID: lock-4, SYNAXIS_NODE_TYPE: lock_manager}
    volumes: ["lock-4-pbft:/pbft"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7409:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8003:8000

  queue-1:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *queue
    volumes: ["queue-1-pbft:/pbft"]

  queue-2:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *queue
    volumes: ["queue-2-pbft:/pbft"]

  queue-3:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *queue
    volumes: ["queue-3-pbft:/pbft"]

  queue-4:
    <<: *node
    depends_on: {redis: {condition: service_healthy}, keys: {condition: service_completed_successfully}}
    environment: {<<: *queue, SYNAXIS_NODE_ID: queue-4, SYNAXIS_NODE_TYPE: queue_node}
    volumes: ["queue-4-pbft:/pbft"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7509:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8103:8000

  cache-1:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *cache
    volumes: ["cache-1-pbft:/pbft"]

  cache-2:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *cache
    volumes: ["cache-2-pbft:/pbft"]

  cache-3:
    depends_on: {keys: {condition: service_completed_successfully}}
    environment: *cache
    volumes: ["cache-3-pbft:/pbft"]

  cache-4:
    <<: *node
    depends_on: {redis: {condition: service_healthy}, keys: {condition: service_completed_successfully}}
    environment: {<<: *cache, SYNAXIS_NODE_ID: cache-4, SYNAXIS_NODE_TYPE: cache_node}
    volumes: ["cache-4-pbft:/pbft"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7609:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8203:8000

volumes:
  lock-1-pbft:
  lock-2-pbft:
  lock-3-pbft:
  lock-4-pbft:
  queue-1-pbft:
  queue-2-pbft:
  queue-3-pbft:
  queue-4-pbft:
  cache-1-pbft:
  cache-2-pbft:
  cache-3-pbft:
  cache-4-pbft:
