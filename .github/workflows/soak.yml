name: Soak

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: soak

jobs:
  soak:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container:
      image: golang:1.26-bookworm # .ci/run installs Debian 12 packages
      options: --init --shm-size=2g --privileged # some tests create network namespaces
    env:
      GOTOOLCHAIN: auto # the race detector needs a later Go
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade rows build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache/restore@v4
        with:
          path: .soak/results.json
          key: soak-${{ github.run_id }}
          restore-keys: soak-
      - run: make soak SOAK_HOURS=5
      - if: always()
        uses: actions/cache/save@v4
        with:
          path: .soak/results.json
          key: soak-${{ github.run_id }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures
          path: |
            .soak/failed-*.log
            **/testdata/fuzz/
          include-hidden-files: true
