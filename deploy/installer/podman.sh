# Prepares rootless Podman on a device or in an image, and installs or names the packages that it lacks.

# Installs the missing packages for --podman, on a running system with apt. Only the lack of Podman itself is fatal,
# because put_podman warns of the other packages.
install_podman_packages() {
  [ "$podman/$live" = true/yes ] && [ -x "$root/usr/bin/apt-get" ] || return 0
  apt_updated=no missing_packages=''
  has podman || note_missing_package podman
  has newuidmap || note_missing_package uidmap
  [ -e "$root/usr/lib/systemd/user/dbus.socket" ] || note_missing_package dbus-user-session
  has_helper catatonit || note_missing_package catatonit
  install_missing_packages
  [ "$dry" = yes ] || has podman || die 'cannot set up --podman: Podman is missing; repair apt, and run this again'
  # The network's packages depend on Podman's version, which is known only once Podman is installed.
  ! has podman || find_missing_network note_missing_package
  install_missing_packages
}

note_missing_package() { missing_packages="$missing_packages $1"; }

install_missing_packages() {
  [ -n "$missing_packages" ] || return 0
  changed "install the packages$missing_packages"
  if [ "$dry" = no ]; then
    # One source that is out of reach fails the update, although the other sources may have the packages.
    [ "$apt_updated" = yes ] || with_progress 'reading the package lists' run_apt update || :
    apt_updated=yes
    # shellcheck disable=SC2086 # a list of words
    with_progress 'installing packages' run_apt install --yes --no-remove $missing_packages ||
      warn "cannot install$missing_packages: $(sed -n 's/^E: //p' "$work/output" | head -n 1 | printable)"
  fi
  missing_packages=''
}

# Runs apt-get without questions. It waits for dpkg's lock, which automatic upgrades often hold on a new machine.
run_apt() {
  DEBIAN_FRONTEND=noninteractive "$root/usr/bin/apt-get" "$@" -o DPkg::Lock::Timeout=300 \
    -o Dpkg::Options::=--force-confold </dev/null >"$work/output" 2>&1 9>&-
}

# Sets up rootless Podman for the agent's user, if Podman is installed. Failures are only warnings.
put_podman() {
  has podman || return 0
  check_podman_network
  check_podman_init
  check_memory_controller
  if ! has newuidmap; then
    warn 'newuidmap is missing: install the uidmap package for rootless containers'
    return 0
  fi
  for podman_kind in uid gid; do
    ! grep -qs "^$ACCOUNT:" "$root/etc/sub$podman_kind" || continue
    podman_first=$(first_free_id "$podman_kind")
    changed "give $ACCOUNT 65536 sub-${podman_kind}s from $podman_first"
    [ "$dry" = yes ] || usermod "--add-sub${podman_kind}s" "$podman_first-$((podman_first + 65535))" "$ACCOUNT" || {
      warn "cannot give $ACCOUNT sub-${podman_kind}s: containers will not run until you fix this and rerun install.sh"
      return 0
    }
  done
  if [ ! -e "$root/var/lib/systemd/linger/$ACCOUNT" ]; then
    changed "enable lingering for $ACCOUNT"
    [ "$dry" = yes ] || loginctl enable-linger "$ACCOUNT" 2>/dev/null || linger_by_hand
  fi
  if [ ! -e "$root$STATE/home/.config/systemd/user/sockets.target.wants/podman.socket" ]; then
    changed "enable podman.socket for $ACCOUNT"
    [ "$dry" = yes ] || with_progress 'starting podman.socket' enable_for_podman --now podman.socket ||
      warn "cannot start podman.socket for $ACCOUNT: $(first_output_line)"
  fi
  # For this user, a drop-in replaces the unit with fleet-containers-start.service. Podman 3 lacks it, and what ours needs.
  if [ -e "$root/usr/lib/systemd/user/podman-restart.service" ] &&
    [ ! -e "$root$STATE/home/.config/systemd/user/default.target.wants/podman-restart.service" ]; then
    changed "enable podman-restart.service for $ACCOUNT, to start containers at boot"
    [ "$dry" = yes ] || with_progress 'enabling podman-restart.service' enable_for_podman podman-restart.service ||
      warn "cannot enable podman-restart.service for $ACCOUNT: after a boot, containers wait until the agent is READY"
  fi
  # The user's service manager does this at its start, which may have been long ago.
  [ "$dry" = yes ] || FLEET_ROOT=$root sh "$root$LIBRARY/allow-ping.sh" 2>/dev/null ||
    warn "cannot add $ACCOUNT to net.ipv4.ping_group_range: containers cannot ping other machines"
  # It acts when it is stopped. A user manager starts it, but this user's may have been running before it existed.
  may_start && [ -f "$root$UNITS/$CONTAINERS_STOP" ] && ! is_active "$CONTAINERS_STOP" || return 0
  systemctl start "$CONTAINERS_STOP" || warn "cannot start $CONTAINERS_STOP: the next shutdown may take 90 s"
}

check_podman_network() {
  find_missing_network warn_of_network_package
  case $network_major in
    [0-3]) warn 'Podman is older than 4: containers with sharedNetwork will not run, such as those of a Compose file' ;;
  esac
}

# Debian's podman only recommends catatonit, and accepts tini in its place, which Podman does not look for.
check_podman_init() {
  has_helper catatonit || warn 'catatonit is missing: install the catatonit package for containers with init'
}

warn_of_network_package() { warn "$2 is missing: install the $1 package for the networks of containers"; }

# find_missing_network REPORT: calls REPORT PACKAGE PROGRAM for each program that Podman's networks lack. Debian's podman
# only recommends or suggests these. Without them containers do not start, or do not find each other.
find_missing_network() {
  network_report=$1
  network_major=$(awk '/^Package: / { ours = $2 == "podman" } ours && /^Version: / { sub(/^[0-9]+:/, "", $2); print int($2) }' \
    "$root/var/lib/dpkg/status" 2>/dev/null) || :
  case $network_major in
    [0-3]) network_needs slirp4netns slirp4netns ;;
    4) network_needs slirp4netns slirp4netns && network_needs iptables iptables ;;
    '') network_needs passt pasta slirp4netns && network_needs iptables iptables nft ;;
    *) network_needs passt pasta && network_needs nftables nft ;;
  esac
  case $network_major in
    [0-3]) ;;
    *) network_needs aardvark-dns aardvark-dns dnsname ;;
  esac
}

# Raspberry Pi OS boots without it. An image cannot be asked, so its boot files tell.
check_memory_controller() {
  memory_file=/boot/firmware/cmdline.txt
  [ -d "$root/boot/firmware" ] || memory_file=/boot/cmdline.txt
  if [ "$live" = yes ]; then
    memory_controllers=$root/sys/fs/cgroup/cgroup.controllers
    [ -f "$memory_controllers" ] && ! grep -qw memory "$memory_controllers" || return 0
    [ -f "$root$memory_file" ] || memory_file=''
  else
    [ -f "$root/etc/rpi-issue" ] && ! grep -qsw cgroup_enable=memory "$root$memory_file" || return 0
  fi
  warn 'the memory controller is off, so containers with limits.memoryMiB will not run:' \
    "add cgroup_enable=memory to the end of the kernel's command line${memory_file:+ in $memory_file}, and reboot"
}

# network_needs PACKAGE PROGRAM...: reports the package unless one of the programs is installed.
network_needs() {
  network_package=$1
  shift
  has_helper "$@" || "$network_report" "$network_package" "$1"
}

# has_helper PROGRAM...: whether one of the programs is where Podman looks for its helpers.
has_helper() {
  for helper_program in "$@"; do
    for helper_folder in bin sbin lib/podman libexec/podman lib/cni libexec/cni; do
      # A link of Debian's alternatives leads out of an image.
      for helper_file in "$root/usr/$helper_folder/$helper_program" "$root/usr/local/$helper_folder/$helper_program"; do
        [ ! -e "$helper_file" ] && [ ! -L "$helper_file" ] || return 0
      done
    done
  done
  return 1
}

# first_free_id uid|gid: the first subordinate ID above all ranges that are taken.
first_free_id() {
  { cat -- "$root/etc/sub$1" 2>/dev/null || :; } |
    awk -F: 'BEGIN { next_id = 100000 } $2 + $3 > next_id { next_id = $2 + $3 } END { printf "%.0f", next_id }'
}

image_has() { [ -e "$root/usr/bin/$1" ] || [ -e "$root/usr/local/bin/$1" ]; }

# The same for an image. Subordinate IDs go by name, so they need no user yet. systemd-tmpfiles does the rest before
# logind starts, and at every boot, so a power cut during the first one does no harm.
put_image_podman() {
  [ "$podman" = true ] || image_has podman || return 0
  image_has podman || warn 'the image has no Podman: install it there, or the agent will not become READY'
  ! image_has podman || check_podman_network
  ! image_has podman || check_podman_init
  check_memory_controller
  image_has newuidmap || warn 'the image has no newuidmap: install the uidmap package there for rootless containers'
  for podman_kind in uid gid; do
    ! grep -qs "^$ACCOUNT:" "$root/etc/sub$podman_kind" || continue
    {
      [ ! -f "$root/etc/sub$podman_kind" ] || awk 1 "$root/etc/sub$podman_kind"
      printf '%s:%s:65536\n' "$ACCOUNT" "$(first_free_id "$podman_kind")"
    } >"$work/ranges"
    put_file "$work/ranges" "/etc/sub$podman_kind" 644 root:root ''
  done
  podman_units=$STATE/home/.config/systemd/user
  cat >"$work/tmpfiles" <<EOF
f /var/lib/systemd/linger/$ACCOUNT 0644 root root
d $STATE/home/.config 0700 $ACCOUNT $ACCOUNT
d $STATE/home/.config/systemd 0755 $ACCOUNT $ACCOUNT
d $podman_units 0755 $ACCOUNT $ACCOUNT
d $podman_units/sockets.target.wants 0755 $ACCOUNT $ACCOUNT
d $podman_units/default.target.wants 0755 $ACCOUNT $ACCOUNT
L $podman_units/sockets.target.wants/podman.socket - - - - /usr/lib/systemd/user/podman.socket
L $podman_units/default.target.wants/podman-restart.service - - - - /usr/lib/systemd/user/podman-restart.service
EOF
  put_file "$work/tmpfiles" /usr/lib/tmpfiles.d/harmony-fleet-podman.conf 644 root:root ''
}

# Does logind's job, which it may refuse in a container.
linger_by_hand() {
  mkdir -p -- "$root/var/lib/systemd/linger"
  : >"$root/var/lib/systemd/linger/$ACCOUNT"
  systemctl start "user@$(id -u "$ACCOUNT").service" || warn "cannot start the user manager of $ACCOUNT"
}

# Runs systemctl for the agent's user. It avoids systemctl --user -M, which needs systemd 248.
user_systemctl() { as_agent --setenv=XDG_RUNTIME_DIR="/run/user/$(id -u "$ACCOUNT")" -- systemctl --user "$@"; }

# Retries, because the user manager takes a moment to start after lingering is enabled.
enable_for_podman() {
  podman_tries=0
  until user_systemctl enable "$@"; do
    podman_tries=$((podman_tries + 1))
    [ "$podman_tries" -lt 10 ] || return 1
    sleep 1
  done
}
