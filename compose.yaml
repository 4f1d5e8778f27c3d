# A cluster of three nodes on this machine. docs/containers.md explains it.
#
#   docker compose up                                   or docker-compose, from 1.29
#   docker compose --profile monitoring up              with Prometheus and Grafana
#   docker compose exec -T n1 cat /secrets/password     prints the generated password
#
# No service, volume, network or image here has a name that docker/compose.yml uses. In a directory called synaxis the
# two files have the same project name, and Compose 1.29 does not let a file choose another.

x-container: &container
  image: ${SYNAXIS_IMAGE:-synaxis-local}
  pull_policy: never # The image is built from this source, so Compose need not ask a registry for it.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 30s # A stopping node transfers its leaderships and finishes its requests.
  networks: [cluster]
  depends_on: {secrets: {condition: service_completed_successfully}}

# The nodes receive these settings (docs/settings.md) if the shell or a file .env sets them.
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
  SYNAXIS_STRICT_REDIS: # This is no longer a setting. It is passed on so that the nodes refuse the value no.
  TMPDIR: /var/lib/synaxis # Import and export need temporary files, and only this volume is writable.
  SYNAXIS_STATE_STORE: # embedded by default
  SYNAXIS_REDIS_URL:
  SYNAXIS_CLUSTER_NODES: n1:7380,n2:7380,n3:7380
  SYNAXIS_REQUIREPASS_FILE: /secrets/password
  SYNAXIS_PEER_SECRET_FILE: /secrets/peer-secret
  SYNAXIS_METRICS_PASSWORD_FILE: /secrets/metrics-password
  # Sentinel drivers on the host are given the published ports, and those in containers the names n1 to n3.
  SYNAXIS_SENTINEL_PORT: "7378"
  SYNAXIS_ANNOUNCE_TO: outside
  SYNAXIS_ANNOUNCE_HOST: ${SYNAXIS_ANNOUNCE_HOST:-127.0.0.1}

services:
  # Generates the secrets that are missing, stores those that a variable sets, and exits.
  secrets:
    <<: *container
    build: {context: ., args: {BASE: "${SYNAXIS_BASE:-debian:bookworm-slim}"}} # The nodes use this image too.
    network_mode: none
    healthcheck: {disable: true}
    environment: {SYNAXIS_REQUIREPASS, SYNAXIS_PEER_SECRET, SYNAXIS_METRICS_PASSWORD, SYNAXIS_GRAFANA_PASSWORD}
    volumes: ["secrets:/var/lib/synaxis"] # This is the working directory, and a new volume inherits its owner.
    entrypoint: [sh, -ec]
    command:
      - |
        umask 077
        chgrp "$$(id -g)" . # Prometheus and Grafana enter the directory through this group.
        store() {
            file=$$1 mode=$$2 value=$$3
            if [ -z "$$value" ]; then
                [ ! -s "$$file" ] || return 0
                value=$$(od -An -v -N24 -tx1 /dev/urandom | tr -d ' \n')
                [ -n "$$value" ]
            fi
            printf '%s\n' "$$value" >"$$file.new"
            chmod "$$mode" "$$file.new"
            sync "$$file.new"
            mv "$$file.new" "$$file"
        }
        store password 600 "$$SYNAXIS_REQUIREPASS"
        store peer-secret 600 "$$SYNAXIS_PEER_SECRET"
        store metrics-password 640 "$$SYNAXIS_METRICS_PASSWORD"
        store grafana-password 640 "$$SYNAXIS_GRAFANA_PASSWORD"
        sync .
        echo "Clients need a password. These commands print the cluster's secrets:"
        echo "  docker compose exec -T n1 cat /secrets/password           # for clients and the console"
        echo "  docker compose exec -T n1 cat /secrets/peer-secret        # for the nodes"
        echo "  docker compose exec -T n1 cat /secrets/metrics-password   # for the user metrics, as whom Prometheus logs in"
        echo "  docker compose exec -T n1 cat /secrets/grafana-password   # for Grafana's user admin"

  # The first two nodes each check one spelling of CONSENSUS_TYPE, and the third checks SYNAXIS_BIND.
  n1:
    <<: *node
    extends: {file: docker/consensus.yml, service: "${SYNAXIS_CONSENSUS_TYPE:-raft}"}
    environment:
      <<: *settings
      SYNAXIS_NODE_ID: n1
      SYNAXIS_ANNOUNCE_PORT: ${SYNAXIS_PORT_PREFIX:-}7379
      SYNAXIS_ANNOUNCE_SENTINEL_PORT: ${SYNAXIS_PORT_PREFIX:-}7378
    volumes: ["n1:/var/lib/synaxis", "secrets:/secrets:ro"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7379:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7378:7378
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8000:8000

  n2:
    <<: *node
    extends: {file: docker/consensus.yml, service: "${CONSENSUS_TYPE:-raft}"}
    environment:
      <<: *settings
      SYNAXIS_NODE_ID: n2
      SYNAXIS_ANNOUNCE_PORT: ${SYNAXIS_PORT_PREFIX:-}7389
      SYNAXIS_ANNOUNCE_SENTINEL_PORT: ${SYNAXIS_PORT_PREFIX:-}7388
    volumes: ["n2:/var/lib/synaxis", "secrets:/secrets:ro"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7389:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7388:7378
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8001:8000

  n3:
    <<: *node
    extends: {file: docker/choices.yml, service: "SYNAXIS_ALLOW_NO_TLS-must-be-yes-or-no-but-is-${SYNAXIS_ALLOW_NO_TLS:-no}"}
    environment:
      <<: *settings
      SYNAXIS_NODE_ID: n3
      SYNAXIS_ANNOUNCE_PORT: ${SYNAXIS_PORT_PREFIX:-}7399
      SYNAXIS_ANNOUNCE_SENTINEL_PORT: ${SYNAXIS_PORT_PREFIX:-}7398
    volumes: ["n3:/var/lib/synaxis", "secrets:/secrets:ro"]
    ports:
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7399:7379
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}7398:7378
      - ${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}8002:8000

  # Takes a backup whenever the newest is a day old, and keeps seven.
  backup:
    <<: *container
    restart: unless-stopped
    networks: [cluster]
    depends_on: {n1: {condition: service_started}}
    healthcheck: {disable: true}
    environment: {SYNAXIS_NODES: "n1:7379,n2:7379,n3:7379"}
    volumes: ["backups:/var/lib/synaxis", "secrets:/secrets:ro"] # The first is the working directory.
    entrypoint: [sh, -c]
    command:
      - |
        trap exit TERM
        while true; do
            [ "$$(find . -name 'synaxis-*.backup' -mtime 0)" ] ||
                SYNAXIS_PASSWORD=$$(cat /secrets/password) synaxis backup --dir . --keep 7
            sleep 60 &
            wait
        done

  cluster-prometheus:
    image: ${SYNAXIS_PROMETHEUS_IMAGE:-prom/prometheus:v2.55.1}
    profiles: [monitoring]
    restart: unless-stopped
    networks: {cluster: {aliases: [prometheus]}} # Grafana's data source uses this name.
    depends_on: {secrets: {condition: service_completed_successfully}}
    group_add: ["10001"] # The nodes' group may read the passwords for monitoring, but not the other secrets.
    volumes:
      - secrets:/secrets:ro
      - ./docker/monitoring/prometheus-three-nodes.yml:/etc/prometheus/prometheus.yml:ro
      - ./docker/monitoring/rules:/etc/prometheus/rules:ro
      - cluster-prometheus:/prometheus
    ports: ["127.0.0.1:${SYNAXIS_PORT_PREFIX:-}9090:9090"] # Prometheus has no login, so only this machine may reach it.

  cluster-grafana:
    image: ${SYNAXIS_GRAFANA_IMAGE:-grafana/grafana:11.6.0}
    profiles: [monitoring]
    restart: unless-stopped
    networks: [cluster]
    depends_on: {secrets: {condition: service_completed_successfully}}
    group_add: ["10001"]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /secrets/grafana-password
    volumes:
      - ./docker/monitoring/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./docker/monitoring/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - cluster-grafana:/var/lib/grafana
      - secrets:/secrets:ro
    ports: ["${SYNAXIS_BIND:-127.0.0.1}:${SYNAXIS_PORT_PREFIX:-}3000:3000"]

networks:
  cluster:

volumes:
  secrets:
  backups:
  n1:
  n2:
  n3:
  cluster-prometheus:
  cluster-grafana:
