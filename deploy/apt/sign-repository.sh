#!/bin/sh
# Writes and signs the index of a folder of Debian packages, which makes it the fleet's apt repository. The first run also
# creates the signing key. See docs/guides/upgrading.md.

set -eu
umask 022

USAGE='usage: sign-repository.sh REPOSITORY-FOLDER'
KEY_NAME=harmony-fleet
KEY_FILE=harmony-fleet.asc

die() {
  printf 'sign-repository.sh: %s\n' "$*" >&2
  exit 1
}

has_secret_key() { gpg --batch --list-secret-keys "$1" >/dev/null 2>&1; }

export_key() {
  if ! has_secret_key "=$KEY_NAME"; then
    [ ! -e InRelease ] || die "cannot sign: the repository already has a key; put its public part into $PWD/$KEY_FILE"
    gpg --batch --quiet --passphrase '' --quick-generate-key "$KEY_NAME" rsa3072 sign never
    echo "Created the signing key in $key_folder. Back it up and guard it: it gives root on your devices."
  fi
  gpg --batch --armor --export "=$KEY_NAME" >"$work/$KEY_FILE"
  mv -- "$work/$KEY_FILE" .
}

case ${1:-} in -h | --help) echo "$USAGE" && exit 0 ;; esac
[ $# = 1 ] || die "$USAGE"
for program in gpg gpg-agent apt-ftparchive; do
  command -v "$program" >/dev/null || die "$program is missing; install the packages gpg, gpg-agent and apt-utils"
done
{ [ -d "$1" ] && [ -w "$1" ]; } || die "cannot write to the folder $1"
cd -- "$1"
key_folder=$(gpgconf --list-dirs homedir)
# The new files are prepared on the same disk and then renamed, so a failure leaves the repository as it was.
work=$(mktemp -d .signing.XXXXXX)
trap 'rm -rf -- "$work"' EXIT

[ -e "$KEY_FILE" ] || export_key
fingerprint=$(gpg --batch --with-colons --show-keys "$KEY_FILE" 2>/dev/null | awk -F : '$1 == "fpr" { print $10; exit }')
[ -n "$fingerprint" ] || die "cannot use $PWD/$KEY_FILE: it is not a public key"
has_secret_key "$fingerprint" ||
  die "cannot sign: $key_folder lacks the key $fingerprint, and devices accept no other; run this as its owner, or restore it"

# apt-ftparchive leaves out a damaged package, and may still succeed.
find . -name '*.deb' | while IFS= read -r package; do
  dpkg-deb --field "$package" Package >/dev/null 2>&1 || die "cannot use $PWD/${package#./}: it is not a Debian package"
done
mkdir "$work/index"
apt-ftparchive packages . >"$work/packages"
# apt would ask for the path with its "./", which an object store such as S3 takes as part of the key.
sed 's,^Filename: \./,Filename: ,' "$work/packages" >"$work/index/Packages"
apt-ftparchive -o APT::FTPArchive::Release::Origin=harmony-fleet release "$work/index" >"$work/Release"
gpg --quiet --local-user "$fingerprint" --output "$work/InRelease" --clearsign "$work/Release"
mv -f -- "$work/index/Packages" "$work/Release" "$work/InRelease" .
echo "Signed $PWD with the key $fingerprint"
