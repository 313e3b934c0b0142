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
      # Debian's toolchains are too old.
      - &go
        uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          cache: false
      - &node
        uses: actions/setup-node@v4
        with:
          node-version: "26"
      - &java
        uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "25"
      - &maven
        run: |
          curl -fsS https://archive.apache.org/dist/maven/maven-3/3.10.3/binaries/apache-maven-3.10.3-bin.tar.gz | tar -xzC /opt
          echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
      # For the other toolchains, and for the tools that Debian lacks.
      - &micromamba
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The compilers must find Debian's headers and libraries, and not those of their own sysroot.
      - &gcc-cmake-python
        run: |
          micromamba create -y -p /opt/gcc -c conda-forge gxx_impl_linux-64=16
          for name in cc gcc c++ g++; do
            printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-%s --sysroot=/ "$@"\n' "$name" >"/usr/local/bin/$name"
            chmod +x "/usr/local/bin/$name"
          done
          micromamba create -y -p /opt/tools -c conda-forge cmake=4.4 "python=$(cat .python-version)"
          ln -s /opt/tools/bin/{cmake,python3,"python$(cat .python-version)"} /usr/local/bin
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
      - *java
      - *maven
      - *micromamba
      - *gcc-cmake-python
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
      - *java
      - *maven
      - *micromamba
      - *gcc-cmake-python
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
