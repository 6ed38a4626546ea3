# Runs the gate for every change. For a tag such as v0.5.0 it also makes the release, as a draft.
name: ci
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the test of an upgrade builds the first release
          persist-credentials: false
      - name: Install the Rust whose lints the code passes
        run: rustup default "$(cat .ci/rust-version)"
      - name: Run all checks, as root, so that no test is skipped
        run: |
          sudo apt-get update -qq
          sudo env "PATH=$PATH" "HOME=$HOME" .ci/run

  release:
    if: github.ref_type == 'tag'
    needs: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install micromamba, because Ubuntu's qemu is too old for the program for arm64
        uses: mamba-org/setup-micromamba@v2
      - run: .ci/release
      - name: Attach the files to a draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --generate-notes target/release-files/*
