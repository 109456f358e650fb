/**
 * The shells' side of completion. Each script passes the line up to the cursor to `fleetctl __complete`, so a saved
 * script stays right after an upgrade. The answer is `:files`, or a line of `WORD[<tab>DESCRIPTION]` per candidate. No
 * space follows a word that ends in `=`, `/` or `.`.
 *
 * @module
 */

const BASH = `_fleetctl() {
  local line=\${COMP_LINE:0:COMP_POINT} word rest
  # Bash replaces only what follows the last = or : of a word.
  local kept=\${line##*[[:space:]]}
  kept=\${kept%"$2"}
  COMPREPLY=()
  while IFS=$'\\t' read -r word rest; do
    [[ $word == :files ]] && return
    COMPREPLY+=("\${word#"$kept"}")
  done < <(fleetctl __complete -- "$line" 2>/dev/null </dev/null)
  compopt +o default 2>/dev/null
  if [[ \${COMPREPLY[0]-} == *[=/.] ]]; then compopt -o nospace 2>/dev/null; fi
}
complete -o default -F _fleetctl fleetctl
`;

const ZSH = `#compdef fleetctl
_fleetctl() {
  local line
  local -a whole partial
  for line in \${(f)"$(fleetctl __complete -- "\${words[1,CURRENT-1]} $PREFIX" 2>/dev/null </dev/null)"}; do
    case $line in
      :files) compset -P '--*='; _files; return ;;
      *$'\\t'*) whole+=("\${line/$'\\t'/:}") ;;
      *[=/.]) partial+=("\${line//:/\\\\:}") ;;
      *) whole+=("\${line//:/\\\\:}") ;;
    esac
  done
  _describe fleetctl whole -- partial -S ''
}
# Either autoloaded from fpath, or sourced.
if [[ $funcstack[1] == _fleetctl ]]; then _fleetctl "$@"; else compdef _fleetctl fleetctl; fi
`;

const FISH = `function __fleetctl_complete
    set -l line (commandline --current-process --cut-at-cursor | string collect)
    set -l found (fleetctl __complete -- "$line" 2>/dev/null </dev/null)
    if test "$found" = :files
        # Fish completes files for any command that it does not know.
        complete --do-complete "__fleetctl_files "(commandline --current-token --cut-at-cursor)
    else
        string join \\n -- $found
    end
end
complete --command fleetctl --no-files --arguments '(__fleetctl_complete)'
`;

export const SCRIPTS = { bash: BASH, zsh: ZSH, fish: FISH };
