# Builds, inspects and installs the packages; publishes those of a tag that names their version and passes CI.
#
# PyPI trusts this file and the environment `pypi`: no secret is kept here. It signs what it takes.
name: Release

on:
  push:
    tags: ["v*"]
  pull_request:
    paths: [.github/workflows/release.yml, .github/actions/**, tools/build_backend.py, tools/client_wheel.py, tools/sdist.py, tools/wheel*.py, pyproject.toml, Cargo.*]
  workflow_dispatch:

permissions: {}

jobs:
  version:
    if: startsWith(github.ref, 'refs/tags/v')
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: |
          version=$(python3 -c 'import tomllib; print(tomllib.load(open("Cargo.toml", "rb"))["workspace"]["package"]["version"])')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version: change the version, or tag v$version."
            exit 1
          fi

  tests:
    needs: version
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    strategy:
      matrix:
        platform:
          - manylinux-x86_64
          - manylinux-aarch64
          - musllinux-x86_64
          - musllinux-aarch64
          - macos-arm64 macos-x86_64 windows-amd64 windows-arm64
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: make wheels PLATFORMS="$PLATFORM"
        env:
          PLATFORM: ${{ matrix.platform }}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: dist-${{ matrix.platform }}
          path: dist/
          if-no-files-found: error

  # A server and three workers, out of the wheel, where nothing else is installed.
  install:
    needs: build
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    permissions: {}
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        image: ["python:3.11", "python:3.12", "python:3.15", "python:3.14", "python:3.15", "python:3.15-alpine"]
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: dist-*
          path: dist
          merge-multiple: true
      - run: >
          docker run --rm --volume "$PWD/dist:/dist:ro" "$IMAGE" sh -ec '
          pip download --quiet --no-index --no-deps --find-links /dist --dest /tmp zlayer-native;
          pip install --quiet --only-binary :all: /tmp/*.whl;
          zlayerd dev --seconds 10'
        env:
          IMAGE: ${{ matrix.image }}

  # pip finds the client's wheel, and wheels of all that it needs.
  install-client:
    needs: build
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    permissions: {}
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel, windows-2025, windows-11-arm]
    env:
      # On Windows for ARM, uv would otherwise choose a Python for x86-64.
      CLIENT_PYTHON: ${{ matrix.runner == 'windows-11-arm' && 'cpython-3.15-windows-aarch64' || '3.15' }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: dist-*
          path: dist
          merge-multiple: true
      - uses: astral-sh/setup-uv@20cfd1bf945f4377ade1205e4dbc17946fc9a30d # v10.0.1
      - shell: bash
        run: |
          uv venv --python "$CLIENT_PYTHON"
          uv pip install --no-index --no-deps --only-binary :all: --find-links dist zlayer-native
          uv pip install --only-binary :all: --find-links dist zlayer-native
          uv run --no-project zlayerd version

  publish:
    needs: [version, tests, install, install-client]
    if: startsWith(github.ref, 'refs/tags/v')
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write # Trusted publishing.
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: dist-*
          path: dist
          merge-multiple: true
      - uses: pypa/gh-action-pypi-publish@cef221092ed1bacb1cc03d23a2d87d1d172e277b # v1.14.0
