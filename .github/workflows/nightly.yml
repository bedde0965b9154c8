name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      all:
        description: Run all repeats and all old releases, as before a release
        type: boolean

env:
  ALL: ${{ inputs.all && '--all' || '' }}

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "parts=$(.ci/nightly ${ALL:+"$ALL"} --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  nightly:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases from the history
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Get the Java client
        run: |
          for jar in io.nats:jnats:RELEASE org.bouncycastle:bcprov-lts8on:RELEASE; do
            mvn -q dependency:copy -Dartifact=$jar -DoutputDirectory="$RUNNER_TEMP/java"
          done
      - run: sudo env "PATH=$PATH" "NATS_JAVA_JAR=$RUNNER_TEMP/java/*" "OUT=$RUNNER_TEMP/logs" .ci/nightly ${ALL:+"$ALL"} ${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: logs-${{ matrix.part }}
          path: ${{ runner.temp }}/logs

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # the newest patch, as in release.yml
          check-latest: true
      - run: .ci/vulncheck

  systems:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: go test -timeout 45m ./...
        env:
          TEST_ROUNDS: 1
