# Rebuilds the boot files, which are the initramfs and GRUB's menu, when the settings change a file that goes into them.
# Otherwise the next kernel would put such a file into effect without a trial, or keep it in effect after a rollback.
#
# Before files are switched, the inputs among them are saved in a set that has the boot file's name. A difference from that
# set asks for a rebuild. So does the mark "stale-NAME", which exists while nobody knows what the boot file was built from.
# The mark holds the error of the last rebuild.

BOOT_FILES='initramfs grub'
GRUB_MENU=/boot/grub/grub.cfg
GRUB_INPUTS='/etc/(default/grub|default/grub\.d/[^/]*\.cfg|grub\.d/[^/]*)'
INITRAMFS_INPUTS='/(etc|usr/share)/initramfs-tools/.*|/etc/udev/(udev\.conf|rules\.d/[^/]*\.rules)'
INITRAMFS_INPUTS="$INITRAMFS_INPUTS"'|/(etc|lib|usr/lib)/(modprobe\.d/[^/]*\.conf|systemd/network/[^/]*\.link)'
INITRAMFS_INPUTS="$INITRAMFS_INPUTS"'|/etc/(crypttab|cryptsetup-initramfs/.*|mdadm/mdadm\.conf|lvm/lvm(local)?\.conf)'
# On a Raspberry Pi with Debian, a rebuild also writes the kernel's command line from these files.
INITRAMFS_INPUTS="$INITRAMFS_INPUTS"'|/etc/default/raspi-(firmware|extra-cmdline)'
# This file says whether to rebuild, and does not go into the initramfs.
UPDATE_INITRAMFS_CONF=/etc/initramfs-tools/update-initramfs.conf
# A slow device needs minutes for the initramfs of each kernel.
REBUILD_SECONDS=1800

stale_mark() { echo "$root$GUARD/stale-$1"; }
is_stale() { [ -e "$(stale_mark "$1")" ]; }
has_stale_boot_file() { is_stale initramfs || is_stale grub; }
mark_stale() { true >>"$(stale_mark "$1")" && sync -- "$root$GUARD"; }

# inputs_of BOOT-FILE: filters the paths on standard input.
inputs_of() {
  if [ "$1" = grub ]; then inputs=$GRUB_INPUTS; else inputs=$INITRAMFS_INPUTS; fi
  grep -Ex "$inputs" | grep -Fvx -e "$UPDATE_INITRAMFS_CONF" -e "$DEVICES_RULES" || [ $? = 1 ]
}

# find_boot_file BOOT-FILE [TEST...]: prints the device's files of that kind that pass the tests of find.
find_boot_file() {
  if [ "$1" = grub ]; then pattern=$GRUB_MENU; else pattern='/boot/initrd.img-*'; fi
  shift
  find "$root/boot/" -maxdepth 2 -path "*$pattern" "$@" 2>/dev/null || :
}

# changed_inputs BOOT-FILE: prints the inputs that differ from their saved copies, and so call for a rebuild.
changed_inputs() {
  paths_of "$1" | while IFS= read -r path; do
    ! is_same_file "$root$GUARD/$1/files$path" "$root$path" || continue
    if is_minor_rule "$path" && [ -n "$(initramfs_obstacle)" ]; then continue; fi
    printf '%s\n' "$path"
  done
}

has_changed_inputs() { [ -n "$(changed_inputs "$1")" ]; }

# save_boot_inputs FILE: saves the inputs among the listed paths, which are about to be switched.
save_boot_inputs() {
  for boot_file in $BOOT_FILES; do
    # A kernel package has rebuilt the boot file since the last switch began.
    if has_changed_inputs "$boot_file" && [ -n "$(find_boot_file "$boot_file" -newer "$root$(index_of "$boot_file")")" ]; then
      mark_stale "$boot_file"
    fi
    inputs_of "$boot_file" <"$1" >"$work/inputs"
    [ -s "$work/inputs" ] || continue
    # A full disk must not stop a rollback.
    attempt save_files "$boot_file" "$work/inputs"
    [ "$attempt_code" = 0 ] || mark_stale "$boot_file"
  done
}

forget_unchanged_inputs() {
  for boot_file in $BOOT_FILES; do has_changed_inputs "$boot_file" || discard_set "$boot_file"; done
}

# Rebuilds what is out of date, even where that is a risk. Fails if a boot file stays out of date.
rebuild_boot_files() {
  for boot_file in $BOOT_FILES; do
    ! has_changed_inputs "$boot_file" || mark_stale "$boot_file" || return
    discard_set "$boot_file"
    ! is_stale "$boot_file" || rebuild "$boot_file" || :
  done
  ! has_stale_boot_file
}

# Rebuilds for settings that have yet to pass their trial. Fails, and sets $cause, if their changes cannot take effect.
rebuild_for_new_files() {
  may_rebuild || return 1
  for boot_file in $BOOT_FILES; do
    if has_changed_inputs "$boot_file"; then
      rebuild "$boot_file" || { cause=$rebuild_problem && return 1; }
    elif is_stale "$boot_file"; then
      # An earlier version has left this failure, so it must not keep back a correction.
      rebuild "$boot_file" || :
    fi
    discard_set "$boot_file"
  done
}

# Fails, and sets $cause, if the settings change the initramfs of a device that must not rebuild it.
may_rebuild() {
  has_changed_inputs initramfs && has_boot_file initramfs || return 0
  rebuild_obstacle=$(initramfs_obstacle)
  [ -n "$rebuild_obstacle" ] || return 0
  cause="they change $(changed_inputs initramfs | first_line), which goes into the initramfs, and $rebuild_obstacle"
  return 1
}

# Prints why the device must not rebuild its initramfs for new settings, if there is a reason.
initramfs_obstacle() {
  if is_raspberry_pi; then
    echo 'a power cut during its rebuild could keep a Raspberry Pi from booting'
  elif grep -Eqs "^update_initramfs=[\"']?no" "$root$UPDATE_INITRAMFS_CONF"; then
    echo 'update-initramfs.conf forbids its rebuild'
  fi
}

# The Pi's firmware package copies each new initramfs over the one that the Pi boots. Some PCs have that package too.
is_raspberry_pi() {
  [ -e "$root/boot/firmware/config.txt" ] || [ -e "$root/boot/config.txt" ] || return 1
  [ ! -e "$root$GRUB_MENU" ]
}

# Whether a file of udev rules works without a rebuild. udev applies the root file system's rules to every device again,
# but a network interface keeps the name that the initramfs has given it.
is_minor_rule() {
  case $1 in /etc/udev/rules.d/*net*) return 1 ;; /etc/udev/rules.d/*) ;; *) return 1 ;; esac
  ! grep -Eqs '(^|[[:space:],])NAME[[:space:]]*:?=[^=]' "$root$1" "$root$GUARD/initramfs/files$1"
}

has_boot_file() { [ -x "$root/usr/sbin/update-$1" ] && [ -n "$(find_boot_file "$1")" ]; }

# rebuild BOOT-FILE: removes the mark if it succeeds. Otherwise it leaves the error there, and in $rebuild_problem.
rebuild() {
  if { mark_stale "$1" && try_rebuild "$1"; } >"$work/output" 2>&1; then
    delete_file "$(stale_mark "$1")"
  else
    cat "$work/output" >&2
    rebuild_problem="update-$1 failed: $(rebuild_error)"
    printf '%s\n' "$rebuild_problem" >"$(stale_mark "$1")"
    return 1
  fi
}

# Both programs follow an error with advice, or with a summary that names no cause.
rebuild_error() {
  { grep -Ei 'error|^E: |not found|no space' "$work/output" || tail -n 1 "$work/output"; } | first_line
}

try_rebuild() {
  [ -x "$root/usr/sbin/update-$1" ] || return 0
  mount_for_writing /boot && mount_for_writing /boot/firmware || return
  has_boot_file "$1" || return 0
  if [ "$1" = grub ]; then rebuild_grub_menu; else run_builder update-initramfs -u -k all; fi || return
  # GRUB does not replay the file system's journal.
  sync --file-system -- "$root/boot"
  [ ! -d "$root/boot/firmware" ] || sync --file-system -- "$root/boot/firmware"
}

# By itself, update-grub overwrites the menu in place, so a power cut or a full disk could leave half of it.
rebuild_grub_menu() {
  # The menu would begin with that kernel, which has no initramfs yet.
  ! unfinished_packages | grep -q '^linux-image-' || { echo 'dpkg has not finished installing a kernel' && return 1; }
  next_menu=$GRUB_MENU.next
  rm -f -- "$root$next_menu"
  run_builder update-grub -o "$next_menu" || return
  [ -e "$root$next_menu" ] || return 0
  sync -- "$root$next_menu" && mv -fT -- "$root$next_menu" "$root$GRUB_MENU"
}

# The service's own temporary folder is in /run, which is too small for an initramfs, and allows no programs.
run_builder() {
  extend_start_timeout "$REBUILD_SECONDS"
  env -u TMPDIR timeout "$REBUILD_SECONDS" ${root:+chroot "$root"} "$@" </dev/null 9<&-
}

# Leaves the error of a boot file that stays out of date for the updater.
note_stale_boot_files() {
  for boot_file in $BOOT_FILES; do
    [ ! -s "$(stale_mark "$boot_file")" ] || note_problem "$(cat "$(stale_mark "$boot_file")")"
  done
}
