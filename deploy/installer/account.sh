# Creates the agent's user and the directories.

# put_account NAME HOME COMMENT
put_account() {
  [ "$live" = yes ] || return 0
  if ! getent group "$1" >/dev/null; then
    changed "create the group $1"
    [ "$dry" = yes ] || groupadd --system "$1"
  fi
  if ! getent passwd "$1" >/dev/null; then
    changed "create the user $1"
    [ "$dry" = yes ] || useradd --system --gid "$1" --home-dir "$2" --no-create-home \
      --shell /usr/sbin/nologin --comment "$3" "$1"
  elif grep -qs "^$1:x:" "$root/etc/passwd" && [ -r "$root/etc/shadow" ] && ! grep -q "^$1:" "$root/etc/shadow"; then
    # A power cut can keep only half of useradd's work. PAM then refuses the user's manager, and so Podman.
    changed "complete the user $1"
    [ "$dry" = yes ] || usermod --password '!' "$1"
  fi
}

put_directories() {
  put_directory "$LIBRARY" 755 root:root
  put_directory "$STATE" 755 root:root
  put_directory "$STATE/updater" 700 root:root
  put_directory "$STATE/agent" 700 "$ACCOUNT:$ACCOUNT"
  put_directory "$STATE/home" 700 "$ACCOUNT:$ACCOUNT"
  put_directory "$CONFIG" 750 "root:$ACCOUNT"
  put_parent "$UNITS"
  put_parent /usr/local/bin
  put_parent /usr/local/sbin
}
