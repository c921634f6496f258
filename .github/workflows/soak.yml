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
    strategy:
      fail-fast: false
      matrix:
        target: [soak HOURS=5, test-long, race, fuzz, upgrade, arm64, checks, vulnerabilities]
    container:
      image: golang:1.27-bookworm # .ci/run installs Debian 12 packages
      options: --init --shm-size=2g --privileged # some tests create network namespaces
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrades build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # make tools installs the other programs.
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends qemu-user e2fsprogs xfsprogs btrfs-progs
      - run: make tools ${{ matrix.target }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failures-${{ strategy.job-index }}
          path: |
            .soak/failed-*.log
            **/testdata/fuzz/
          include-hidden-files: true
