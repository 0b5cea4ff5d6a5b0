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
    timeout-minutes: 120
    # The cross compiler comes from Debian unstable, which can change or remove it at any time.
    continue-on-error: ${{ matrix.goal == 'check-arm64' }}
    strategy:
      fail-fast: false
      matrix:
        goal:
          - lint
          - test
          - test-system
          - test-slow
          - test-seeds
          - test-upgrade
          - test-sanitized
          - bench-check
          - guide
          - check-apple
          - check-arm64
    steps:
      - uses: actions/checkout@v4
        with:
          # `make guide` resolves a package from this clone, and `make test-upgrade` builds the previous release.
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

  site:
    name: make site
    runs-on: ubuntu-24.04
    container: swift:6.3-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          Scripts/install-missing make pkg-config
      - uses: ./.github/actions/cache-dependencies
        with:
          folder: .build-test
          saves: false
      # Change SITE if the manual has its own domain.
      - run: |
          make site REPOSITORY="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            SITE="https://$GITHUB_REPOSITORY_OWNER.github.io/${GITHUB_REPOSITORY#*/}"
      - uses: actions/upload-pages-artifact@v5
        with:
          path: .build/site/html
          # The default of one day is too short to repeat a failed upload.
          retention-days: 14

  archives:
    name: make dist
    # Every push to main rehearses a release, up to the uploads.
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # `make dist` mounts /proc in the Debian installation in which it tests the archives.
      options: --privileged
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: Scripts/install-missing make pkg-config
      - run: make dist
      - uses: actions/upload-artifact@v7
        with:
          name: archives
          path: dist
          if-no-files-found: error
          retention-days: 14

  packages:
    name: make packages
    needs: archives
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 24
      - uses: azure/setup-helm@v4
      - uses: actions/download-artifact@v8
        with:
          name: archives
          path: dist
      - name: Unpack the programs
        run: |
          Scripts/install-missing libsqlite3-0 libuv1t64
          tar -C "$RUNNER_TEMP" -xzf dist/apus-*-linux-x86_64.tar.gz --strip-components 1
      - name: Check that the tag is the programs' version
        if: github.ref_type == 'tag'
        run: test "$("$RUNNER_TEMP/bin/apus" --version)" = "$GITHUB_REF_NAME"
      - run: make packages PROGRAMS="$RUNNER_TEMP/bin" REPOSITORY="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - run: cp -R .build/packages "$RUNNER_TEMP/packages"
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          # The action can skip files below a hidden folder such as .build.
          path: ${{ runner.temp }}/packages
          if-no-files-found: error
          retention-days: 14

  # Each destination has its own job, so that you can repeat one failed upload. The other uploads wait for
  # this job, because it is the last one that builds anything. When a job has passed, remove its notice here
  # and in docs/internals/releases.md.
  publish-images:
    name: Publish the images (has not run yet)
    if: github.ref_type == 'tag'
    needs: [linux, sqlite, newest-swift, containers, site, packages]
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

  publish-python:
    name: Publish the Python client (has not run yet)
    needs: publish-images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      # The action uploads the folder dist.
      - run: mv python dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  publish-javascript:
    name: Publish the JavaScript client (has not run yet)
    needs: publish-images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@v6
        with:
          # Trusted publishing needs npm 11.5.1 or later.
          node-version: 24
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: npm publish ./javascript/*.tgz --access public

  publish-chart:
    name: Publish the chart (has not run yet)
    needs: publish-images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write
    steps:
      - uses: azure/setup-helm@v4
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Push the chart
        env:
          IMAGE: ${{ vars.IMAGE }}
          TOKEN: ${{ github.token }}
        run: |
          image=${IMAGE,,}
          helm registry login "${image%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm push chart/*.tgz "oci://${image%/*}/charts"

  publish-archives:
    name: Publish the archives (has not run yet)
    needs: publish-images
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: archives
          path: dist
      - name: Create the release
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        run: |
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Apus $GITHUB_REF_NAME" \
            --notes "Read the upgrade steps in the [changelog]($changelog) first."

  publish-site:
    name: Publish the manual (has not run yet)
    needs: publish-images
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    permissions:
      id-token: write
      pages: write
    steps:
      - uses: actions/deploy-pages@v5
        id: deployment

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
