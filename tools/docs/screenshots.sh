#!/bin/bash
# Regenerates the screenshots of docs/console.md, which takes about a minute. It starts three nodes on separate ports
# and runs simulated clients against them. Run `tools/setup.sh test` first.
set -eu
cd "$(dirname "$0")/../.."
export RUN_DIR=.run/screenshots RESP_PORT=27379 PEER_PORT=27380 NODE_PORT=28000

./run --fresh >.run/screenshots.log 2>&1 &
cluster=$!
trap 'kill $cluster 2>/dev/null || true; wait $cluster || true' EXIT
for port in 28000 28001 28002; do
    until curl -sf -o /dev/null "http://127.0.0.1:$port/readyz"; do
        kill -0 $cluster || { tail -5 .run/screenshots.log && exit 1; }
        sleep 0.2
    done
done
nodes=
for n in 0 1 2; do
    nodes+="${nodes:+,}{\"name\":\"n$((n + 1))\",\"resp\":$((RESP_PORT + n * 10)),\"http\":$((NODE_PORT + n)),\"pid\":$(cat "$RUN_DIR/n$((n + 1)).pid")}"
done
mkdir -p docs/images
SYNAXIS_NODES="[$nodes]" node tests/console/screenshots.mjs docs/images
SYNAXIS_NODES="[$nodes]" node tests/console/screenshots_browse.mjs docs/images
SYNAXIS_NODES="[$nodes]" node tests/console/screenshots_failure.mjs docs/images
ls -l docs/images
