#!/bin/sh
# Draws the diagrams of the manual: docs/diagrams/NAME.dot (Graphviz) or NAME.msc (mscgen) becomes docs/images/NAME.svg.
#
#   tools/docs/diagrams.sh [--png DIRECTORY] [NAME...]
#
# Without a name, it draws all diagrams. --png also writes a PNG of each into DIRECTORY, as a preview.
# The SVG files are committed, so only somebody who changes a diagram needs these tools. Every diagram has an opaque
# white background, which keeps it legible on a dark page. Fonts and default colours are set here. They override
# a top-level `node [...]` or `edge [...]` statement, so a source sets other colours on each node or in a subgraph.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
sources=$root/docs/diagrams
font=Arial,Helvetica,sans-serif # Graphviz measures text with Liberation Sans, which has the same widths.

usage() {
    sed -n '2,/^set -eu/s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

# Draws the Graphviz source $2 in the format $1 into the file $3.
draw_graph() {
    dot -T"$1" -o "$3" -Gbgcolor=white -Gpad=0.2 -Gfontname="$font" -Gfontsize=13 \
        -Nfontname="$font" -Nfontsize=13 -Nshape=box -Nstyle=rounded,filled -Nfillcolor='#e8f0fe' -Ncolor='#3b5b8c' \
        -Efontname="$font" -Efontsize=11 -Ecolor='#4a5568' -Earrowsize=0.8 "$2"
}

# Draws the mscgen source $2 in the format $1 into the file $3.
draw_sequence() {
    mscgen -T "$1" -o "$3" -i "$2"
    [ "$1" = svg ] || return 0
    # An SVG of mscgen has no background and no margin, and its labels touch their arrows.
    awk -v margin=12 '
        /^ width=/ { next }
        /^ viewBox=/ {
            width = $3 + 2 * margin
            height = $4 + 2 * margin
            printf " width=\"%d\" height=\"%d\" viewBox=\"%d %d %d %d\"\n", width, height, -margin, -margin, width, height
            next
        }
        { sub(/^<text /, "<text dy=\"-2\" "); print }
        /text-rendering=/ {
            printf "<rect x=\"%d\" y=\"%d\" width=\"100%%\" height=\"100%%\" fill=\"white\"/>\n", -margin, -margin
        }' "$3" >"$3.new"
    mv "$3.new" "$3"
}

# Draws the diagram named $2 in the format $1 into the directory $3.
draw() {
    if [ -f "$sources/$2.dot" ]; then
        draw_graph "$1" "$sources/$2.dot" "$3/$2.$1"
    elif [ -f "$sources/$2.msc" ]; then
        draw_sequence "$1" "$sources/$2.msc" "$3/$2.$1"
    else
        echo "diagrams: docs/diagrams has neither $2.dot nor $2.msc" >&2
        exit 1
    fi
}

previews=
case "${1:-}" in
--png)
    [ $# -ge 2 ] || usage
    previews=$2
    shift 2
    mkdir -p "$previews"
    ;;
-*) usage ;;
esac
if [ $# -eq 0 ]; then
    for source in "$sources"/*.dot "$sources"/*.msc; do
        [ ! -f "$source" ] || set -- "$@" "$(basename "${source%.*}")"
    done
fi

"$root/tools/setup.sh" diagrams
for name in "$@"; do
    draw svg "$name" "$root/docs/images"
    [ -z "$previews" ] || draw png "$name" "$previews"
    echo "docs/images/$name.svg"
done
