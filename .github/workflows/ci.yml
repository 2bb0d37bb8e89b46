# Both tiers of tests, the parts of the release check, the documentation, the bounds of the dependencies, and what the Rust crates are licensed under.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * *" # The slow tests; and new releases of dependencies break things without a commit.
  workflow_dispatch:
  workflow_call: # By release.yml, for a tag.

permissions: {}

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/rust
      # As root, for the tests of partitions, power cuts and systemd.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
        env:
          PYTEST_ADDOPTS: --fail-on-skip
      - run: sudo --preserve-env env "PATH=$PATH" make test-more
        env:
          PYTEST_ADDOPTS: --fail-on-skip

  # All parts of `make release-check` but those that the jobs below run for every change.
  release-check:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        part:
          - slow-releases
          - slow-tutorial
          - slow-programs
          - slow-engines
          - slow-windows
          - slow-conda
          - slow-slurm
          - slow-guides
          - slow-life
          - slow-services
          - slow-jobs
          - slow-faults
          - slow-volumes
          - slow-other
          - slow-failover
          - slow-fleets
          - slow-machines
          - slow-upgrade
          - slow-kernel
          - slow-hour
          - sim-fleets
          - sim-services
          - sim-jobs
          - sim-placement
          - sim-volumes
          - sim-histories
          - wheel-manylinux-x86_64
          - wheel-manylinux-aarch64
          - wheel-musllinux-x86_64
          - wheel-musllinux-aarch64
          - wheel-clients
          - instructions
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # The earlier releases are built from the history.
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/rust
      - if: matrix.part == 'instructions'
        run: sudo apt-get update --quiet && sudo apt-get install --yes --quiet valgrind
      # tools/conda_program.sh installs Traefik, and tools/wine_python.sh Python, with the runner's own /usr/bin/conda.
      - run: sudo --preserve-env env "PATH=$PATH" make release-check PARTS="$PART"
        env:
          PART: ${{ matrix.part }}
          PYTEST_ADDOPTS: --fail-on-skip

  # The oldest supported Rust compiles what `pip install` builds.
  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: manifest
        run: sed -n 's/^rust-version = "\(.*\)"$/version=\1/p' Cargo.toml | grep . >> "$GITHUB_OUTPUT"
      - uses: ./.github/actions/rust
        with:
          version: ${{ steps.manifest.outputs.version }}
      - run: cargo check --locked -p zlayer-py -p zlayer-guard

  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/rust
      - run: sudo tools/system_packages.sh tests
      - run: make release-check PARTS=docs
      - run: .venv/bin/pytest -q -m slow --override-ini timeout=1200 tests/examples/test_pages.py

  bounds:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        include:
          - { python: "3.15", part: bounds-lowest }
          - { python: "3.15", part: bounds-highest }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: astral-sh/setup-uv@20cfd1bf945f4377ade1205e4dbc17946fc9a30d # v10.0.1
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/rust
      - run: sudo tools/system_packages.sh tests
      - run: make release-check PARTS="$PART"
        env:
          PART: ${{ matrix.part }}
          UV_PYTHON: ${{ matrix.python }}

  # These runners have no Linux for a cluster. The part slow-windows has one, under Wine.
  client:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel, windows-2025, windows-11-arm]
    env:
      # On Windows for ARM, uv would otherwise choose a Python for x86-64.
      CLIENT_PYTHON: ${{ matrix.runner == 'windows-11-arm' && 'cpython-3.15-windows-aarch64' || '3.15' }}
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: astral-sh/setup-uv@20cfd1bf945f4377ade1205e4dbc17946fc9a30d # v10.0.1
      - run: uv venv --python "$CLIENT_PYTHON" && uv pip install . pytest
      - run: uv run --no-project zlayerd version
      - run: uv run --no-project pytest -q --noconftest --override-ini addopts= --override-ini filterwarnings= tests/boundary/test_other_systems.py

  crates:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@91bf2b620e09e18d6eb78b92e7861937469acedb # v2.0.17
        with:
          command: check advisories licenses sources
