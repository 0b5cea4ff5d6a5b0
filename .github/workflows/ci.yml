name: CI

on:
  push:
    branches: [main]
    tags: ["[0-9]+.[0-9]+.[0-9]+"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    name: make ${{ matrix.goal }}
    runs-on: ubuntu-24.04
    # The container runs as root, so the Makefile can install the packages that each goal needs.
    container:
      image: swift:6.3-bookworm
      # Thread Sanitizer turns off address randomization, which Docker's default profile forbids.
      options: --security-opt seccomp=unconfined
    # `make test-upgrade` compiles every release, and a private repository's runner has two cores.
    timeout-minutes: ${{ matrix.goal == 'test-upgrade' && 360 || 120 }}
    # The cross compiler comes from Debian unstable, which can change or remove it at any time.
    continue-on-error: ${{ matrix.goal == 'check-arm64' }}
    strategy:
      fail-fast: false
      matrix:
        goal:
          - lint
          - test
          - test-system
          - test-seeds
          - test-upgrade
          - test-sanitized
          - bench-check
          - guide
          - check-apple
          - check-arm64
          - docs
    steps:
      - uses: actions/checkout@v4
        with:
          # `make guide` resolves a package from this clone, and `make test-upgrade` builds its releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          git config --global --add safe.directory "$GITHUB_WORKSPACE/.git"
          Scripts/install-missing make pkg-config
      - uses: ./.github/actions/cache-dependencies
        if: matrix.goal != 'lint' && matrix.goal != 'guide'
        with:
          folder: ${{ matrix.goal == 'bench-check' && '.build-dist' || '.build-test' }}
          # Only these goals compile all dependencies of their folder.
          saves: ${{ matrix.goal == 'test' || matrix.goal == 'bench-check' }}
      - run: make ${{ matrix.goal }}

  sqlite:
    name: make test with ${{ matrix.package }}
    runs-on: ubuntu-24.04
    container: swift:6.3-bookworm
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # The oldest supported version, and the newest.
        package: [sqlite=3.37, sqlite]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: Scripts/install-missing make pkg-config
      - uses: ./.github/actions/cache-dependencies
      - uses: mamba-org/setup-micromamba@v2
      - name: Replace the SQLite library
        run: |
          micromamba create --yes --prefix /opt/sqlite --channel conda-forge ${{ matrix.package }}
          /opt/sqlite/bin/sqlite3 --version
          echo LD_PRELOAD=/opt/sqlite/lib/libsqlite3.so.0 >> "$GITHUB_ENV"
      - run: make test

  newest-swift:
    # This image also has a newer glibc than Debian 12, and `make test` uses its default build system.
    name: make ${{ matrix.goal }} with the newest Swift
    runs-on: ubuntu-24.04
    container: swift:latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        goal:
          - guide
          - test
          - test-system MODULE=Process FILTER='/(Trap|Exit|SelfCheck)Tests/'
    steps:
      - uses: actions/checkout@v4
        with:
          # `make guide` resolves a package from this clone.
          fetch-depth: 0
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          git config --global --add safe.directory "$GITHUB_WORKSPACE/.git"
          Scripts/install-missing make pkg-config
      - run: swift --version
      - run: make ${{ matrix.goal }}

  arm64:
    name: make test on arm64 (not yet verified)
    runs-on: ubuntu-24.04-arm
    container: swift:6.3-bookworm
    timeout-minutes: 90
    # Remove this line, and update docs/start/install.md, when the job has passed.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: Scripts/install-missing make pkg-config
      - uses: ./.github/actions/cache-dependencies
        with:
          saves: true
      - run: make test

  containers:
    name: make ${{ matrix.goal }}
    # The runner has Docker and kind. Swift runs only inside the image build.
    runs-on: ubuntu-24.04
    # `make test-containers` compiles Apus three times.
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        goal: [test-containers, test-deploy]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.goal == 'test-deploy'
      # The chaos run mounts disks and changes firewall rules.
      - run: sudo env "PATH=$PATH" make ${{ matrix.goal }}

  publish:
    # Remove the notice here and in docs/internals/releases.md when the job has passed.
    name: Publish the images (has not run yet)
    if: github.ref_type == 'tag'
    needs: [linux, newest-swift, containers]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
    env:
      IMAGE: ${{ vars.IMAGE }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the images have a destination
        run: ': "${IMAGE:?set the repository variable IMAGE to REGISTRY/OWNER/NAME}"'
      - run: make image-tools
      - name: Check that the tag is the programs' version
        run: docker run --rm apus:local apus --version | grep -wF "$GITHUB_REF_NAME"
      - name: Push the images
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login "${IMAGE%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          # Image names must be lowercase.
          image=${IMAGE,,}:$GITHUB_REF_NAME
          docker tag apus:local "$image"
          docker tag apus:tools "$image-tools"
          docker push "$image"
          docker push "$image-tools"

  macos:
    name: macOS (not yet verified)
    runs-on: macos-26
    timeout-minutes: 60
    # Remove this line, and the notice in the README, when the job has passed.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install the C libraries
        run: brew install libuv openssl@3 pkgconf
      - name: Build the libraries and the apus command
        run: |
          for target in ApusNode ApusClient ApusHTTP ApusTesting ApusCommand; do
            swift build --target "$target"
          done
      - run: make test-fast
      - name: Build the client for iOS
        run: xcodebuild -scheme ApusClient -destination 'generic/platform=iOS' build
