# Runs the gate for every change. For a tag such as v0.7.0 it also makes the release, as a draft.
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the test of an upgrade builds the first release
          persist-credentials: false
      - name: Install the Rust whose lints the code passes
        run: |
          rustup toolchain install "$(cat .ci/rust-version)" --profile minimal --component rustfmt,clippy --no-self-update
          rustup default "$(cat .ci/rust-version)"
      - name: Install the packages that .ci/run does not install itself
        run: |
          sudo apt-get update -qq
          sudo apt-get install -qq -y python3-venv debian-archive-keyring
      - name: Install micromamba, from which .ci/run gets sops
        uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      - name: Run all checks, as root, so that no test is skipped
        run: sudo env "PATH=$PATH" "HOME=$HOME" DEBIAN_FRONTEND=noninteractive .ci/run

  release:
    if: github.ref_type == 'tag'
    needs: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    permissions:
      contents: write
      id-token: write # for the certificate that signs the attestation
      attestations: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Check that the changelog is about this version
        run: |
          grep --fixed-strings --line-regexp "## ${GITHUB_REF_NAME#v}" CHANGELOG.md
      - name: Install micromamba, because Ubuntu's qemu is too old for the program for arm64
        uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      # Not part of the gate: it needs the network, and a new advisory must not fail unrelated changes.
      - name: Check that no dependency has a security advisory
        run: .ci/cargo-deny check advisories
      - run: .ci/release
      - name: Attest that this workflow has built the files
        if: ${{ !github.event.repository.private }} # those need GitHub Enterprise Cloud
        uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
        with:
          subject-path: target/release-files/*
      - name: Attach the files to a draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: >
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft
          --notes-file CHANGELOG.md target/release-files/*
