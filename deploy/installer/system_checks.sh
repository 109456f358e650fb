# Checks that this system can run the programs, and that no other installer is at work.

check_system() {
  [ "$(uname -s)" = Linux ] || die "cannot install on $(uname -s): Harmony Fleet runs on Linux"
  machine=$(uname -m)
  [ "$machine" != arm64 ] || machine=aarch64
  [ -n "$arch" ] || [ "$live" = yes ] || find_image_arch
  arch=${arch:-$machine}
  case $arch in
    x86_64 | aarch64) ;;
    *) die "cannot install on $arch: only x86_64 and aarch64 are supported" ;;
  esac
  for check_command in sha256sum awk sed grep cmp stat mktemp getconf; do
    has "$check_command" || die "cannot install: the command $check_command is missing"
  done
  if [ "$live" = yes ]; then
    [ "$arch" = "$machine" ] || die "cannot install: this machine is $machine, not $arch; --arch requires --root"
    [ "$(getconf LONG_BIT)" = 64 ] || die 'cannot install: this is a 32-bit system on a 64-bit kernel; install a 64-bit one'
    check_libc
    [ "$(id -u)" = 0 ] || [ "$dry" = yes ] || die 'cannot install: must run as root'
    { [ -d "$root/run/systemd/system" ] && has systemctl; } || die 'cannot install: this system is not running systemd'
  fi
}

# Sets arch to that of the programs which an earlier run has put into the image, if there are any.
find_image_arch() {
  for image_program in "$(installed_updater)" "$root$DENO"; do
    for arch in x86_64 aarch64; do ! is_program "$image_program" || return 0; done
  done
  arch=''
}

# The runtime needs glibc 2.27; musl has no such variable.
check_libc() {
  check_libc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || check_libc=''
  case $check_libc in
    'glibc '[3-9]* | 'glibc 2.'[3-9][0-9]* | 'glibc 2.'[1-9][0-9][0-9]* | 'glibc 2.27'* | 'glibc 2.28'* | 'glibc 2.29'*) ;;
    *) die "cannot install: glibc 2.27 or newer is required, found ${check_libc:-another C library}" ;;
  esac
}

# Skipped for --uninstall, which works with any systemd.
check_systemd() {
  [ "$live" = yes ] || return 0
  check_systemd=$(systemctl --version | sed -n '1s/^systemd \([0-9]\{1,\}\).*/\1/p')
  [ "${check_systemd:-0}" -ge "$SYSTEMD_MIN" ] ||
    die "cannot install: systemd $SYSTEMD_MIN or newer is required, found ${check_systemd:-an unknown version}"
}

# Only a warning, since the device may have a policy of its own for the programs.
check_selinux() {
  if [ "$live" = yes ]; then
    grep -qs 1 "$root/sys/fs/selinux/enforce" || return 0
  else
    grep -qs '^SELINUX="\{0,1\}enforcing' "$root/etc/selinux/config" || return 0
  fi
  warn 'SELinux is enforcing, which is not supported: the programs probably cannot start, since they need execmem.' \
    'To make it permissive, set SELINUX=permissive in /etc/selinux/config and reboot'
}

# Warns if unattended-upgrades is on. apt reads its files in this order, and the last setting wins.
check_unattended_upgrades() {
  [ -e "$root/usr/bin/unattended-upgrade" ] || return 0
  check_interval=$(grep -his '^[[:space:]]*APT::Periodic::Unattended-Upgrade[[:space:]]' \
    "$root"/etc/apt/apt.conf.d/* "$root/etc/apt/apt.conf" | tail -n 1 | cut -d '"' -f 2)
  [ "${check_interval:-0}" != 0 ] || return 0
  warn 'unattended-upgrades is on, and bypasses the canaries and holds of system upgrades.' \
    'Once a schedule patches this device, turn it off with: apt-get remove unattended-upgrades'
}

take_lock() {
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  has flock || return 0
  lock_file=$root/run/harmony-fleet-setup.lock
  # Whoever can open the file can hold the lock.
  umask 077
  exec 9>"$lock_file"
  umask 022
  flock -n 9 || die 'another install.sh is already running, or a packaged updater is in its smoke test'
}
