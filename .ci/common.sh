# Shared by the scripts in .ci, which source it.
# shellcheck shell=bash

# Tools are kept between runs.
tools=${WEIR_TOOLS:-${XDG_CACHE_HOME:-$HOME/.cache}/weir-tools}
export PATH=$tools/bin:$PATH

# The scripts include the tests that basetest.Slow leaves out of a plain go test.
export TEST_ROUNDS=${TEST_ROUNDS:-1}

# Under the race detector these packages take too long for .ci/run, so .ci/nightly runs them.
# shellcheck disable=SC2034
with_servers=(weir/internal/{server,jetstream/endtoend,clients/mqtt/endtoend} weir/cmd/weir)
# shellcheck disable=SC2034
slow_under_race=(weir/internal/store/{msgstore,offsite})

# without prints the lines of its input that are not among its arguments.
without() { grep -vxFf <(printf '%s\n' "$@"); }

# skipped prints a line "SKIPPED NAME: REASON" for each test that logs of go test -v show as
# skipped, and passes on the lines of scripts that begin with SKIPPED.
skipped() {
    awk '$1 == "===" { name = $3; next }
        $1 == "---" && $2 == "SKIP:" { print "SKIPPED " $3 ": " reason[$3] }
        $1 ~ /\.go:[0-9]+:$/ { $1 = ""; reason[name] = substr($0, 2) }
        /^SKIPPED/' "$@"
}
