#!/bin/sh
# Plants each known fault and shows which test kills it; see tools/testing/mutants.py.
cd "$(dirname "$0")/../.." || exit 1
tools/setup.sh unit process || exit 1
exec python3 tools/testing/mutants.py "$@"
