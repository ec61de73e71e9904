name: Campaigns

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  campaign:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        stage:
          - kill-campaign-3
          - kill-campaign-5
          - sim-gossip
          - sim-raft
          - sim-operator
          - sim-swarm
          - coverage
    container:
      # This tier installs Debian packages, and makes hosts from namespaces with their own engines.
      image: python:3.15-bookworm
      options: --privileged --init
      volumes:
        - /tmp # an engine cannot keep its layers on the container's overlay file system
    steps:
      - name: Install Git
        run: |
          apt-get update
          apt-get install --yes bzip2 ca-certificates git procps
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version-file: frontend/package.json
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: ./scripts/test --campaigns --stage ${{ matrix.stage }}
      - if: matrix.stage == 'coverage'
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: coverage
          path: build/coverage
