# This workflow passes actionlint, but has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # upgrade tests install earlier releases from the history
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - uses: actions/setup-python@v7
        with:
          python-version: "3.11" # for a suite that `kubus run` redirects
      - uses: mamba-org/setup-micromamba@v3
      - name: Install a Python that the tests can copy into their images
        run: |
          micromamba create --yes --quiet --channel conda-forge --prefix /opt/python "python=$(<.python-version)"
          echo /opt/python/bin >>"$GITHUB_PATH"
      - run: sudo git config --system --add safe.directory '*' # root does not own the checkout
      - run: sudo env "PATH=$PATH" .ci/run

  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
    env:
      PYTHON_VERSION: ${{ matrix.python }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      - run: pip install --constraint constraints.txt tox
      - run: tox run -e "py${PYTHON_VERSION/./}"

  macos:
    runs-on: macos-15
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install --constraint constraints.txt '.[kubectl]'
      - name: Roll out a Deployment in a simulated cluster
        working-directory: ${{ runner.temp }}
        run: |
          kubus up --config simulated --detach
          kubus kubeconfig -o admin.conf
          export KUBECONFIG=$PWD/admin.conf
          kubectl create deployment web --image=web --replicas=3
          kubectl rollout status deployment/web --timeout=120s
          kubus status
          kubus down --purge --yes
