# Finds out whether a Raspberry Pi's boot partition still belongs to the kept system. A rollback never writes there, so
# after a change the old /usr could meet a new kernel, and lack its modules. The boot fallback is no excuse, because the
# next task ends it.
#
# In $KEPT of a Pi:
#   boot-partition     the partition's listing from before dpkg ran
#   boot-partition-at  the state of dpkg's database when the partition last matched that listing

PARTITION=/boot/firmware
# These files take no part in starting a kernel, and may appear during the trial's own boot: an update of the EEPROM,
# and what fsck has recovered.
UNBOOTED_FILES='\./(pieeprom\..*|vl805\..*|recovery\..*|fsck[0-9]*\.rec)'

has_boot_partition() { [ -e "$root$PARTITION/config.txt" ]; }

# Prints "CHECKSUM SIZE PATH" for each file, without the updater's boot fallback. Only contents count, because the
# firmware's hook copies unchanged files again.
list_boot_partition() {
  checksums=$(cd -- "$root$PARTITION" && echo "$(boot_settings | cksum) ./config.txt" &&
    find . -regextype egrep -path ./fleet-fallback -prune -o \
      -type f ! -ipath ./config.txt ! -iregex "$UNBOOTED_FILES" -exec cksum {} +) || return
  printf '%s\n' "$checksums" | sort
}

# Prints config.txt without comments and the fallback's lines; see updater/system_upgrade/raspberry_pi/boot_layout.ts.
boot_settings() {
  awk '/^# fleet-updater removes / { in_block = 1; next }
    in_block && /^os_prefix=fleet-fallback\// { in_block = 0; next }
    in_block && /^(\[all\]|kernel=vmlinuz-|initramfs )/ { next }
    { in_block = 0 }
    !/^[ \t\r]*(#|$)/' config.txt
}

keep_boot_partition_listing() {
  is_raspberry_pi || return 0
  list_boot_partition >"$root$KEPT/boot-partition"
  database_checksum >"$root$KEPT/boot-partition-at"
}

# Sets $partition_change if it succeeds. A partition that cannot be read counts as changed if dpkg has run since the
# last comparison. Otherwise it must not stop a rollback, since the new system may be what fails to mount it.
has_boot_partition_changed() {
  [ -e "$root$KEPT/boot-partition" ] || return 1
  database_checksum >"$work/boot-partition-at"
  if has_boot_partition && list_boot_partition >"$work/boot-partition"; then
    if cmp -s -- "$work/boot-partition" "$root$KEPT/boot-partition"; then
      never_fail put_copy "$work/boot-partition-at" "$root$KEPT/boot-partition-at"
      return 1
    fi
    changed_file=$(sort -- "$root$KEPT/boot-partition" "$work/boot-partition" | uniq -u | cut -d / -f 2- | sort | first_line)
    partition_change="$PARTITION/$changed_file has changed, which a Raspberry Pi cannot undo"
    return 0
  fi
  partition_change="$PARTITION may have changed, and cannot be read"
  ! cmp -s -- "$work/boot-partition-at" "$root$KEPT/boot-partition-at"
}

# This reason tells the updater that the task goes on without a trial. Any other would mean that a rollback has failed.
set_partition_obstacle() { set_obstacle BootPartitionChanged "$partition_change"; }
