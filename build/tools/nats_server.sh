# Finds or installs the NATS servers in .tools/bin; read by ../../dev and ../cut_release.sh.
#
#   nats-server          the quickest to get, for the demo and most tests
#   nats-server-cluster  a newer one from the distribution, if the first is too old for a cluster
#   nats-server-pinned   the version that a release ships
#   nats-server-oldest   2.10 for the conformance suites, if the first is newer
#   nats-server-VERSION-goVERSION-ARCH
#                        the very program that a release ships for an architecture
#
# Distributions keep a line of nats-server long after its makers have stopped patching it, and ours faces the internet.
# So a release ships a pinned version. The server's TLS and HTTP code comes from Go, so Go's version is pinned too.
# shellcheck shell=bash

# The oldest that admits a device with a token.
NATS_MIN_VERSION=2.10.4
# See docs/guides/nats.md.
readonly NATS_CLUSTER_MIN_VERSION=2.11.0
readonly NATS_OLDEST_TESTED_VERSION=2.10.29
readonly NATS_GO_MODULE=github.com/nats-io/nats-server/v2
# The Go that compiles a release's servers. Its TLS and HTTP code is part of the server, so it needs security fixes too.
# Go 1.21 and newer download this version by themselves.
readonly NATS_GO_VERSION=1.26.11
readonly -A GO_ARCHITECTURES=([x86_64]=amd64 [aarch64]=arm64)

# Prints a constant, or its first item if it is a list.
nats_constant() { sed -n "s/^export const $1 = \[\{0,1\}\"\([^\"]*\)\".*/\1/p" "$ROOT/fleetctl/nats/server_versions.ts"; }
NATS_PINNED_VERSION=$(nats_constant PINNED_SERVER_VERSION)
NATS_PATCHED_VERSION=$(nats_constant OLDEST_PATCHED_VERSIONS)
readonly NATS_PINNED_VERSION NATS_PATCHED_VERSION
readonly PINNED_SERVER_TRIED=$ROOT/.tools/pinned-server-$NATS_PINNED_VERSION

nats_version_of() { "$1" --version 2>/dev/null | sed -n 's/^nats-server: v\{0,1\}\([0-9][0-9.]*\).*/\1/p' || true; }

version_at_least() {
  [[ -n $1 && $(printf '%s\n%s\n' "$1" "$2" | sort -V | head -n 1) == "$2" ]]
}

nats_ok() { [[ -x $1 ]] && version_at_least "$(nats_version_of "$1")" "$NATS_MIN_VERSION"; }

# A configuration for apt that keeps what apt writes below .tools/ and calls no hook of the machine; the system's keys,
# sources and proxy settings are read.
write_apt_conf() {
  local dir=$1
  mkdir -p "$dir/cache/archives/partial" "$dir/log"
  cat >"$dir/system.conf" <<EOF
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear DPkg::Pre-Invoke;
#clear DPkg::Post-Invoke;
Dir::Cache "$dir/cache";
Dir::Log "$dir/log";
APT::Sandbox::User "$(id -un)";
EOF
}

# The same with lists and sources of its own: SUITE of MIRROR.
write_suite_conf() {
  local dir=$1 mirror=$2 suite=$3 components=$4
  write_apt_conf "$dir"
  mkdir -p "$dir/state/lists/partial" "$dir/parts"
  : >"$dir/status"
  printf 'deb %s %s %s\n' "$mirror" "$suite" "$components" >"$dir/sources.list"
  cat "$dir/system.conf" - >"$dir/suite.conf" <<EOF
Dir::State "$dir/state";
Dir::State::lists "$dir/state/lists";
Dir::State::status "$dir/status";
Dir::Etc::sourcelist "$dir/sources.list";
Dir::Etc::sourceparts "$dir/parts";
Acquire::Languages "none";
Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false";
Acquire::IndexTargets::deb::Contents-deb::DefaultEnabled "false";
EOF
}

# The version of nats-server that apt would install with the configuration CONF; nothing when it knows none.
nats_candidate() {
  apt-cache -c "$1" policy nats-server 2>/dev/null | sed -n 's/^ *Candidate: *//p' | sed '/^(none)$/d'
}

# Unpacks the nats-server package of CONF, if it is new enough. apt verifies signature and digest.
nats_unpack_package() {
  local conf=$1 from=$2 candidate upstream
  candidate=$(nats_candidate "$conf")
  upstream=${candidate#*:}
  version_at_least "${upstream%%[-+~]*}" "$NATS_MIN_VERSION" || return 1
  say "installing nats-server $candidate from the package of $from (5 to 7 MB)"
  rm -rf -- "$TEMP/deb"
  mkdir -p "$TEMP/deb"
  (cd -- "$TEMP/deb" && apt-get -c "$conf" -qq download "nats-server=$candidate") >&2 || return 1
  dpkg-deb -x "$TEMP/deb/"nats-server_*.deb "$TEMP/deb/root" || return 1
  cp -- "$TEMP/deb/root/usr/sbin/nats-server" "$TEMP/nats-server" 2>/dev/null ||
    cp -- "$TEMP/deb/root/usr/bin/nats-server" "$TEMP/nats-server"
}

has_apt() { has apt-get && has apt-cache && has dpkg-deb; }

nats_from_distribution() {
  has_apt || return 1
  write_apt_conf "$TEMP/apt"
  nats_unpack_package "$TEMP/apt/system.conf" 'this distribution'
}

# The machine's own mirror usually carries the newer suites too.
nats_from_newer_suite() {
  has_apt || return 1
  local dir=$TEMP/apt codename mirror suite suites components
  codename=$(os_release VERSION_CODENAME)
  mirror=$(machine_mirror "$codename")
  [[ -n $mirror ]] || return 1
  case $(os_release ID) in
    debian) suites='trixie forky sid' components=main ;;
    ubuntu) suites='noble questing resolute' components='main universe' ;;
    *) return 1 ;;
  esac
  write_apt_conf "$dir"
  # A machine without package lists may have a new enough package in its own suite.
  [[ -n $(nats_candidate "$dir/system.conf") ]] || suites="$codename $suites"
  for suite in $suites; do
    say "reading the package index of $suite at $mirror (10 to 20 MB)"
    rm -rf -- "$dir"
    write_suite_conf "$dir" "$mirror" "$suite" "$components"
    apt-get -c "$dir/suite.conf" -qq update >&2 || continue
    nats_unpack_package "$dir/suite.conf" "$suite" || continue
    nats_ok "$TEMP/nats-server" && return 0
    say "the nats-server of $suite does not run here"
  done
  return 1
}

os_release() { sed -n "s/^$1=\"\{0,1\}\([^\"]*\)\"\{0,1\}\$/\1/p" /etc/os-release 2>/dev/null | head -n 1; }

# The first configured mirror of the distribution itself, whether its package lists are here or not.
machine_mirror() {
  apt-get update --print-uris 2>/dev/null |
    sed -nE "s/^'(.*[^/])\/*\/dists\/($1|oldstable|stable|testing|unstable|sid)\/InRelease'.*/\1/p" | head -n 1
}

# nats_from_go [VERSION [ARCH]]: builds a server, by default the pinned one for this machine. Go verifies the sources
# against its checksum database. The program is static, so it runs on a server whatever C library the build machine has.
nats_from_go() {
  has go || return 1
  local module=$NATS_GO_MODULE@v${1:-$NATS_PINNED_VERSION} arch=${2:-$(uname -m)}
  say "building $module for $arch with go (about a minute)"
  local settings=${GOENV:-${XDG_CONFIG_HOME:-${HOME:-}/.config}/go/env}
  # Go refuses to build for another architecture while GOBIN is set, in the environment or in the user's settings.
  grep -sv '^GOBIN=' "$settings" >"$TEMP/go.env" || true
  rm -rf -- "$TEMP/gopath/bin"
  # Go keeps counters in the user's configuration folder, so it gets a temporary one.
  GOENV=$TEMP/go.env XDG_CONFIG_HOME=$TEMP/config GOBIN='' GOPATH=$TEMP/gopath GOMODCACHE=$TEMP/gopath/mod \
    GOCACHE=$TEMP/gocache GOFLAGS=-modcacherw CGO_ENABLED=0 GOOS=linux GOARCH=${GO_ARCHITECTURES[$arch]} \
    go install -trimpath -ldflags='-s -w' "$module" >&2 || return 1
  # A program for another architecture is in a subfolder.
  cp -- "$(find "$TEMP/gopath/bin" -name nats-server)" "$TEMP/nats-server"
}

# The same with conda-forge's Go, for a machine whose own Go is missing or too old. Later builds of this run use it too.
nats_from_conda_go() {
  has micromamba && [[ ! -x $TEMP/go/bin/go ]] || return 1
  say 'installing go from conda-forge'
  conda_create "$TEMP/go" go-nocgo || return 1
  PATH=$TEMP/go/bin:$PATH
  nats_from_go "$@"
}

# Installs a server of NATS_MIN_VERSION or newer as .tools/bin/NAME.
fetch_nats_server() {
  local name=$1 found method
  found=$(command -v nats-server || true)
  if [[ -n $found ]] && nats_ok "$found"; then
    say "using nats-server $(nats_version_of "$found") of this machine: $found"
    publish_link "$(readlink -f -- "$found")" "$name"
    return
  fi
  need_network nats-server
  for method in nats_from_distribution nats_from_newer_suite nats_from_go; do
    rm -f -- "$TEMP/nats-server"
    "$method" || continue
    if ! nats_ok "$TEMP/nats-server"; then
      say "the nats-server of ${method#nats_from_} does not run here or is too old"
      continue
    fi
    publish "$TEMP/nats-server" "$name"
    return
  done
  return 1
}

install_nats_server() {
  fetch_nats_server nats-server ||
    die "cannot install nats-server: install version ${NATS_MIN_VERSION%.0} or newer, or set HARMONY_NATS_SERVER to its path"
}

# Most tests keep the older server, since single servers may run it. One try: `./dev clean` forgets it.
cluster_server_ready() {
  local NATS_MIN_VERSION=$NATS_CLUSTER_MIN_VERSION
  [[ -e $TOOLS/cluster-server || ${DEV_NO_NETWORK:-} == 1 ]] || nats_ok "$(shipped_server)"
}

install_cluster_server() {
  local NATS_MIN_VERSION=$NATS_CLUSTER_MIN_VERSION
  fetch_nats_server nats-server-cluster ||
    say "no nats-server ${NATS_MIN_VERSION%.0} or newer here: the tests of clusters will say so"
  : >"$TOOLS/cluster-server"
}

# Prints the path of the pinned server for an architecture, as the pinned Go compiles it.
release_server() { echo "$BIN/nats-server-$NATS_PINNED_VERSION-go$NATS_GO_VERSION-$1"; }

other_architecture() { if [[ $(uname -m) == x86_64 ]]; then echo aarch64; else echo x86_64; fi; }

# Prints the architectures whose server `./dev build` needs for these arguments, one on each line.
release_architectures() {
  local words=" $* " arch_option=' --arch[ =]([^ ]+)'
  [[ $words != *' --help '* ]] || return 0
  # Only a release with the operator has servers.
  [[ $words == *' fleet-operator '* || ! $words =~ \ fleet(ctl|-agent|-updater)\  ]] || return 0
  [[ -n ${HARMONY_NATS_SERVER:-} ]] || uname -m
  if [[ ! $words =~ $arch_option || ${BASH_REMATCH[1]} == *"$(other_architecture)"* ]]; then other_architecture; fi
}

# Builds the server of release_server, unless it exists.
install_release_server() {
  local arch=$1 server
  local -x GOTOOLCHAIN=go$NATS_GO_VERSION
  server=$(release_server "$arch")
  [[ ! -x $server ]] || return 0
  if ! nats_from_go "$NATS_PINNED_VERSION" "$arch"; then
    # conda-forge's Go is a large download, so it has one try.
    [[ ! -e $PINNED_SERVER_TRIED-$arch ]] || return 1
    nats_from_conda_go "$NATS_PINNED_VERSION" "$arch" || { : >"$PINNED_SERVER_TRIED-$arch" && return 1; }
  fi
  publish "$TEMP/nats-server" "${server##*/}" || return 1
  [[ $arch != "$(uname -m)" || $(nats_version_of "$BIN/nats-server-pinned") == "$NATS_PINNED_VERSION" ]] ||
    publish_link "${server##*/}" nats-server-pinned
}

# Prints the server that a release ships: the user's choice, or else the pinned version, or else the newest one here.
shipped_server() {
  local program version newest=$BIN/nats-server newest_version=0
  local chosen=${HARMONY_SHIPPED_NATS_SERVER:-${HARMONY_NATS_SERVER:-}}
  [[ -z $chosen ]] || { echo "$chosen" && return; }
  for program in "$(release_server "$(uname -m)")" "$BIN"/nats-server{-pinned,,-cluster}; do
    version=$(nats_version_of "$program")
    [[ $version != "$NATS_PINNED_VERSION" ]] || { echo "$program" && return; }
    ! version_at_least "$version" "$newest_version" || newest=$program newest_version=$version
  done
  echo "$newest"
}

has_pinned_server() { [[ -n ${HARMONY_NATS_SERVER:-} || $(nats_version_of "$(shipped_server)") == "$NATS_PINNED_VERSION" ]]; }
pinned_server_ready() { [[ ${DEV_NO_NETWORK:-} == 1 ]] || has_pinned_server; }

# Never fails: without the pinned server, a build ships the next best one, and warns.
install_pinned_server() {
  local found NATS_MIN_VERSION=$NATS_PATCHED_VERSION
  found=$(command -v nats-server || true)
  if [[ $(nats_version_of "$found") == "$NATS_PINNED_VERSION" ]]; then
    publish_link "$(readlink -f -- "$found")" nats-server-pinned
    return
  fi
  install_release_server "$(uname -m)" && return
  # Some module proxies do not serve the pinned Go.
  nats_from_go && publish "$TEMP/nats-server" nats-server-pinned && return
  # The distribution's packages are a large download, so they have one try.
  [[ ! -e $PINNED_SERVER_TRIED ]] || return 0
  nats_ok "$(shipped_server)" || fetch_nats_server nats-server-cluster || true
  : >"$PINNED_SERVER_TRIED"
}

has_oldest_server() {
  [[ $(nats_version_of "${HARMONY_NATS_SERVER:-$BIN/nats-server}") == 2.10.* || -x $BIN/nats-server-oldest ]]
}

install_oldest_server() {
  need_network "nats-server $NATS_OLDEST_TESTED_VERSION"
  nats_from_go "$NATS_OLDEST_TESTED_VERSION" || nats_from_conda_go "$NATS_OLDEST_TESTED_VERSION" || return 0
  publish "$TEMP/nats-server" nats-server-oldest
}
