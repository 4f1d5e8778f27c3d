#!/bin/sh
# Starts a node with the zone of its machine, which is the label $ZONE_LABEL of the Kubernetes Node $MACHINE.
# The zone is kept on the volume, so that the node can restart while the API server is down.
set -eu

account=/var/run/secrets/kubernetes.io/serviceaccount
saved=/var/lib/synaxis/zone
case $KUBERNETES_SERVICE_HOST in
*:*) server="[$KUBERNETES_SERVICE_HOST]" ;;
*) server=$KUBERNETES_SERVICE_HOST ;;
esac

if reply=$(printf 'Authorization: Bearer %s\n' "$(cat $account/token)" |
    curl --silent --show-error --fail-with-body --globoff --max-time 10 --cacert $account/ca.crt --header @- \
        "https://$server:$KUBERNETES_SERVICE_PORT/api/v1/nodes/$MACHINE" 2>&1); then
    SYNAXIS_NODE_ZONE=$(printf '%s' "$reply" | jq -r '.metadata.labels[env.ZONE_LABEL] // ""')
    # A full disk must not keep the node from starting.
    { echo "$SYNAXIS_NODE_ZONE" >$saved.new && mv $saved.new $saved; } || true
elif [ -s $saved ]; then
    SYNAXIS_NODE_ZONE=$(cat $saved)
    echo "cannot read the Node $MACHINE, so the zone is still '$SYNAXIS_NODE_ZONE': $reply" >&2
else
    echo "cannot read the zone of the Node $MACHINE; check the API server, or set zones.lookup=false: $reply" >&2
    exit 1
fi
export SYNAXIS_NODE_ZONE
exec synaxis server
