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
      image: golang:1.27-bookworm # .ci/run installs Debian 12 packages
      options: --init --shm-size=2g --privileged # some tests create network namespaces
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade rows build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # make soak installs the other programs that the rows need.
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends qemu-user e2fsprogs xfsprogs btrfs-progs
      - uses: actions/cache/restore@v4
        with:
          path: .soak/results.json
          key: soak-${{ github.run_id }}
          restore-keys: soak-
      - run: make soak SOAK_HOURS=5 SOAK_WAIVE=emulated/windows-amd64 # the next job runs those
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

  windows:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    container:
      image: golang:1.27-trixie # Go's programs need Wine 10, and Debian 12 has Wine 8
      options: --init --shm-size=2g
    env:
      WINEDEBUG: -all
      WINEPREFIX: /tmp/wine # Wine refuses a home directory that belongs to another user
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends wine wine64
      - run: mkdir "$WINEPREFIX" && wine wineboot --init
      - run: go run ./internal/tools/soak -only '^emulated/windows-amd64/' all
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: windows-failures
          path: .soak/failed-*.log
          include-hidden-files: true
