# What the guard asks of systemd, the updater and apt.

AGENT=fleet-agent.service
SETTINGS_SERVICE=fleet-settings-trial.service
BOOT_LINKS=$UNITS/sysinit.target.wants
HOLD_FILE=$STATE/updater/hold.json

POLL_SECONDS=2
# systemd gives up on a missing disk after 90 seconds.
EARLY_BOOT_SECONDS=120
# The updater's own limit for a run of dpkg.
DPKG_SECONDS=10800
# Longer than an agent upgrade that makes progress. The updater completes or undoes an interrupted one after the reboot.
UPDATER_SECONDS=1800
# The updater ignores a hold that ends later than this, because a wrong clock must have set it.
HOLD_MAX_SECONDS=$((2 * 90 * 86400))

# Makes another program's output fit into the record.
first_line() { head -n 1 | tr -c '\n -~' '?' | cut -c 1-160; }

# An image has no boot id.
boot_id() { lines_in "$root/proc/sys/kernel/random/boot_id"; }
uptime_seconds() { cut -d . -f 1 "$root/proc/uptime"; }
property() { systemctl show --property "$2" --value "$1"; }

# Prints the id of the task that runs this script, if one does. Every updater runs apt in a unit of this name.
running_task() {
  lines_in "$root/proc/self/cgroup" | sed -n 's,.*/fleet-system-upgrade-\([0-9a-f-]\{36\}\)\.service.*,\1,p' | head -n 1
}

# enable_service SUBJECT: makes the layer's copy of the guard run at each boot.
enable_service() {
  cat >"$work/unit" <<EOF
# Written by $layer_folder/guard.sh.
[Unit]
Description=Trial of $1
# The trial must also run if a bad fstab ends the boot in emergency mode.
DefaultDependencies=no
IgnoreOnIsolate=yes
After=systemd-remount-fs.service
# The boot goes on as soon as it is counted, unless the guard must change files and reboot.
Before=sysinit.target shutdown.target
Conflicts=shutdown.target
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=all
ExecStart=/bin/sh $layer_folder/guard.sh watch
TimeoutStartSec=5min
RemainAfterExit=yes
Restart=on-failure
RestartSec=10s
RuntimeDirectory=${layer_folder##*/}-guard
Environment=TMPDIR=/run/${layer_folder##*/}-guard
OOMScoreAdjust=-500
EOF
  ln -sf "../$service" "$work/link"
  mkdir -p -- "$root$BOOT_LINKS"
  put_copy "$work/unit" "$root$UNITS/$service"
  put_copy "$work/link" "$root$BOOT_LINKS/$service"
}

disable_service() { delete_file "$root$BOOT_LINKS/$service"; }

# Asks systemd directly, because logind does not run in emergency mode, and an inhibitor must not strand the device.
request_reboot() { systemctl --no-block --job-mode=replace-irreversibly start reboot.target; }

let_boot_continue() {
  [ "$is_boot_released" = yes ] || systemd-notify --ready || :
  is_boot_released=yes
}

# extend_start_timeout SECONDS: keeps systemd from killing the service while it holds up the boot for a slow command.
extend_start_timeout() {
  [ "${is_boot_released:-yes}" = yes ] || systemd-notify "EXTEND_TIMEOUT_USEC=$((($1 + 300) * 1000000))" || :
}

is_writable() { touch -- "$root$1" 2>/dev/null; }
lacks_mount() { grep -Eqs "^[^#[:space:]]+[[:space:]]+$1[[:space:]]" "$root/etc/fstab" && ! mountpoint -q "$root$1"; }

# The two paths keep mount from looking the file system up in fstab, which may be the cause.
remount_writable() {
  mount_point=$(stat -c %m -- "$root$1")
  mount -o remount,rw none "$mount_point"
}

# The settings that are being undone may have left a folder unmounted or read-only.
mount_for_writing() {
  [ -d "$root$1" ] || return 0
  ! lacks_mount "$1" || mount "$root$1" || return
  is_writable "$1" || remount_writable "$1"
}

# retry_until UPTIME PAUSE COMMAND...: repeats the command until it succeeds. Fails once that uptime has passed.
retry_until() {
  retry_end=$1 retry_pause=$2
  shift 2
  until "$@"; do
    [ "$(uptime_seconds)" -lt "$retry_end" ] || return 1
    sleep "$retry_pause"
  done
}

# await SECONDS COMMAND...: waits for the command to succeed, and goes on regardless after that time.
await() {
  await_end=$(($(uptime_seconds) + $1))
  shift
  retry_until "$await_end" "$POLL_SECONDS" "$@" || warn "going on, although $1 is still false"
}

# None of these units waits for sysinit.target, which the guard may be holding up. AppArmor's unit writes the cache that a
# rollback empties.
are_mounts_and_clock_settled() {
  [ -z "$(systemctl show --property Job --value local-fs.target systemd-timesyncd.service fake-hwclock.service \
    fake-hwclock-load.service apparmor.service)" ]
}

is_in_emergency_mode() { [ "$(property emergency.target ActiveState)" = active ]; }

# F_GETLK takes no lock. Of its structure, only the first field has the same place on every architecture.
is_dpkg_idle() {
  # shellcheck disable=SC2016 # Perl's variables
  perl -e 'use Fcntl; for my $path (@ARGV) {
    open(my $file, "<", $path) or next;
    my $lock = pack("s x62", F_WRLCK);
    exit 3 if fcntl($file, F_GETLK, $lock) && unpack("s", $lock) != F_UNLCK;
  }' "$DPKG_DATABASE/lock" "$DPKG_DATABASE/lock-frontend" || [ $? != 3 ]
}

# Prints the other packages that dpkg has begun to install, and has not configured.
unfinished_packages() {
  # shellcheck disable=SC2016 # dpkg's own variables
  query_dpkg --show --showformat='${db:Status-Status} ${Package}\n' | awk -v own="$NAME" '/^(half-|unpacked)/ && $2 != own { print $2 }'
}

# An updater that keeps trying to restore an agent has another exit code. It may be waiting for the good settings.
is_updater_idle() {
  [ "$(property fleet-updater.service ActiveState)" = active ] || return 0
  timeout 60 "$root$UPDATER_LINK" idle >/dev/null 2>&1 || [ $? != "$EXIT_BUSY" ]
}

await_idle() {
  await "$UPDATER_SECONDS" is_updater_idle
  await "$DPKG_SECONDS" is_dpkg_idle
}

# reaches_repository UPTIME: whether apt gets the signed index of the fleet's repository by then. It takes none of apt's
# locks, and leaves apt's own lists alone.
reaches_repository() {
  echo "E: $APT_SOURCE names no repository" >"$work/apt-output"
  grep -qsi '^URIs:' "$root$APT_SOURCE" || return 1
  # The tries of one check share this folder, so apt resumes a download that has broken off.
  mkdir -p -- "$work/lists/partial"
  cat >"$work/apt.conf" <<EOF
Dir::Etc::SourceList "$root$APT_SOURCE";
Dir::Etc::SourceParts "/dev/null";
Dir::State::Lists "$work/lists";
Dir::Cache::pkgcache "";
Dir::Cache::srcpkgcache "";
Acquire::Languages "none";
Acquire::Retries "0";
Acquire::http::Timeout "20";
Acquire::https::Timeout "20";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
EOF
  left=$(($1 - $(uptime_seconds)))
  timeout "$((left > 0 ? left : 1))" apt-get update -q --error-on=any -c "$work/apt.conf" >"$work/apt-output" 2>&1 || return
  # apt also succeeds if the source is disabled.
  [ -n "$(find "$work/lists" -maxdepth 1 -name '*Packages*')" ]
}

# The first error names the URL, which may hold a password.
apt_error() { sed -n 's,//[^/ ]*@,//,g; s/^E: //p' "$work/apt-output" | first_line; }

# Whether root has exempted the device from the settings, with apt-mark hold.
is_package_held() {
  # shellcheck disable=SC2016 # dpkg's own variable
  [ "$(query_dpkg --show --showformat='${db:Status-Want}' "$NAME")" = hold ]
}

is_on_hold() {
  members=$(lines_in "$root$HOLD_FILE" | json_members) || return 1
  hold_end=$(date -d "$(member until | tr -d '"')" +%s) || return 1
  hold_left=$((hold_end - $(date +%s)))
  [ "$hold_left" -gt 0 ] && [ "$hold_left" -le "$HOLD_MAX_SECONDS" ]
}
