# The quick tier for each pull request, and the full tier for the main branch. Both build the site. Each night, and for
# each tag such as v0.1.4: the release tier, a rolling upgrade, fresh seeds, and the files of a release. Nothing is
# published: the site and the files are artifacts of the run.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The suites use Debian's packages. The tests of the Compose files make network namespaces, which needs privileges.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          # The linters and `--base` compare with earlier commits.
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: conformance/go/go.mod
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the compilers and interpreters
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          apt-get update -qq
          apt-get install -y -qq procps
          # The builds of setup-python are made for Ubuntu.
          micromamba create --quiet --yes --prefix /opt/python --channel conda-forge "python=$(cat .python-version)" pip
          echo /opt/python/bin >>"${GITHUB_PATH}"
          rustup toolchain install
          rustup target add aarch64-apple-darwin x86_64-pc-windows-msvc
      - name: The tag is the version
        if: github.ref_type == 'tag'
        run: grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Quick tier
        if: github.event_name == 'pull_request'
        env:
          BASE: ${{ github.event.pull_request.base.sha }}
        run: bash .ci/run --base "${BASE}"
      - name: Full tier
        if: github.event_name == 'push' && github.ref_type == 'branch'
        env:
          BASE: ${{ github.event.before }}
        # The first push has no base, and a forced push can remove it.
        run: |
          if git cat-file -e "${BASE}^{commit}"; then bash .ci/run --full --base "${BASE}"; else bash .ci/run --release; fi
      - name: Release tier
        if: github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: |
          bash .ci/run --release
          # This commit is release 0.1.3.
          cargo xtask upgrade-test --from 0fd97a57
      - name: Keep the site, which every tier builds
        uses: actions/upload-artifact@v4
        with:
          name: site
          path: target/site/html/
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: target/ci/*.log

  # No other job waits for this one: a fresh seed usually finds an old fault, and not one of the newest change.
  soak:
    name: fresh seeds
    if: github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - run: cargo xtask soak --minutes 60
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failed-seeds
          path: target/soak/seeds/

  macos:
    name: log and client on macOS
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - run: cargo check --locked --workspace --all-targets
      - run: cargo test --locked --package liftbridge-commitlog --package liftbridge-client

  windows:
    name: client on Windows
    runs-on: windows-2025
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - run: cargo build --locked --package liftbridge-client --examples

  compose:
    name: Docker Compose
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - name: One server
        run: |
          docker compose build --build-arg PROFILE=trial
          docker compose up --wait
          docker compose exec -T liftbridge liftbridge-admin streams create orders
          curl --fail 127.0.0.1:9293/v1/streams/orders/publish/raw --data tea
          docker compose down --volumes
      - name: Three servers
        env:
          COMPOSE_FILE: compose.cluster.yaml
        run: |
          printf 'LIFTBRIDGE_PASSWORD=%s\nLIFTBRIDGE_CLUSTERING_SECRET=%s\n' "$(openssl rand -hex 12)" "$(openssl rand -hex 24)" >.env
          docker compose up --wait
          docker compose exec -T liftbridge-a liftbridge-admin --plaintext-credentials streams create orders --replication-factor 3

  release-linux:
    name: release files for ${{ matrix.target }}
    if: github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: checks
    strategy:
      matrix:
        include:
          - {target: x86_64-unknown-linux-gnu, runner: ubuntu-24.04}
          - {target: aarch64-unknown-linux-gnu, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    # buildah needs privileges inside of a container.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - name: Install the tools
        run: |
          git config --global --add safe.directory "${GITHUB_WORKSPACE}"
          apt-get update -qq
          apt-get install -y -qq buildah
          rustup toolchain install
      - run: cargo xtask dist --target ${{ matrix.target }}
      - run: bash .ci/try-archive dist/liftbridge-*.tar.gz
      - uses: actions/upload-artifact@v4
        with:
          name: liftbridge-${{ matrix.target }}
          path: |
            dist/liftbridge*
            dist/SHA256SUMS

  release-macos:
    name: release files for aarch64-apple-darwin
    if: github.ref_type == 'tag' || github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [checks, macos]
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install && brew install gnu-tar coreutils
      - run: cargo xtask dist --target aarch64-apple-darwin
      - run: bash .ci/try-archive dist/liftbridge-*.tar.gz
      - uses: actions/upload-artifact@v4
        with:
          name: liftbridge-aarch64-apple-darwin
          path: dist/

  release:
    name: all release files, with one list of checksums
    needs: [release-linux, release-macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: liftbridge-*
          path: platforms
      - run: bash .ci/collect-release release platforms/*
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release/
          if-no-files-found: error
