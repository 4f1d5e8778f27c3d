# Nine nodes in three clusters, one for each service, with Redis; Prometheus and Grafana on request. README.md explains it.
# For one ordinary cluster of three nodes, use compose.yaml in the repository's root instead.
#
#   cd docker
#   cp .env.example .env                           then set the secrets in it, as its comments say
#   docker compose up -d                           or docker-compose, from 1.29
#   docker compose --profile monitoring up -d      with Prometheus and Grafana
#
# Every variable begins with SYNAXIS_ and comes from .env or the shell.

x-node: &node
  image: "${SYNAXIS_IMAGE?it comes from .env. Begin with: cp .env.example .env}"
  restart: unless-stopped
  stop_grace_period: 30s # A stopping node transfers its leaderships and finishes its requests.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [default, state]
  depends_on: {redis: {condition: service_healthy}} # This also stops Redis after the nodes.

# The nodes receive these settings (docs/settings.md) if they are set, and otherwise use their defaults.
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
  SYNAXIS_REQUIREPASS: "${SYNAXIS_REQUIREPASS?choose this secret in .env. Begin with: cp .env.example .env}"
  SYNAXIS_PEER_SECRET: "${SYNAXIS_PEER_SECRET?choose this secret in .env. Begin with: cp .env.example .env}"
  SYNAXIS_METRICS_PASSWORD: "${SYNAXIS_METRICS_PASSWORD:?choose this secret in .env. Begin with: cp .env.example .env}"
  SYNAXIS_STATE_STORE: ${SYNAXIS_STATE_STORE:-redis}
  SYNAXIS_REDIS_URL: ${SYNAXIS_REDIS_URL:-redis://redis:6379}

x-lock: &lock
  <<: *settings
  SYNAXIS_NODE_TYPE: lock_manager
  SYNAXIS_CLUSTER_NODES: lock-1:7380,lock-2:7380,lock-3:7380

x-queue: &queue
  <<: *settings
  SYNAXIS_NODE_TYPE: queue_node
  SYNAXIS_CLUSTER_NODES: queue-1:7380,queue-2:7380,queue-3:7380

x-cache: &cache
  <<: *settings
  SYNAXIS_NODE_TYPE: cache_node
  SYNAXIS_CLUSTER_NODES: cache-1:7380,cache-2:7380,cache-3:7380

services:
  # The first two nodes each check one spelling of CONSENSUS_TYPE, and the next two check the choices in .env.
  lock-1:
    <<: *node
    extends: {file: consensus.yml, service: "${SYNAXIS_CONSENSUS_TYPE:-raft}"}
    build: {context: .., args: {BASE: "${SYNAXIS_BASE:-debian:bookworm-slim}"}} # The other nodes use this image too.
    environment: {<<: *lock, SYNAXIS_NODE_ID: lock-1}
    volumes: ["lock-1:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7379:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8000:8000

  lock-2:
    <<: *node
    extends: {file: consensus.yml, service: "${CONSENSUS_TYPE:-raft}"}
    environment: {<<: *lock, SYNAXIS_NODE_ID: lock-2}
    volumes: ["lock-2:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7389:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8001:8000

  lock-3:
    <<: *node
    extends: {file: choices.yml, service: "SYNAXIS_ALLOW_NO_TLS-must-be-yes-or-no-but-is-${SYNAXIS_ALLOW_NO_TLS:-no}"}
    environment: {<<: *lock, SYNAXIS_NODE_ID: lock-3}
    volumes: ["lock-3:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7399:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8002:8000

  queue-1:
    <<: *node
    extends:
      file: choices.yml
      service: "SYNAXIS_MANUAL_BACKUPS-must-be-yes-but-is-${SYNAXIS_MANUAL_BACKUPS:?these clusters take no backups by themselves. Accept that in .env. Begin with: cp .env.example .env}"
    environment: {<<: *queue, SYNAXIS_NODE_ID: queue-1}
    volumes: ["queue-1:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7479:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8100:8000

  queue-2:
    <<: *node
    environment: {<<: *queue, SYNAXIS_NODE_ID: queue-2}
    volumes: ["queue-2:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7489:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8101:8000

  queue-3:
    <<: *node
    environment: {<<: *queue, SYNAXIS_NODE_ID: queue-3}
    volumes: ["queue-3:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7499:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8102:8000

  cache-1:
    <<: *node
    environment: {<<: *cache, SYNAXIS_NODE_ID: cache-1}
    volumes: ["cache-1:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7579:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8200:8000

  cache-2:
    <<: *node
    environment: {<<: *cache, SYNAXIS_NODE_ID: cache-2}
    volumes: ["cache-2:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7589:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8201:8000

  cache-3:
    <<: *node
    environment: {<<: *cache, SYNAXIS_NODE_ID: cache-3}
    volumes: ["cache-3:/var/lib/synaxis"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7599:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8202:8000

  # Stores the nodes' state. For durability, it must sync every write to disk before replying, and must not evict keys.
  redis:
    image: ${SYNAXIS_REDIS_IMAGE:-redis:7}
    command: [redis-server, --appendonly, "yes", --appendfsync, always, --maxmemory-policy, noeviction, --protected-mode, "no"]
    restart: unless-stopped
    healthcheck: {test: [CMD, redis-cli, ping], interval: 2s, timeout: 5s}
    volumes: ["redis:/data"]
    networks: [state]

  prometheus:
    image: ${SYNAXIS_PROMETHEUS_IMAGE:-prom/prometheus:v2.55.1}
    profiles: [monitoring]
    restart: unless-stopped
    environment: {SYNAXIS_METRICS_PASSWORD: "${SYNAXIS_METRICS_PASSWORD}"}
    entrypoint: [sh, -ec] # Prometheus reads a password only from a file.
    command:
      - |
        printenv SYNAXIS_METRICS_PASSWORD >/tmp/metrics-password
        exec prometheus --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus
    volumes: ["./monitoring:/etc/prometheus:ro", "prometheus:/prometheus"]
    ports: ["127.0.0.1:${SYNAXIS_PORT_PREFIX:-}9090:9090"] # Prometheus has no login, so only this machine may reach it.

  grafana:
    image: ${SYNAXIS_GRAFANA_IMAGE:-grafana/grafana:11.6.0}
    profiles: [monitoring]
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: "${SYNAXIS_GRAFANA_PASSWORD:?choose this secret in .env. Begin with: cp .env.example .env}"
    volumes:
      - ./monitoring/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./monitoring/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    ports: ["${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}3000:3000"]

networks:
  default:
  state: # Only the nodes can reach Redis.
    internal: true

volumes:
  lock-1:
  lock-2:
  lock-3:
  queue-1:
  queue-2:
  queue-3:
  cache-1:
  cache-2:
  cache-3:
  redis:
  prometheus:
  grafana:
