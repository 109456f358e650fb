# What the guard does for the grants when configure.sh is not in place. installer/grant_owners.sh describes the record.

# A rollback returns the record together with the grants.
CONFIGURED_FILES="$CONFIGURED_FILES $GRANT_OWNERS"
# A copy of the package's folder, which dpkg deletes before the device's own support.json returns.
REMOVED_PACKAGE=$GUARD/removed-package

# Settings from before 0.6.0 have not recorded their grants. The exec and the ports that they name count as theirs, unless
# root has claimed them. Hardware and low ports count as root's, because an application may depend on them.
adopt_unrecorded_grants() {
  [ -d "$root$CONFIG" ] && [ ! -e "$root$PACKAGE_FOLDER/records-grants" ] || return 0
  lines_in "$root$GRANT_OWNERS" >"$work/owners"
  lines_in "$root$PACKAGE_FOLDER/grants" | tr '=' '\n' | awk '
    $0 == "--allow-exec" { print "root exec" }
    option == "--allow-port" && /^[0-9]+$/ { print "root port " $0 }
    { option = $0 }' | without "$work/owners" | sed 's/^root/settings/' >"$work/adopted"
  [ -s "$work/adopted" ] || return 0
  sort -u -o "$work/owners" "$work/owners" "$work/adopted"
  put_copy "$work/owners" "$root$GRANT_OWNERS"
}

# The Rust cp of Debian 13 cannot copy a folder to a new name.
keep_removed_package() { mkdir -p -- "$root$REMOVED_PACKAGE" && cp -R -- "$root$PACKAGE_FOLDER"/* "$root$REMOVED_PACKAGE"; }

end_grants() { [ ! -d "$root$REMOVED_PACKAGE" ] || sh "$root$REMOVED_PACKAGE/configure.sh" end_grants 9<&-; }
