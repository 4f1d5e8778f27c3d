#!/bin/bash
# Keeps an encrypted copy of a continuous archive at an rclone remote of the type crypt (docs/archive-copy.md).
#
#   ship-archive.sh copy DIRECTORY REMOTE:    uploads the finished files that the copy lacks, and never deletes
#   ship-archive.sh prune DAYS REMOTE:        deletes from the copy what its last DAYS days do not need
set -euo pipefail

fail() {
    echo "ship-archive: $*" >&2
    exit 1
}

# Keeps the lines "NAME SIZE" of finished files, oldest first. Names are log-SEGMENT.segment and base-SEGMENT-TIME.backup.
finished() {
    awk '/^(log-[0-9]+\.segment|base-[0-9]+-[0-9]+\.backup)(\.replaced)? -?[0-9]+$/' | LC_ALL=C sort
}

# Lists the copy's finished files. The arguments are further options of rclone.
list_remote() {
    rclone lsf --files-only --format ps --separator ' ' "$@" "$remote" | finished
}

# Prints the names of the files that the listing $1 lacks, or that are shorter there than in the local directory.
missing_from() {
    awk 'FILENAME == ARGV[1] { size[$1] = $2; next } $2 > size[$1] + 0 { print $1 }' "$1" "$work/local"
}

# Lists the copy without reading its directory, from the record $1 and a look-up of each file that is not in it.
# It fails if the copy lacks the record's newest base, because the storage has then been emptied or replaced.
list_from_record() {
    local base
    base=$(awk '/^base-/ { name = $1 } END { print name }' "$1") &&
        { echo "$base" && missing_from "$1"; } | list_remote --files-from - --no-traverse >"$work/found" &&
        grep -q "^$base " "$work/found" && cat "$1" "$work/found"
}

copy() {
    exec 9<"$1"
    flock --nonblock 9 || fail "another copy of $1 is running"
    find "$1/" -maxdepth 1 -type f -printf '%f %s\n' | finished >"$work/local"
    grep -q '^base-' "$work/local" || fail "$1 has no base: check the archiver"
    # The record lists what the last successful run has shipped. It counts only on the day of its first line, so that
    # one run a day lists the whole copy, and replaces any file that was lost there.
    cache=${XDG_CACHE_HOME:-~/.cache}/synaxis today=$(date -u +%F)
    record=$cache/shipped-$({ realpath "$1" && echo "$remote" "${RCLONE_CONFIG:-}"; } | sha256sum | cut -c 1-32)
    if ! grep -qsx "$today" "$record" || ! list_from_record "$record" >"$work/remote"; then
        rclone mkdir "$remote"
        list_remote >"$work/remote"
    fi
    # Only a shorter file is replaced, which an interrupted upload can leave. It is kept, in case it was the intact one.
    missing_from "$work/remote" >"$work/new"
    # The segments go first, because a base cannot be restored without them.
    for kind in log base; do
        sed -n "/^$kind-/p" "$work/new" >"$work/batch"
        [ ! -s "$work/batch" ] || rclone copy --files-from "$work/batch" --no-traverse --suffix .replaced "$1" "$remote"
    done
    { mkdir -p "$cache" && { echo "$today" && cat "$work/local"; } >"$record.new" && mv "$record.new" "$record"; } ||
        echo "ship-archive: the copy is complete, but each run lists all of it until $cache can be written" >&2
}

# Prints the names of the copy's files whose segment number is at least $1 and below $2.
files_between() {
    awk -v from="$1" -v to="$2" '{ split($1, part, /[-.]/) } part[2] + 0 >= from && part[2] + 0 < to { print $1 }' "$work/remote"
}

# Prints the ID of the cluster that wrote segment $1. It is in the first mark, which follows the header of 51 bytes.
cluster_of() {
    rclone cat --files-from <(echo "$1") --no-traverse --offset 64 --count 8 "$remote" | od -An -tx1
}

prune() {
    [[ $1 =~ ^(0|[1-9][0-9]{0,4})$ ]] || fail "'$1' is not a number of days"
    list_remote >"$work/remote"
    sed -n 's/^base-\([0-9]*\)-\([0-9]*\)\.backup .*/\1 \2/p' "$work/remote" >"$work/bases"
    [ -s "$work/bases" ] || fail "$remote has no base"
    # The days end at the newest base, so that a copy which receives nothing does not age.
    newest_ms=$(awk 'END { print $2 }' "$work/bases") now_ms=$(date +%s%3N)
    limit_ms=$(((newest_ms < now_ms ? newest_ms : now_ms) - $1 * 86400000))
    first_kept=0 next_base=1e19
    while read -r segment time_ms; do
        [ "$time_ms" -le "$now_ms" ] || continue # A wrong clock has dated this base.
        [ "$time_ms" -le "$limit_ms" ] || { next_base=$segment && break; }
        first_kept=$segment
    done <"$work/bases"
    files_between 0 "$first_kept" >"$work/old"
    [ -s "$work/old" ] || return 0

    oldest=$(cluster_of "$(awk '/^log-.*segment / { print $1; exit }' "$work/remote")")
    newest=$(cluster_of "$(awk '/^log-.*segment / { name = $1 } END { print name }' "$work/remote")")
    [[ $oldest && $oldest = "$newest" ]] ||
        fail "$remote has files of an earlier cluster, so nothing was deleted: move them away, or use a new directory"
    files_between "$first_kept" "$next_base" | rclone copy --files-from - "$remote" "$work/archive"
    # inspect also fails for a later gap, but the older files would not lead past that either.
    synaxis inspect "$work/archive" --json >"$work/report" || cat "$work/report" >&2
    grep -q '"restorable": *\[ *{' <(tr -d '\n' <"$work/report") ||
        fail "base-$first_kept cannot be restored from $remote, so nothing was deleted"
    for kind in base log; do
        sed -n "/^$kind-/p" "$work/old" | rclone delete --files-from - "$remote"
    done
}

if [ $# -ne 3 ] || [[ $1 != copy && $1 != prune ]]; then
    sed -n '2,5s/^# \{0,1\}//p' "$0" >&2
    exit 2
fi
remote=$3
type=$(rclone listremotes --long | awk -v remote="$remote" 'index(remote, $1) == 1 { print $2 }')
[ "$type" = crypt ] || fail "$remote is not an rclone remote of the type crypt, so it would not be encrypted"
work=$(mktemp -d -p "${TMPDIR:-/var/tmp}")
trap 'rm -r "$work"' EXIT
"$1" "$2"
