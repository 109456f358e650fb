#!/usr/bin/env bash
# Builds everything that a release publishes into dist/assets/, and its notes into dist/notes.md.
# usage: build/cut_release.sh VERSION [OPTIONS OF ./dev build]
set -euo pipefail
cd -- "$(dirname -- "${BASH_SOURCE[0]}")/.."

refuse() {
  echo "Cannot cut the release: $1" >&2
  exit 1
}

version=${1-}
[[ -n $version ]] || refuse "name its version, as in build/cut_release.sh 1.4.0"
grep -qF "\"version\": \"$version\"" deno.json || refuse "the version in deno.json is not $version"
notes=$(awk -v heading="## $version" '/^## / { inside = $0 == heading; next } inside' CHANGELOG.md)
[[ -n $notes ]] || refuse "CHANGELOG.md has no section \"## $version\"; remove \"(unreleased)\" from its heading"
[[ -z $(git status --porcelain) ]] || refuse "the tree has changes that are not committed"

./dev build --deb --test-upgrade "${@:2}"
# ./dev build only warns of these, because a developer can do without them.
for arch in x86_64 aarch64; do
  [[ -x dist/release/bin/$arch/fleet-agent ]] || refuse "the programs for $arch were not compiled"
done
! grep -qF '"not-run"' dist/release/release.json || refuse "some programs were not run; install their emulator"
ROOT=$PWD BIN=$PWD/.tools/bin
# shellcheck source=build/tools/nats_server.sh
source build/tools/nats_server.sh
for arch in x86_64 aarch64; do
  cmp -s "dist/release/runtime/$arch/nats-server" "$(release_server "$arch")" ||
    refuse "it lacks nats-server $NATS_PINNED_VERSION for $arch, as Go $NATS_GO_VERSION builds it; install that Go, and unset HARMONY_NATS_SERVER"
done
./dev image

rm -rf dist/assets
mkdir dist/assets
name=harmony-fleet-$version
tar -C dist --owner=0 --group=0 --transform "s/^release/$name/" -czf "dist/assets/$name.tar.gz" release
tar -C dist/image --owner=0 --group=0 -cf "dist/assets/fleet-operator-$version-$(uname -m).oci.tar" .
npm pack --silent --pack-destination dist/assets

digest=$(sha256sum <dist/release/SHA256SUMS)
printf 'To install exactly this release:\n\n    install.sh --sums-sha256 %s\n%s\n' "${digest%% *}" "$notes" >dist/notes.md
ls dist/notes.md dist/assets/*
