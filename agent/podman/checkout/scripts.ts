/**
 * The shell scripts that survey and change a checked-out volume in the editor's container. They decide nothing.
 *
 * @module
 */
import { GZIP_FILE_MAX_BYTES } from "../../../contracts/containers/container_settings.ts";
import { DISK_FULL_EXIT_CODE } from "../api/file_editor.ts";
import { COUNTED_FILES_MAX } from "./storage.ts";

/**
 * Wraps the definition of a function `main`. The script's first argument is the volume's folder `state`, in which it
 * leaves the message of a failure as `error`. The editor's container has no log.
 */
function scriptOf(main: string): string {
  return `umask 022; state=$1; shift
has() { [ -e "$1" ] || [ -L "$1" ]; }
is_direct() { [ "$(realpath -m "\${1%/*}")" = "\${1%/*}" ]; }
${main}
error=$({ mkdir -p "$state" && rm -f "$state/error" && main "$@"; } 2>&1) && exit
case $error in *'No space left'* | *'quota exceeded'*) exit ${DISK_FULL_EXIT_CODE} ;; esac
printf %s "$error" >"$state/error"
exit 1`;
}

/**
 * Writes the file `answer`. Its first line is the highest number in `saved`. Each further line describes one path:
 * `absent`, or `KIND OWNER DETAIL COPIED`. The arguments are the folders `data` and `saved`, the list of copied files,
 * and the paths.
 */
export const SURVEY_SCRIPT = scriptOf(`describe() {
  is_direct "$1" && has "$1" || { echo absent; return; }
  facts=$(stat -c '%u:%g %s %.9Y' "$1") || return
  owner=\${facts%% *} size=\${facts#* }; size=\${size% *}
  kind=other detail=$size@\${facts##* } copied=no
  if [ -L "$1" ]; then :
  elif [ -d "$1" ]; then
    kind=folder detail=$(find "$1" ! -type d -printf . | head -c ${COUNTED_FILES_MAX} | wc -c)
  elif [ -f "$1" ] && [ "$size" -le ${GZIP_FILE_MAX_BYTES} ]; then
    kind=file detail=$(sha256sum <"$1") || return
  fi
  if [ -f "$list" ] && grep -qzxF -e ".\${1#"$data"}" "$list"; then copied=yes; fi
  echo "$kind $owner \${detail%% *} $copied"
}
main() {
  data=$1 saved=$2 list=$3; shift 3
  answer=$({ echo 0; ls "$saved"; } | grep -xE '[0-9]{1,15}' | sort -n | tail -n 1
    for path; do describe "$path" || exit; done) || return
  echo "$answer" | cat >"$state/answer"
}`);

/** Writes the owner of a folder to the file `answer`. */
export const OWNER_SCRIPT = scriptOf(`main() { stat -c %u:%g "$1" >"$state/answer"; }`);

/**
 * Executes operations, each given as `KIND PATH FIRST SECOND THIRD`. A content is given as the prefix of the files that
 * hold its pieces. `link` checks the new link too, because a container could replace the file after the first check.
 */
export const EXECUTE_SCRIPT = scriptOf(`assemble() {
  true >"$2" || return
  for piece in "$1"*; do [ ! -e "$piece" ] || cat "$piece" >>"$2" || return; done
}
require_direct() { is_direct "$1" || { echo "a parent of $1 is a link" >&2; false; }; }
require_free() { ! has "$1" || { echo "$1 has appeared" >&2; false; }; }
require_regular() {
  [ -f "$1" ] && [ ! -L "$1" ] || { echo "$2 is not a regular file; put one there, or change the shipped file" >&2; false; }
}
execute() {
  case $1 in
    record) assemble "$3" "$2.new" && sync -f "$state" && mv -T "$2.new" "$2" && sync "$state" ;;
    sync) sync -f "$state" ;;
    write) assemble "$3" "$2" && chown "$4" "$2" && chmod "$5" "$2" ;;
    make-folder) has "$2" || {
      require_direct "$2" && mkdir -p "$state/folder" && chown "$3" "$state/folder" && mv -T "$state/folder" "$2"
    } ;;
    make-file) has "$2" || { require_direct "$2" && touch "$2"; } ;;
    move) require_direct "$2" && require_direct "$3" && require_free "$3" && mv -T "$2" "$3" ;;
    link) require_regular "$2" "$2" && rm -f "$3.new" && ln -PT "$2" "$3.new" && require_regular "$3.new" "$2" &&
      { [ "$3.new" -ef "$3" ] && rm "$3.new" || mv -T "$3.new" "$3"; } ;;
    chown) require_direct "$2" && chown -h "$3" "$2" ;;
    remove) ! is_direct "$2" || rm -rf "$2" ;;
    remove-if-empty) ! is_direct "$2" || rmdir "$2" 2>&- || : ;;
  esac
}
main() {
  while [ $# -gt 0 ]; do execute "$1" "$2" "$3" "$4" "$5" || return; shift 5; done
}`);
