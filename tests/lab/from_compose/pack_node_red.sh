#!/bin/sh
# Usage: pack_node_red.sh NPM-PACKAGE...
# Packs ./node-red.tar: an image layer with the Node of the Debian packages that are extracted in ./root, and the npm packages.
set -eu
npm install --prefix root/app --ignore-scripts --omit=optional --no-audit --no-fund --no-package-lock "$@"
cd root
install -d -o 1000 -g 1000 data uploads
find usr/share/nodejs -xtype l -delete
libraries=$(chroot . ldd /usr/bin/node | sed -n 's|.*[[:space:]]/\([^ ]*\) (0x.*|\1|p')
# shellcheck disable=SC2086 # a list of paths without spaces
tar --create --dereference --numeric-owner --exclude='*.map' --exclude='*.ts' --file ../node-red.tar \
  $libraries usr/bin/node usr/share/nodejs app data uploads
