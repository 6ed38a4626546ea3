# Checks the dependencies for security advisories every week, because one can appear without any change here.
name: advisories
on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Install Rust, whose cargo lists the dependencies
        run: |
          rustup toolchain install "$(cat .ci/rust-version)" --profile minimal --no-self-update
          rustup default "$(cat .ci/rust-version)"
      - name: Install micromamba, from which .ci/cargo-deny gets cargo-deny
        uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      - run: .ci/cargo-deny check advisories
