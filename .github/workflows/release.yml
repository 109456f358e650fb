# Not yet run on GitHub: it has only passed actionlint. See docs/development/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # Go builds the nats-server that the release ships.
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - name: Install what runs the aarch64 programs
        run: sudo apt-get update && sudo apt-get install --yes qemu-user-static libc6-arm64-cross libgcc-s1-arm64-cross
      # DENORT_BIN is not set, so deno downloads the base runtimes of its own version.
      - name: Build
        run: build/cut_release.sh "${GITHUB_REF_NAME#v}"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file dist/notes.md dist/assets/*
