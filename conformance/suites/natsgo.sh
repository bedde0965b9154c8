#!/usr/bin/env bash
# usage: conformance/suites/natsgo.sh [quick|all]
#
# Runs tests of the stock Go client (nats.go) against this tree's server and fails
# if one fails that natsgo-passing.txt lists. "quick", the default, leaves out
# those marked slow or timed; "all" runs every test listed.
#
# A test that fails runs again, RETRIES times at most (default 2), and passes if one attempt does.
# The script names those tests.
#
# The suite is not part of a clone. It is looked for beside the repository, or where NATSGO_SUITE
# says; docs/developers/conformance.md describes it. Without it nothing is checked. WEIR_BIN may
# name the server, and OUT says where results go.
set -euo pipefail
cd "$(dirname "$0")/../.."

mode=${1:-quick}
suite=${NATSGO_SUITE:-../shared/conformance/natsgo}
list=conformance/suites/natsgo-passing.txt
if [ ! -x "$suite/run.sh" ]; then
    echo "SKIPPED the Go client's suite: it is not part of a clone. NATSGO_SUITE names its directory"
    exit 0
fi

out=${OUT:-$(mktemp -d)}
mkdir -p "$out"
out=$(realpath -- "$out")
if [ -z "${OUT:-}" ]; then
    trap 'rm -rf "$out"' EXIT
fi

case $mode in
quick) grep -v '^#' "$list" | awk 'NF == 2 { print $1, $2 }' >"$out/wanted" ;;
all)
    grep -v '^#' "$list" | awk '{ print $1, $2 }' >"$out/wanted"
    TEST_TIMEOUT=${TEST_TIMEOUT:-10m} # one test waits for 100,001 syncs in turn
    ;;
*) echo "unknown mode $mode: quick or all" >&2; exit 2 ;;
esac

[ -n "${WEIR_BIN:-}" ] || go build -o "$out/weir" ./cmd/weir
pattern="^($(cut -d' ' -f2 "$out/wanted" | sort -u | paste -sd'|'))\$"
OUT=$out JOBS=${JOBS:-2} RETRIES=${RETRIES:-2} TEST_TIMEOUT=${TEST_TIMEOUT:-60s} \
    "$suite/run.sh" "${WEIR_BIN:-$out/weir}" "$pattern" >"$out/run.log" 2>&1 || {
    tail -20 "$out/run.log"
    exit 1
}

# tests.tsv: package, test, verdict, attempts, …
awk -F'\t' 'NR == FNR { split($0, f, " "); wanted[f[1] " " f[2]] = 1; next }
    ($1 " " $2) in wanted {
        n++; seen[$1 " " $2] = 1
        if ($3 != "pass") { print "FAIL", $1, $2; bad++ }
        else if ($4 > 1) { print "RETRIED", $1, $2 ": passed at attempt", $4; retried++ }
    }
    END {
        for (t in wanted) if (!(t in seen)) { print "MISSING", t; bad++ }
        printf "%d tests of the Go client, %d failed, %d passed only at a later attempt\n", n, bad, retried
        exit bad > 0
    }' "$out/wanted" "$out/tests.tsv" || {
    [ -z "${OUT:-}" ] && tail -40 "$out/failed.txt"
    exit 1
}
