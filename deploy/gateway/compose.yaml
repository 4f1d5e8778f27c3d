# Adds an application and its gateway (docs/gateway.md) to the three nodes of compose.yaml. In the repository's root:
#
#   echo "SYNAXIS_GATEWAY_SECRET=$(openssl rand -hex 24)" >>.env
#   echo "SYNAXIS_REQUIREPASS=$(openssl rand -hex 24)" >>.env      or the password that your cluster already has
#   docker compose -f compose.yaml -f deploy/gateway/compose.yaml up
#   docker compose exec n1 synaxis queue publish mail hello
#
# The secrets come from variables, because the volume `secrets` would also give these containers the members' secret.

x-container: &container
  image: ${SYNAXIS_IMAGE:-synaxis-local}
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped

services:
  gateway:
    <<: *container
    command: [gateway]
    networks: [cluster, application]
    depends_on: [n1, n2, n3]
    stop_grace_period: 30s # This must exceed GATEWAY_GRACE_PERIOD.
    environment:
      TMPDIR: /var/lib/synaxis
      SYNAXIS_CLUSTER_NODES: n1:7380,n2:7380,n3:7380
      SYNAXIS_GATEWAY_SECRET: ${SYNAXIS_GATEWAY_SECRET:?set it in .env}
      # The image listens on all addresses of its container, so the gateway needs the clients' password.
      SYNAXIS_REQUIREPASS: ${SYNAXIS_REQUIREPASS:?set it in .env}

  # Replace this worker with your application, and give it redis://:PASSWORD@gateway:7379.
  application:
    <<: *container
    command: [queue, work, mail, "--", sh, -c, "cat && echo"]
    healthcheck: {disable: true}
    networks: [application]
    # Compose starts the application when the gateway is ready, and stops it before the gateway.
    depends_on: {gateway: {condition: service_healthy}}
    environment:
      SYNAXIS_NODES: gateway:7379
      SYNAXIS_PASSWORD: ${SYNAXIS_REQUIREPASS:?set it in .env}

networks:
  application:
