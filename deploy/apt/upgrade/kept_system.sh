# Keeps the system as it was before dpkg ran, and puts it back without an archive or a maintainer script.
#
# dpkg replaces a file by renaming another over it. So a tree of hard links keeps the old /usr without copying it, and one
# rename brings all of it back. The same goes for dpkg's database. Every step of a rollback can be repeated.
#
# Of /var, only the notes of apt and the maintainer scripts return, such as debconf's answers. Without those, the next
# installation would take an undone step for root's own choice, and might not enable a service.

# Only root may enter these folders, because they hold setuid programs whose flaws the upgrade fixes.
KEPT=/.harmony-fleet-kept
KEPT_DATABASE=$DPKG_DATABASE.kept
# This file is at the top of a kept tree, and tells a repeated rollback on which side of the swap that tree is.
OLD_MARK=.harmony-fleet-old
# These folders stay as they are, so the kept /usr has an empty tree in place of each.
CARRIED="/usr/local $LIBRARY"
# Has a line "NAME ARCHITECTURE VERSION" for each version that the kept system lacks. The updater reads it.
BROUGHT=$UPGRADE_GUARD/brought

# awk is a link through /etc/alternatives. Between the return of /usr and that of /etc, it may lead to a missing program.
# shellcheck disable=SC2032 # No step of a rollback runs awk through find.
awk() {
  for awk_program in /usr/bin/mawk /usr/bin/gawk /usr/bin/awk; do
    [ ! -x "$awk_program" ] || break
  done
  "$awk_program" "$@"
}

is_old_tree() { [ -e "$1/$OLD_MARK" ]; }

# Prints "STATUS NAME ARCHITECTURE VERSION" for each package but the settings, which are a layer of their own.
list_packages() {
  [ -e "$DPKG_DATABASE/status" ] || return 1
  # shellcheck disable=SC2016 # dpkg's own variables
  query_dpkg --show --showformat='${db:Status-Status} ${Package} ${Architecture} ${Version}\n' >"$work/listed" || return
  awk -v settings="$NAME" '!/^(not-installed|config-files) / && $2 != settings' "$work/listed"
}

note_brought_versions() {
  list_packages >"$work/packages"
  sed -n 's/^installed //p' "$root$KEPT/packages" >"$work/old-versions"
  cut -d ' ' -f 2- "$work/packages" | without "$work/old-versions" >"$work/brought"
  cmp -s -- "$work/brought" "$root$BROUGHT" || put_with_reserve "$work/brought" "$root$BROUGHT"
}

keep_system() {
  fill_reserve
  put_dpkg_hook
  database_checksum >"$root$KEPT/checksum"
  link_tree "$root/usr" "$root$KEPT/usr" -path ./local -prune -o
  for folder in $CARRIED; do
    rm -rf -- "$root${KEPT:?}$folder"
    install -D -m 644 /dev/null "$root$KEPT$folder/$OLD_MARK"
  done
  link_tree "$DPKG_DATABASE" "$KEPT_DATABASE/dpkg"
  keep_single_files
  keep_boot_partition_listing
  list_packages >"$root$KEPT/packages"
  ! has_dpkg_run || { echo 'another program ran dpkg meanwhile' >&2 && return 1; }
  sync --file-system -- "$root$KEPT" "$KEPT_DATABASE"
}

# link_tree FROM TO [EXPRESSION...]: find's expression comes before its action, and may prune folders.
link_tree() {
  live_tree=$1 kept_tree=$2
  shift 2
  rm -f -- "$live_tree/$OLD_MARK"
  make_folder "$kept_tree" "$live_tree"
  { env -C "$live_tree" find . -mindepth 1 "$@" -print0 || : >"$work/incomplete"; } | link_files "$live_tree" "$kept_tree"
  : >"$kept_tree/$OLD_MARK"
}

# link_files FROM TO, and copy_files FROM TO: read relative paths that end with a null byte. Neither uses cp, because Rust's
# cp --link strips the capabilities from the original, and fails together with --parents.
#
# Folders and setuid files are copied instead of linked. dpkg gives such a file the mode 600 when it replaces it.
link_files() {
  # shellcheck disable=SC2016 # Perl's variables
  perl -0 -ne 'BEGIN { ($from, $to) = splice(@ARGV) }
    END { close(STDOUT) or die "cannot write the list of files: $!\n" }
    chomp(my $path = $_);
    my $mode = (lstat "$from/$path")[2];
    if (-d _ || -f _ && $mode & 07000) { print; next }
    next if link("$from/$path", "$to/$path");
    mkdir("$to/$`") while $path =~ m,/,g;
    link("$from/$path", "$to/$path") or die "cannot link $from/$path: $!\n"' "$1" "$2" >"$work/unlinked"
  copy_files "$1" "$2" <"$work/unlinked"
}

# tar exits with 1 if a file has changed meanwhile. The mark "incomplete" tells of a failure at the head of a pipe.
copy_files() {
  { exact_tar -c -C "$1/" --no-recursion --null -T - || [ $? = 1 ] || : >"$work/incomplete"; } |
    exact_tar -xp -C "$2" --delay-directory-restore --warning=no-timestamp
  [ ! -e "$work/incomplete" ]
}

exact_tar() { tar -f - --format=posix --numeric-owner --xattrs --xattrs-include='*' "$@"; }

forget_system() {
  delete_file "$root$DPKG_HOOK"
  rm -rf --one-file-system -- "$root${KEPT:?}" "${KEPT_DATABASE:?}"
}

# exchange A B: swaps two folders at once, with renameat2 and RENAME_EXCHANGE. mv can do that only since Debian 13.
exchange() {
  # shellcheck disable=SC2016 # Perl's variables
  perl -MConfig -e 'my ($one, $other) = @ARGV;
    my ($processor) = split /-/, $Config{archname};
    my $renameat2 = { x86_64 => 316, aarch64 => 276 }->{$processor} or die "cannot swap folders on $processor\n";
    my ($at_cwd, $exchange) = (-100, 2);
    syscall($renameat2, $at_cwd, $one, $at_cwd, $other, $exchange) == 0 or die "cannot swap $one: $!\n"' "$1" "$2" || return
  sync -- "${1%/*}/" "${2%/*}/"
}

# restore_tree LIVE KEPT
restore_tree() {
  ! is_old_tree "$2" || exchange "$1" "$2"
  rm -f -- "$1/$OLD_MARK"
}

# The carried folders move as they are, so a program that is writing there loses nothing.
restore_usr() {
  if is_old_tree "$root$KEPT/usr"; then never_fail carry_own_files; fi
  restore_tree "$root/usr" "$root$KEPT/usr"
  for folder in $CARRIED; do
    is_old_tree "$root$folder" || continue
    if [ -e "$root$KEPT$folder" ] || [ -L "$root$KEPT$folder" ]; then
      exchange "$root$folder" "$root$KEPT$folder"
    else
      rm -- "$root$folder/$OLD_MARK"
    fi
  done
}

# A new updater may have taken over during the trial. It installs its files only once, and not all of them in $LIBRARY.
carry_own_files() {
  for entry in $CONTAINER_UNITS; do
    path=${entry#*:}
    case $path in "$LIBRARY"/* | /usr/local/*) continue ;; /usr/*) ;; *) continue ;; esac
    [ -f "$root$path" ] || continue
    is_same_file "$root$path" "$root$KEPT$path" || put_file_like "$root$path" "$root$KEPT$path"
  done
}

# The database goes last, because it names the new packages' files, and because its mark says that work remains.
restore_files_and_database() {
  if mount_for_writing /var && { mount_for_writing /opt || [ "$tries" != 0 ]; }; then
    is_old_tree "$KEPT_DATABASE/dpkg" || { rm -f -- "$DPKG_DATABASE/$OLD_MARK" && return 0; }
    restore_single_files '/(etc|opt|var)(/.*)?'
    never_fail forget_apparmor_cache
    restore_tree "$DPKG_DATABASE" "$KEPT_DATABASE/dpkg"
  else
    restore_single_files '/etc/.*'
  fi
}
