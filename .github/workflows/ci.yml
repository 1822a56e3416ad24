name: CI

on:
  pull_request:
  workflow_dispatch:
  push:
    branches: [main]
    tags: ['v*']

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
      - run: .github/in-debian .ci/run

  demo-arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - run: .github/in-debian ./dev demo --check

  build:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - name: Check that the tag and the repository are those of Cargo.toml
        if: github.ref_type == 'tag'
        run: |
          source deploy/release/common.sh
          diff <(release_url) <(echo "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME")
      - uses: mamba-org/setup-micromamba@v2
      - run: .github/in-debian ./dev release --to target/release-files
      - uses: actions/upload-artifact@v4
        with: {name: release, path: target/release-files, if-no-files-found: error, retention-days: 7}

  macos:
    needs: build
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v5
        with: {name: release, path: release}
      - run: tests/macos/smoke release

  publish:
    if: github.ref_type == 'tag'
    needs: [test, demo-arm64, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v5
        with: {name: release, path: release}
      - name: Upload a draft, and publish it if every file has kept its name and content
        run: |
          gh release create "$GITHUB_REF_NAME" release/* --draft --verify-tag \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          gh release download "$GITHUB_REF_NAME" --dir uploaded
          diff -r release uploaded
          gh release edit "$GITHUB_REF_NAME" --draft=false
