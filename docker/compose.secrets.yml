# Reads the nodes' passwords from files, so that `docker inspect` does not show them. Use it with compose.yml:
#
#   docker compose -f compose.yml -f compose.secrets.yml up -d       or COMPOSE_FILE in .env
#
# Each file holds one line and belongs to the user of the image: chown 10001 secrets/*; chmod 400 secrets/*

x-node: &node
  secrets: [requirepass, peer_secret]
  environment:
    SYNAXIS_REQUIREPASS: ""
    SYNAXIS_PEER_SECRET: ""
    SYNAXIS_REQUIREPASS_FILE: /run/secrets/requirepass
    SYNAXIS_PEER_SECRET_FILE: /run/secrets/peer_secret

services:
  lock-1: *node
  lock-2: *node
  lock-3: *node
  queue-1: *node
  queue-2: *node
  queue-3: *node
  cache-1: *node
  cache-2: *node
  cache-3: *node

secrets:
  requirepass: {file: "${SYNAXIS_SECRETS:-./secrets}/requirepass"}
  peer_secret: {file: "${SYNAXIS_SECRETS:-./secrets}/peer_secret"}
