# Pushes and pull requests run .ci/run. The schedule and a manual start run each part of .ci/nightly, and build the
# packages. Nothing is published.
name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

# A group keeps only its newest waiting run, so each push has its own.
concurrency:
  group: ${{ github.event_name }}-${{ github.event_name == 'push' && github.sha || github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

env:
  DEBIAN_FRONTEND: noninteractive

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      commands: ${{ steps.list.outputs.commands }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: List the checks
        id: list
        run: |
          case $GITHUB_EVENT_NAME in
            push | pull_request) commands='[".ci/run"]' ;;
            *) commands=$(.ci/nightly --list | jq -cnR '[".ci/nightly " + inputs]') ;;
          esac
          echo "commands=$commands" >>"$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.command }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.plan.outputs.commands) }}
    runs-on: ubuntu-24.04
    # The longest part, `soak`, takes over two hours after its build.
    timeout-minutes: 240
    # The scripts expect Debian and root. Network namespaces and mounts need the privileges, new loop devices appear
    # only in the host's /dev, and --init reaps the processes that the tests orphan.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v6
        with:
          # .ci/upgrade builds the released commits.
          fetch-depth: 0
          persist-credentials: false
      - name: Install Debian packages
        run: |
          # The checkout belongs to the runner's user.
          git config --system --add safe.directory '*'
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends e2fsprogs iproute2 mount postgresql procps
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # actions/setup-python would give a build for the runner's newer glibc.
      - name: Install Python
        run: |
          micromamba create -y -p /opt/python -c conda-forge python=3.15 pip
          echo /opt/python/bin >>"$GITHUB_PATH"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/setup-go@v6
        with:
          go-version-file: examples/go/go.mod
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - name: Run the check
        run: ${{ matrix.command }}
      - name: Keep the logs and ledgers of a failed soak
        # A job that reaches its time limit counts as cancelled.
        if: (failure() || cancelled()) && endsWith(matrix.command, ' soak')
        uses: actions/upload-artifact@v6
        with:
          name: soak
          # The keys and the peers' data are in folders, which these patterns leave out.
          path: |
            /tmp/keystead-soak-*/*.log
            /tmp/keystead-soak-*/*.json*
            /tmp/keystead-soak-*/*.csv
            /tmp/keystead-soak-*/*.txt
          retention-days: 14

  packages:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    # The most that GitHub allows: `dist` optimises all of DataFusion.
    timeout-minutes: 360
    # Its glibc, 2.36, is the oldest on which the binary runs.
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install Python
        run: |
          git config --system --add safe.directory '*'
          micromamba create -y -p /opt/python -c conda-forge python=3.15 pip
          echo /opt/python/bin >>"$GITHUB_PATH"
      - name: Package the crates
        run: |
          cargo package --workspace --no-verify
          mkdir -p target/artifacts/crates
          for archive in target/package/*.crate; do
            manifest=$(tar -xzOf "$archive" "$(basename "$archive" .crate)/Cargo.toml")
            grep -qx 'publish = false' <<<"$manifest" || cp "$archive" target/artifacts/crates
          done
      - name: Build the binary
        # An artifact loses its files' modes, which the archive keeps.
        run: |
          cargo build --locked --profile dist
          tar -czf target/artifacts/keystead-linux-x86_64.tar.gz LICENSE -C target/dist keystead
      - name: Build the wheel
        run: .ci/wheel target/dist/keystead target/artifacts
      - name: Run the demo and the tutorial from a wheel of this binary
        run: .ci/install --wheel target/dist/keystead
      - uses: actions/upload-artifact@v6
        with:
          name: keystead-linux-x86_64
          path: target/artifacts
          if-no-files-found: error
          retention-days: 14
