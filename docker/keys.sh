#!/bin/sh
# The `keys` service of compose.pbft.yml. It gives each node under /nodes/CLUSTER/ its own private key and the public
# keys of all nodes. If a node's volume was replaced, the node gets a rotated key that supersedes the lost one.
set -eu
owner=$(stat -c %u:%g /var/lib/synaxis) # the user and group that the image runs nodes as
for cluster in /nodes/*; do
    lost='' known=''
    for node in "$cluster"/*; do
        # With STATE_STORE=redis, a node keeps its witness file in DATA_DIR, but does not create that directory.
        [ -d "$node/data" ] || install -d -m 700 -o "${owner%:*}" -g "${owner#*:}" "$node/data"
        if [ -d "$node/keys" ]; then known=$node/keys; else lost="$lost ${node##*/}"; fi
    done
    [ -n "$lost" ] || continue
    made=$(mktemp -d)
    [ -z "$known" ] || cp "$known"/*.pub "$made"
    # shellcheck disable=SC2086
    output=$(synaxis keygen $lost ${known:+--rotate} --out "$made" 2>&1) || { echo "$output" >&2 && exit 1; }
    for node in "$cluster"/*; do
        name=${node##*/}
        if [ -d "$node/keys" ]; then
            for new in $lost; do
                cp "$made/$new.pub" "$node/keys/$new.pub.new"
                mv "$node/keys/$new.pub.new" "$node/keys/$new.pub"
            done
        else
            rm -rf "$node/keys.new"
            mkdir -m 700 "$node/keys.new"
            cp "$made"/*.pub "$made/$name.key" "$node/keys.new"
        fi
        chown -R "$owner" "$node"
    done
    for new in $lost; do
        mv "$cluster/$new/keys.new" "$cluster/$new/keys"
    done
    rm -r "$made"
    echo "keys: made for$lost"
done
