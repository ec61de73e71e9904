name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  without-root:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        command:
          - ./scripts/quickstart --once
          - ./scripts/test
          - ./scripts/build-docs
          - ./scripts/build-release
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the compatibility tests unpack the releases from the history
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - run: ${{ matrix.command }}

  with-hosts:
    name: ./scripts/test --ci
    runs-on: ubuntu-24.04
    timeout-minutes: 90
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
      - run: ./scripts/test --ci
