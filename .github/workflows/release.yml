# This workflow passes actionlint, but has not run on GitHub.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install --constraint constraints.txt build tox
      - name: Build the source distribution, and the wheel from it
        run: python -m build
      - name: Install the wheel with the tag's version
        run: pip install --constraint constraints.txt "dist/kubus-${GITHUB_REF_NAME#v}-py3-none-any.whl" && kubus version
      - name: Build the manual
        run: |
          tox run -e docs
          tar --create --gzip --file "dist/kubus-${GITHUB_REF_NAME#v}-manual.tar.gz" site
      - run: cp constraints.txt dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist

  draft:
    needs: [tests, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - name: Attach the files to a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." dist/*
