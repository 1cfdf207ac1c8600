# This workflow passes actionlint, but has not run on GitHub.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      units:
        description: A unit's name or a pattern, such as *. By default, the required units run.

permissions:
  contents: read

jobs:
  newest-dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: pip install tox
      - run: sudo env "PATH=$PATH" CI=true tox run -e newest

  conformance:
    runs-on: ubuntu-24.04
    timeout-minutes: 300 # the tests run one at a time
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install --constraint constraints.txt .
      - run: go install sigs.k8s.io/hydrophone@v0.7.0
      - name: Start a cluster
        run: |
          sudo env "PATH=$PATH" kubus up --name conformance --config stock --kubernetes-version 1.36 --nodes 2 \
            --real-nodes --install-missing --detach
          sudo env "PATH=$PATH" kubus kubeconfig --name conformance -o conformance.kubeconfig
      - name: Run the suite
        # The cluster's version selects the image, registry.k8s.io/conformance:v1.36.0.
        run: sudo env "PATH=$PATH" hydrophone --kubeconfig conformance.kubeconfig --output-dir results --conformance
      - name: Collect the actors' logs
        if: failure()
        run: |
          mkdir logs
          for role in supervisor state apiserver scheduler controller-manager kubelet containerd proxy dns; do
            sudo env "PATH=$PATH" kubus logs --name conformance "$role" | gzip >"logs/$role.jsonl.gz"
          done
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: hydrophone-results
          path: |
            results/
            logs/

  list-units:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install --constraint constraints.txt . pytest
      - id: list
        shell: bash
        env:
          PATTERN: ${{ inputs.units }}
        run: |
          names=$(python -m tests.tools.gate --list ${PATTERN:+"$PATTERN"} | jq --raw-input --null-input --compact-output '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  unit:
    needs: list-units
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.list-units.outputs.names) }}
    env:
      UNIT: ${{ matrix.name }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # upgrade tests install earlier releases from the history
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: mamba-org/setup-micromamba@v3
      - name: Install a Python that the tests can copy into their images
        run: |
          micromamba create --yes --quiet --channel conda-forge --prefix /opt/python "python=$(<.python-version)"
          echo /opt/python/bin >>"$GITHUB_PATH"
      - run: sudo apt-get update && sudo apt-get install --yes debootstrap
      - run: sudo git config --system --add safe.directory '*' # root does not own the checkout
      - run: sudo env "PATH=$PATH" .ci/run --gate --again "$UNIT"
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: ${{ matrix.name }}
          include-hidden-files: true
          path: .gate/*.log
