# Prepares a machine and calls the project's scripts; docs/internals/testing.md describes the jobs.
# What is checked belongs in .ci/run, so that everyone can run the same checks on their own host.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["**"]
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  gate:
    runs-on: ubuntu-24.04
    # The scripts install Debian's packages as root. The tests need io_uring, mounts, namespaces and
    # loop devices, and an init process that reaps the nodes that they kill.
    container: &debian
      image: rust:1.100-bookworm
      options: --privileged --init
      volumes: ["/dev:/dev"]
    timeout-minutes: 180
    steps:
      - &checkout
        uses: actions/checkout@v4
        with:
          # Some stages build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # The runner's user owns the workspace, and the container's user is root.
      - &trust-workspace
        run: git config --system safe.directory '*'
      # Debian's Go and Node.js are too old for the test clients and the console's tests.
      - &go
        uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - &node
        uses: actions/setup-node@v4
        with:
          node-version: "20"
      # For the tools that Debian lacks.
      - &micromamba
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run

  list:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - *checkout
      - id: list
        run: .ci/run --list | jq -Rr 'split(" ") | select(.[0] == "full:") | "stages=\(.[1:])"' >>"$GITHUB_OUTPUT"

  full:
    name: ${{ matrix.stage }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    runs-on: ubuntu-24.04
    container: *debian
    timeout-minutes: 360
    steps:
      - *checkout
      - *trust-workspace
      - *go
      - *node
      - *micromamba
      - run: .ci/run --only "$STAGE"
        env:
          STAGE: ${{ matrix.stage }}

  release:
    if: github.ref_type == 'tag'
    needs: [gate, full]
    runs-on: ubuntu-24.04
    container: *debian
    timeout-minutes: 240
    steps:
      - *checkout
      - *trust-workspace
      - *micromamba
      # For profile-guided optimization.
      - run: rustup component add llvm-tools
      - run: cargo xtask dist
      - run: cargo xtask manual
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: manual
          path: target/manual
          if-no-files-found: error
