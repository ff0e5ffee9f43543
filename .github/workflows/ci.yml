name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # Tests may not be skipped in CI. They need Debian's libraft and Chromium, root, network namespaces and eBPF.
    container:
      image: debian:12
      options: --privileged --pid=host --cgroupns=host
    steps:
      - name: Install the tools that .ci/run expects
        run: apt-get update -q && apt-get install -qy bzip2 ca-certificates curl git
      - uses: actions/checkout@v7
      - name: Let root use the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install micromamba
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Python where an ordinary user can run it
        run: |
          micromamba create --yes --prefix /opt/python --override-channels --channel conda-forge "python=$(cat .python-version)"
          ln -s /opt/python/bin/python3* /usr/local/bin/
      - run: .ci/run

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: tools/packages
      - uses: actions/upload-artifact@v7
        with:
          name: wheels
          path: dist/*.whl
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: sdist
          path: dist/*.tar.gz
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: single-file
          path: dist/raft-dissect.pyz
          if-no-files-found: error
