# Keeps the system's files outside /usr, and puts back those that the upgrade has changed. Other programs edit these
# folders too, so they cannot be swapped as a whole.
#
# A listing has a line "PATH<tab>KIND MODE OWNER ..." for each file, link and folder. In $KEPT:
#   before    the listing of the kept system, whose copies are in "files"
#   links     the links in /opt that no package owns, but that lead to a package's files in the kept system

BOOT_PATHS='/boot /vmlinuz /vmlinuz.old /initrd.img /initrd.img.old'
BOOT_PATTERN='/(boot/.*|vmlinuz.*|initrd\.img.*)'
# Maintainer scripts note here what they have done in /etc and /usr. With newer notes, they would not do it again.
SCRIPT_RECORDS='/var/lib/apt/extended_states /var/cache/debconf /var/lib/ucf /var/lib/pam /var/lib/dkms
/var/lib/initramfs-tools /var/lib/systemd/deb-systemd-helper-enabled /var/lib/systemd/deb-systemd-user-helper-enabled'
# These paths stay, with everything below them. A new account may own files in /var, so its number must stay taken.
STAYING='/etc/(passwd|group|g?shadow|sub[ug]id)-?|/etc/\.git'
STAYING="$STAYING|$CONFIG|$GUARD|$UPGRADE_GUARD|/etc/dpkg/dpkg\\.cfg\\.d/harmony-[^/]*|/etc/systemd/(.*/)?(fleet-|\\.?harmony-)[^/]*"
# Only install.sh gives and takes apt's logins.
STAYING="$STAYING|/etc/apt/auth\\.conf\\.d/harmony-[^/]*"
# A Raspberry Pi's boot fallback has lines in this file, which must match its boot partition.
STAYING="$STAYING|/etc/default/raspi-firmware-custom"
# GRUB's modules must match the loader in the boot sector.
STAYING="$STAYING|/boot/(efi|firmware)|/boot/grub/(grubenv|[^/]*/[^/]*)"
# These files are large, so they get no checksum, and a hard link keeps them where it can.
LARGE_PATTERN='/boot/(vmlinu|initrd|System\.map).*|/opt/.*'

# matching PATTERN, and not_matching PATTERN: filter the paths on standard input.
matching() { grep -Eax -e "$1" || [ $? = 1 ]; }
not_matching() { grep -Eavx -e "$1" || [ $? = 1 ]; }

package_paths_in_opt() {
  [ -d "$DPKG_DATABASE/info" ] || return 0
  find "$DPKG_DATABASE/info" -name '*.list' ! -name "$NAME.list" -exec sed -n '\,^/opt/,p' {} +
}

# Reads packages' paths, and prints the other links in their folders that lead to one of them. A vendor's postinst points
# such a link, like /opt/app/current, at each new version, so it would dangle after a rollback.
links_to_packages() {
  # shellcheck disable=SC2016 # Perl's variables
  perl -le 'chomp(my @paths = <STDIN>);
    sub file_id { join(":", (stat "$ARGV[0]$_[0]")[0, 1]) }
    my %id_of = map { ($_, file_id($_)) } grep { -e "$ARGV[0]$_" } @paths;
    my %path_of = reverse %id_of;
    for my $folder ("/opt", keys %id_of) {
      opendir(my $entries, "$ARGV[0]$folder") or next;
      while (my $name = readdir $entries) {
        my $path = "$folder/$name";
        next if $id_of{$path} || $name =~ /[[:cntrl:]]/;
        print $path if -l "$ARGV[0]$path" && $path_of{file_id($path)};
      }
    }' "$root"
}

# Reads paths, and prints "CHECKSUM SIZE .PATH" for the regular files, except the large ones. An edit in place can keep
# a file's size, time and inode. xargs exits with 123 if a file has vanished meanwhile.
checksums_of_files() (
  cd -- "$root/"
  # shellcheck disable=SC2016 # Perl's variables
  not_matching "$LARGE_PATTERN" | perl -nle 'print ".$_" if lstat(".$_") && -f _' |
    xargs -r -d '\n' cksum -- 2>/dev/null || [ $? = 123 ]
)

# Other users may enter $work, and could guess a short password from the checksum of its file.
hide_listings() (
  umask 077
  for listing in checksums before now; do : >"$work/$listing"; done
)

# Prints the present listing. Each step must fail visibly, because a rollback deletes what the first listing lacks.
list_single_files() {
  : >"$work/found"
  for top in /etc $BOOT_PATHS $SCRIPT_RECORDS; do
    [ -e "$root$top" ] || [ -L "$root$top" ] || continue
    find "$root$top" -xdev -ignore_readdir_race -name '*[[:cntrl:]]*' -prune -o -printf "$top/%P\n" >>"$work/found"
  done
  package_paths_in_opt >>"$work/found"
  lines_in "$root$KEPT/links" >>"$work/found"
  sed -Ei "s,/\$,,; \\,^($STAYING)(/|\$),d" "$work/found"
  sort -u -o "$work/found" "$work/found"
  checksums_of_files <"$work/found" >"$work/checksums"
  # dpkg follows a link that root has put in place of a package's folder. Such a link is not the package's.
  # shellcheck disable=SC2016 # Perl's variables
  perl -e 'chomp(my @paths = <STDIN>);
    open(my $checksums, "<", $ARGV[1]) or die "cannot read the checksums: $!\n";
    my %checksum_of = map { /^(\d+) \d+ \.(.*)/ ? ($2, $1) : () } <$checksums>;
    my %is_parent = map { (s,/[^/]*$,,r, 1) } @paths;
    for my $path (@paths) {
      my (undef, $inode, $mode, undef, $user, $group, undef, $size, undef, $time) = lstat("$ARGV[0]$path") or next;
      my $rights = sprintf("%05o %d:%d", $mode & 07777, $user, $group);
      if (-d _) { print "$path\tfolder $rights\n" }
      elsif (-f _) { print "$path\tfile $rights $size $time $inode ", $checksum_of{$path} // "-", "\n" }
      elsif (-l _ && !$is_parent{$path}) { print "$path\tlink $rights 0 ", unpack("H*", readlink("$ARGV[0]$path")), "\n" }
    }
    close(STDOUT) or die "cannot write the list of files: $!\n"' "$root" "$work/checksums" <"$work/found"
}

# files_in LISTING, and folders_in LISTING: print paths. A link counts as a file.
files_in() { awk -F '\t' '$2 !~ /^folder/ { print $1 }' "$1"; }
folders_in() { awk -F '\t' '$2 ~ /^folder/ { print $1 }' "$1"; }

# differences LISTING LISTING: prints the paths that have changed, appeared or gone.
differences() { sort -- "$1" "$2" | uniq -u | cut -f 1 | sort -u; }

# Reads paths, and prints those that are kept by a hard link. That needs the root file system, and a file that is replaced
# by renaming. initramfs-tools does that, but dracut rewrites its image in place.
linkable() {
  rewritten='/boot/initrd.*'
  [ ! -e "$root/usr/sbin/mkinitramfs" ] || [ -e "$root/usr/bin/dracut" ] || rewritten=''
  # shellcheck disable=SC2016 # Perl's variables
  matching "$LARGE_PATTERN" | not_matching "$rewritten" |
    perl -nle 'BEGIN { $root = shift } print if (lstat "$root$_")[0] == (stat "$root/")[0]' "$root"
}

# Writes the present listing to $work/before, and its files to $work/linked and $work/copied.
plan_single_files() {
  list_single_files >"$work/before"
  files_in "$work/before" | linkable >"$work/linked"
  files_in "$work/before" | without "$work/linked" >"$work/copied"
}

keep_single_files() {
  package_paths_in_opt | links_to_packages >"$root$KEPT/links"
  plan_single_files
  mkdir -- "$root$KEPT/files"
  relative_paths <"$work/linked" | link_files "$root" "$root$KEPT/files"
  folders_in "$work/before" | sort - "$work/copied" | relative_paths | copy_files "$root" "$root$KEPT/files"
  cp -- "$work/before" "$root$KEPT/before"
  ln -- "$root$KEPT/before" "$root$KEPT/seen"
  : >"$root$KEPT/changed"
}

relative_paths() { cut -c 2- | tr '\n' '\0'; }

# plan_rollback PATTERN: of the paths that match, writes those that must return to $work/returning, and those that must go
# to $work/added-files and $work/added-folders. It writes nothing to the disk.
plan_rollback() {
  list_single_files >"$work/now"
  paths_to_take_back >"$work/taken-back"
  matching "$1" <"$work/taken-back" >"$work/candidates"
  emptied_key_files <"$work/candidates" >"$work/emptied"
  without "$work/emptied" <"$work/candidates" >"$work/changed"
  files_in "$root$KEPT/before" >"$work/old-files"
  folders_in "$root$KEPT/before" >"$work/old-folders"
  also_in "$work/changed" <"$work/old-files" >"$work/returning"
  files_in "$work/now" | also_in "$work/changed" | without "$work/old-files" >"$work/added-files"
  folders_in "$work/now" | also_in "$work/changed" | without "$work/old-folders" >"$work/added-folders"
}

# A file that resists, such as an immutable one, must not keep back the others. A folder with someone's data stays.
delete_added() (
  cd -- "$root/"
  cut -c 2- "$work/added-files" | xargs -r -d '\n' rm -f -- || :
  sort -r "$work/added-folders" | cut -c 2- | xargs -r -d '\n' rmdir --ignore-fail-on-non-empty -- || :
)

# The listing lacks ACLs and other extended attributes, so a deleted folder returns from its copy.
return_deleted_folders() {
  also_in "$work/changed" <"$work/old-folders" | while IFS= read -r path; do
    [ -e "$root$path" ] || [ -L "$root$path" ] || printf '%s\n' "$path"
  done >"$work/deleted-folders"
  [ ! -s "$work/deleted-folders" ] || relative_paths <"$work/deleted-folders" | copy_files "$root$KEPT/files" "$root/"
}

return_folders() {
  never_fail return_deleted_folders
  awk -F '\t' 'FILENAME == ARGV[1] { changed[$0]; next } $1 in changed && $2 ~ /^folder/ { print $2, $1 }' \
    "$work/changed" "$root$KEPT/before" | while read -r _ mode owner path; do
    { mkdir -p -- "$root$path" && chown -- "$owner" "$root$path" && chmod -- "$mode" "$root$path"; } || warn "cannot put back $path"
  done
}

# Reads paths, and moves their copies into place, which needs no space. A missing copy has moved before a power cut.
# Files of other file systems are copied. Fails if a file resists, but only after all others have returned.
return_files() {
  # shellcheck disable=SC2016 # Perl's variables
  perl -nle 'BEGIN { ($kept, $root) = splice(@ARGV) } lstat("$kept$_") or next; rename("$kept$_", "$root$_") or print' \
    "$root$KEPT/files" "$root" >"$work/unmoved" || return
  return_code=0
  while IFS= read -r path; do
    # FAT numbers its files anew at each mount, so they all seem to have changed.
    case $path in /boot/*) ! is_same_file "$root$KEPT/files$path" "$root$path" || continue ;; esac
    put_file_like "$root$KEPT/files$path" "$root$path" || { warn "cannot put back $path" && return_code=1; }
  done <"$work/unmoved"
  return "$return_code"
}

# restore_single_files PATTERN: deletions go first, because a file may have to take the place of a folder.
restore_single_files() {
  lock_notes
  plan_rollback "$1"
  never_fail save_edits
  delete_added
  return_folders
  return_files <"$work/returning" || :
  for folder in /etc /opt /var; do
    [ ! -d "$root$folder" ] || sync --file-system -- "$root$folder"
  done
}

# The old kernels return before the menu, and the new ones go after it. So the menu never names a missing kernel.
restore_boot_files() {
  [ -d "$root/boot" ] || return 0
  mount_for_writing /boot
  lock_notes
  plan_rollback "$BOOT_PATTERN"
  never_fail save_edits
  return_folders
  for step in matching not_matching; do
    "$step" '/boot/(vmlinu[xz]|initrd\.img|dtb)-.*' <"$work/returning" | return_files
    # GRUB does not replay the file system's journal.
    sync --file-system -- "$root/boot"
  done
  delete_added
  sync --file-system -- "$root/boot"
}
