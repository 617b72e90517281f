# Builds and tests libkv on the real systems. On Linux, .ci/cmake and .ci/windows run the same commands of CMake.
name: systems

on:
  push:
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # It runs outside a container, because a container may forbid io_uring.
  make:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-26.04, ubuntu-26.04-arm]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    env:
      CC: gcc-16
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make deps test demo
      - name: Test optimized code with weak memory ordering
        if: runner.arch == 'ARM64'
        run: >-
          make test PROFILE=release
          T='tests/integration/engine/threads_test tests/integration/cluster/threads_test tests/unit/api/txn'

  cmake:
    name: cmake (${{ matrix.name }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: linux, os: ubuntu-26.04, shell: bash, cc: gcc-16, cxx: g++-16}
          - {name: macos, os: macos-15, shell: bash, cc: /opt/homebrew/opt/llvm/bin/clang, cxx: c++}
          - {name: mingw, os: windows-2025, shell: 'msys2 {0}', cc: gcc, cxx: g++}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    env:
      CC: ${{ matrix.cc }}
      CXX: ${{ matrix.cxx }}
    defaults:
      run:
        shell: ${{ matrix.shell }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - if: matrix.name == 'linux'
        run: |
          make deps
          sudo apt-get install -y g++-16
          pipx install 'cmake>=4.4'
          pipx environment --value PIPX_BIN_DIR >>"$GITHUB_PATH"
      - if: matrix.name == 'macos'
        run: brew update && brew install llvm cmake zstd xxhash libuv openssl@3 jansson libcsv libmicrohttpd
      - if: matrix.name == 'mingw'
        uses: msys2/setup-msys2@v2
        with:
          msystem: UCRT64
          update: true
          pacboy: gcc:p cmake:p ninja:p zstd:p xxhash:p libuv:p openssl:p
      - run: cmake -B build/cmake
      - run: cmake --build build/cmake -j 4
      - run: ctest --test-dir build/cmake -j 4 --no-tests=error --output-on-failure
      - run: cmake --install build/cmake --prefix "$PWD/build/usr"
      - name: Build and run programs with the installed package
        run: |
          cmake -S tests/consumers/cmake -B build/app -DCMAKE_PREFIX_PATH="$PWD/build/usr"
          cmake --build build/app
          PATH="$PWD/build/usr/bin:$PATH" ctest --test-dir build/app --no-tests=error --output-on-failure
