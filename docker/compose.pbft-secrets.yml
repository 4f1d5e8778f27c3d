# Reads the clients' password from a file. With compose.pbft.yml, use this file instead of compose.secrets.yml:
#
#   docker compose -f compose.yml -f compose.pbft.yml -f compose.pbft-secrets.yml up -d       or COMPOSE_FILE in .env
#
# It covers the fourth nodes too, and has no peer secret, because PBFT nodes authenticate each other with their keys.

x-node: &node
  secrets: [requirepass]
  environment:
    SYNAXIS_REQUIREPASS: ""
    SYNAXIS_REQUIREPASS_FILE: /run/secrets/requirepass

services:
  lock-1: *node
  lock-2: *node
  lock-3: *node
  lock-4: *node
  queue-1: *node
  queue-2: *node
  queue-3: *node
  queue-4: *node
  cache-1: *node
  cache-2: *node
  cache-3: *node
  cache-4: *node

secrets:
  requirepass: {file: "${SYNAXIS_SECRETS:-./secrets}/requirepass"}
