# Every push and pull request runs the README's commands and the second test tier, and a daily run has the third. A tag that
# passes becomes a draft release. Only the jobs that publish have a token that can write, and they run no code of the repository.
# To publish the manual from main, select GitHub Actions as the source of Pages and set the repository variable PUBLISH_DOCS to true.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  readme:
    name: make run and make test on ${{ matrix.image }}
    strategy:
      fail-fast: false
      matrix:
        image: ["debian:12", "debian:13"]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: ${{ matrix.image }}
      options: --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Give the checkout to the user that runs the tests
        run: chown -R root:root .
      - name: make run
        run: |
          make run &
          server=$!
          until build/release/etcdctl endpoint health 2>/dev/null; do
            kill -0 "$server"
            sleep 1
          done
          build/release/etcdctl put greeting hello
          test "$(build/release/etcdctl get greeting --print-value-only)" = hello
          kill "$server"
      - run: make test STRICT=true
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-readme-${{ strategy.job-index }}
          path: build/test-logs

  # The other jobs run on Debian, where the build installs clang 22.
  gcc:
    name: make test and make release with GCC 16
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: gcc:16
      options: --init
    env:
      CC: gcc
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Give the checkout to the user that runs the tests
        run: chown -R root:root .
      - run: make test STRICT=true
      - run: make release WERROR=true
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-gcc
          path: build/test-logs

  plan:
    name: choose the tests
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      jobs: ${{ github.event_name == 'schedule' && steps.list.outputs.jobs || '["full"]' }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: echo "jobs=$(tools/test-long --list)" >>"$GITHUB_OUTPUT"

  test:
    name: test ${{ matrix.job }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.plan.outputs.jobs) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (matrix.job == 'guest' || matrix.job == 'artifacts') && 180 || 90 }}
    container:
      # Debian 12, with the Go that builds upstream etcd.
      image: golang:1.27-bookworm
      # These tiers create namespaces, mounts and loop devices.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # upgrade tests build earlier commits
          persist-credentials: false
      - name: Give the checkout to the user that runs the tests
        run: chown -R root:root .
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install Python 3.15 beside Debian's
        run: |
          micromamba create -y -p /opt/python --override-channels -c conda-forge "python=$(cat .python-version)"
          ln -s "/opt/python/bin/python$(cat .python-version)" /usr/local/bin
      - if: matrix.job == 'parity'
        uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - if: matrix.job == 'parity'
        name: Install Maven and Rust
        run: |
          curl -fsS https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xzC /opt
          curl -fsS https://sh.rustup.rs | sh -s -- -y --no-modify-path --profile minimal --default-toolchain 1.100
          printf '%s\n' /opt/apache-maven-3.10.3/bin "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - run: make test-long J=${{ matrix.job }} WERROR=true
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.job }}
          path: |
            build/test-logs
            build/test-long
            build/upstream-suite
            build/fuzz/crash
            build/sim/seed-*.log

  docs:
    name: make docs
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: debian:12
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: make docs
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/site

  pages:
    name: publish the manual
    if: github.event_name == 'push' && github.ref == 'refs/heads/main' && vars.PUBLISH_DOCS == 'true'
    needs: [docs, readme, gcc, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5

  build:
    name: make artifacts
    if: github.ref_type == 'tag'
    needs: [readme, gcc, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: debian:12
    steps:
      - name: Install Git and security updates
        run: apt-get update && apt-get upgrade -y && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: test "v$(tools/version | cut -d ' ' -f 1)" = "$GITHUB_REF_NAME"
      - run: make artifacts
      - name: Take the notes from the first section of the changelog
        run: |
          awk '/^## / { section++; next } section == 1' CHANGELOG.md |
            sed -E "s|\]\(([^):]+)\)|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1)|g" >build/notes
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            build/artifacts
            build/notes
          if-no-files-found: error

  publish:
    name: draft release
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: cd artifacts && sha256sum --check SHA256SUMS
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "etcd.c ${GITHUB_REF_NAME#v}" --notes-file notes artifacts/*
