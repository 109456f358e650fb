# Not yet run on GitHub: it has only passed actionlint.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # .ci/run installs Debian's packages. Podman and the lab need namespaces, mounts and loop devices.
    container:
      image: debian:12
      options: --privileged --init --volume /dev:/dev
    steps:
      - name: Install what the checkout and ./dev need
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git npm procps
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Lint, check and test
        run: |
          git config --global --add safe.directory '*'
          .ci/run
