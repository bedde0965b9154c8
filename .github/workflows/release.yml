name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  release:
    needs: checks
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: .ci/vulncheck
      - run: packaging/release "$GITHUB_REF_NAME"
      - name: Draft the release, with the version's section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { wanted = $2 == version; next } wanted' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          test -s "$RUNNER_TEMP/notes.md"
          mapfile -t files < <(awk '{ print "dist/" $2 }' dist/SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Weir ${GITHUB_REF_NAME#v}" \
            --notes-file "$RUNNER_TEMP/notes.md" dist/SHA256SUMS "${files[@]}"
