#!/bin/sh
# Brings the pods of a Synaxis StatefulSet to its newest revision without losing a majority (STEP=upgrade), or removes
# the members whose pods are about to be scaled away (STEP=shrink). Both steps first check that the new
# image can join the running cluster.
#
# The script keeps no state. Each pass reads the pods and asks the cluster, and then takes at most one action, so a
# new job resumes where an interrupted one stopped. Whatever cannot be read counts as a reason to wait.
set -u
trap 'exit 143' TERM

floor=12 # This is CLUSTER_VERSION_FLOOR.
floor_wait_seconds=$((TIMEOUT_SECONDS < 120 ? TIMEOUT_SECONDS / 2 : 60))

account=/var/run/secrets/kubernetes.io/serviceaccount
namespace=$(cat $account/namespace)
case $KUBERNETES_SERVICE_HOST in
*:*) server="[$KUBERNETES_SERVICE_HOST]" ;;
*) server=$KUBERNETES_SERVICE_HOST ;;
esac
pods_path=api/v1/namespaces/$namespace/pods

# api METHOD PATH [BODY] calls Kubernetes. It sets $reply to the response or the error.
api() {
    reply=$(printf 'Authorization: Bearer %s\n' "$(cat $account/token)" |
        curl --silent --show-error --fail-with-body --globoff --max-time 20 --cacert $account/ca.crt --header @- \
            --header 'Content-Type: application/json' --request "$1" ${3:+--data "$3"} \
            "https://$server:$KUBERNETES_SERVICE_PORT/$2" 2>&1)
}

# ask POD ARGUMENT... runs the command-line client against one node. It sets $reply to the output.
# While TLS or the password is being changed, some nodes know only the previous one.
ask() {
    host=$1.$STATEFULSET-nodes
    shift
    errors=
    for scheme in $SCHEMES; do
        for file in "$PASSWORD_FILE" "$PASSWORD_FILE-old"; do
            [ -e "$file" ] || continue
            reply=$(SYNAXIS_PASSWORD=$(head -n 1 "$file") synaxis "$@" --nodes "$scheme://$host:7379" 2>&1) && return 0
            errors="$errors${errors:+; }$reply"
        done
    done
    reply=${errors:-$PASSWORD_FILE does not exist}
    return 1
}

# Ends a pass that has not finished the work. A message is logged when it differs from the last one.
report() {
    [ "$*" = "$last_report" ] || echo "$*"
    last_report=$*
    return 1
}

field() { printf '%s' "$1" | jq -r "$2"; }

# Sets $manifest, and $replicas, which is 0 if the StatefulSet does not exist.
read_statefulset() {
    api GET "apis/apps/v1/namespaces/$namespace/statefulsets?fieldSelector=metadata.name=$STATEFULSET" ||
        report "waiting: cannot read the StatefulSet: $reply" || return
    manifest=$(field "$reply" '.items[0]') && replicas=$(field "$manifest" '.spec.replicas // 0')
}

# Sets $pods to an array with one element for each ordinal, highest first.
read_pods() {
    api GET "$pods_path?labelSelector=app.kubernetes.io/name=$STATEFULSET" || report "waiting: cannot list the pods: $reply" || return
    pods=$(printf '%s' "$reply" | jq --arg set "$STATEFULSET" --arg revision "$revision" --argjson replicas "$replicas" '
        .items as $items | [range($replicas - 1; -1; -1) | "\($set)-\(.)" as $name
        | ($items | map(select(.metadata.name == $name))[0])
        | {name: $name, uid: .metadata.uid, resourceVersion: .metadata.resourceVersion,
           outdated: (.metadata.labels["controller-revision-hash"] != $revision),
           state: (if . == null then "missing"
                   elif .metadata.deletionTimestamp then "terminating"
                   elif any(.status.conditions[]?; .type == "Ready" and .status == "True") then "ready"
                   elif any(.status.containerStatuses[]?; .name == "synaxis" and .state.running) then "not ready"
                   else "not running" end)}]')
}

# Prints the name of the first pod for which the jq condition $1 holds, if there is one.
first_pod() { field "$pods" "map(select($1))[0].name // empty"; }

# Sets $observer to a ready pod, $status to its view of the cluster, and $members to the names of the members.
read_members() {
    observer=$(first_pod '.state == "ready"')
    [ -n "$observer" ] || report "waiting: no pod is ready" || return
    ask "$observer" status --json || report "waiting: $observer gives no status: $reply" || return
    status=$reply
    members=$(field "$status" '[.nodes[].id] | tojson')
}

# Deletes a pod whose server does not run. The preconditions fail if the pod has changed since it was read.
delete_pod() {
    api DELETE "$pods_path/$1" "$(field "$pods" ".[] | select(.name == \"$1\") | {preconditions: {uid, resourceVersion}}")" ||
        report "waiting: cannot delete $1: $reply" || return
    report "replacing $1, whose server does not run"
}

# evict_pod POD OBSERVER stops a running server, if OBSERVER finds that every group keeps a majority without it.
# An eviction obeys the disruption budget, so it cannot coincide with a drain or with another job's eviction.
evict_pod() {
    ask "$2" status --can-stop "$1" || report "waiting: $1 may not stop: $reply" || return
    api POST "$pods_path/$1/eviction" "$(field "$pods" ".[] | select(.name == \"$1\")
        | {apiVersion: \"policy/v1\", kind: \"Eviction\", metadata: {name}, deleteOptions: {preconditions: {uid}}}")" ||
        report "waiting: cannot evict $1: $reply" || return
    report "replacing $1"
}

add_member() {
    ask "$observer" cluster add "$1.$STATEFULSET-nodes:7380" || report "waiting: cannot add $1: $reply" || return
    report "added $1"
}

remove_member() {
    ask "$observer" cluster remove "$1" --wait --quiet --timeout 1m || report "waiting: $1 has not left: $reply" || return
    report "removed $1"
}

require_all_available() {
    unready=$(field "$pods" 'map(select(.state != "ready") | "\(.name) is \(.state)") | join(", ")')
    [ -z "$unready" ] || report "waiting: $unready" || return
    [ "$(field "$manifest" '.status.availableReplicas')" = "$replicas" ] || report "waiting: a pod has not been ready for minReadySeconds"
}

refuse_image() {
    echo "failed: $1, so no pod was restarted."
    echo "This release joins only a cluster at version $floor or later. For an older one, do one of these:"
    echo "  - upgrade with the chart of 0.10.0 and --set upgrade.finalize=true, and then upgrade to this release; or"
    echo "  - stop ALL nodes, and upgrade again: kubectl -n $namespace delete statefulset $STATEFULSET --cascade=foreground"
    exit 1
}

# require_floor IMAGE ends the job if servers of another image are running, unless their cluster has reached the floor.
require_floor() {
    [ -z "$floor_checked" ] || return 0
    api GET "$pods_path?labelSelector=app.kubernetes.io/name=$STATEFULSET" || report "waiting: cannot list the pods: $reply" || return
    others=$(printf '%s' "$reply" | jq -r --arg image "$1" --arg revision "${revision:-}" '.items[]
        | select(.metadata.labels["controller-revision-hash"] != $revision)
        | select(any(.status.containerStatuses[]?; .name == "synaxis" and .state.running))
        | select(any(.spec.containers[]; .name == "synaxis" and .image != $image)) | .metadata.name') || return
    version=
    for pod in $others; do
        if ! ask "$pod" status --json; then
            case $reply in *'runs a release before'*) refuse_image "$pod runs a release that is too old" ;; esac
            continue
        fi
        # If this job runs an earlier release, its status lacks the field, and that release has no floor.
        version=$(field "$reply" "[.nodes[] | if has(\"cluster_version\") then .cluster_version else $floor end] | max // empty")
        [ -z "$version" ] || break
        reply="$pod reports none"
    done
    if [ -n "$others" ] && [ -z "$version" ]; then
        [ "$(date +%s)" -lt $((began + floor_wait_seconds)) ] || refuse_image "the cluster version cannot be read ($reply)"
        report "waiting: the cluster version cannot be read: $reply" || return
    fi
    [ "${version:-$floor}" -ge "$floor" ] || refuse_image "the cluster runs at version $version"
    floor_checked=true
}

upgrade() {
    read_statefulset || return
    newest=$(field "$manifest" 'select(.status.observedGeneration == .metadata.generation) | .status.updateRevision // empty')
    [ -n "$newest" ] && [ "$replicas" -gt 0 ] || report "waiting: the StatefulSet has no pods, or its controller has not seen it" || return
    [ "${revision:=$newest}" = "$newest" ] || { echo "failed: the StatefulSet has changed again; run a new job for it"; exit 1; }
    require_floor "$(field "$manifest" '.spec.template.spec.containers[] | select(.name == "synaxis") | .image')" || return
    read_pods || return

    # Pods that are broken go first: the new revision may be what repairs them.
    pod=$(first_pod '.outdated and .state == "not running"')
    [ -z "$pod" ] || { delete_pod "$pod"; return; }
    pod=$(first_pod '.state == "terminating" or .state == "missing"')
    [ -z "$pod" ] || report "waiting: $pod is terminating or missing" || return
    read_members || return
    pod=$(first_pod ".state != \"not running\" and (.name | IN(${members}[]) | not)")
    [ -z "$pod" ] || { add_member "$pod"; return; }
    pod=$(first_pod '.outdated and .state == "not ready"')
    [ -z "$pod" ] || { evict_pod "$pod" "$observer"; return; }

    # A ready pod is asked about itself, so the answer is never that it is already down.
    require_all_available || return
    pod=$(first_pod .outdated)
    [ -z "$pod" ] || { evict_pod "$pod" "$pod"; return; }

    [ "$FINALIZE" = true ] || { echo "done: all pods are up to date; CLUSTER.UPGRADE was not sent"; return 0; }
    ask "$observer" cluster upgrade --wait --quiet --timeout 20s || report "waiting: CLUSTER.UPGRADE failed: $reply" || return
    echo "done: all pods are up to date; $reply"
}

shrink() {
    require_floor "$WANTED_IMAGE" || return
    read_statefulset || return
    [ "$replicas" -gt "$WANTED_REPLICAS" ] || { echo "done: no member has to be removed"; return 0; }
    read_pods || return
    surplus=$(field "$pods" ".[:-$WANTED_REPLICAS] | tojson")
    pods=$(field "$pods" ".[-$WANTED_REPLICAS:]")
    read_members || return
    [ "$(field "$status" '.leaving == [] and .groups_led == (.groups | length)')" = true ] ||
        report "waiting: a group has no leader, or still has a replica on a removed member" || return
    pod=$(field "$surplus" "map(select(.name | IN(${members}[])))[0].name // empty") || return
    [ -z "$pod" ] || { remove_member "$pod"; return; }
    echo "done: $WANTED_REPLICAS members are left"
}

revision='' last_report='' floor_checked='' began=$(date +%s)
until "$STEP"; do
    if [ "$(date +%s)" -ge $((began + TIMEOUT_SECONDS)) ]; then
        echo "failed after $TIMEOUT_SECONDS s, while $last_report"
        echo "Repair the cause or roll back, and then run the upgrade again: it resumes here."
        exit 1
    fi
    sleep 1
done
