# Reads and edits JSON documents.
#
# A device may have no JSON tool, and an image's programs may be of another architecture. So a document is handled as
# its members, one per line: a name such as nats.servers, a tab, and the value as JSON. If the installer remembered its
# options instead of editing the files, it would lose edits made by hand, and would know nothing about devices that an
# earlier version has set up.

# json_members [with-lists]: prints the members of the object on standard input, or fails. A list is one value, unless
# its items are asked for, as in checks.1.name.
json_members() {
  # Drops the NUL bytes of UTF-16 and a byte order mark, and then puts each token on a line.
  tr -d '\000' | sed '1s/^[^ -~]*//' | grep -aoE '"([^"\\]|\\.)*"|[-+.0-9A-Za-z]+|[^[:space:]]' | awk -v lists="${1:-}" '
    function advance() { if ((getline token) <= 0) token = "" }
    function take(wanted) { if (token != wanted) exit 1; advance() }
    function scalar(pattern, text) { text = token; if (text !~ pattern || text ~ /\t/) exit 1; advance(); return text }
    # Reads one value and returns its text. Its members are collected unless name is empty.
    function value(name, text, key, count) {
      if (token == "{") {
        for (advance(); token != "}"; count++) {
          if (count) take(",")
          key = scalar("^\".*\"$")
          take(":")
          text = text (count ? ", " : "") key ": " value(name == "" ? "" : name "." escaped(key))
        }
        advance()
        if (count) return "{ " text " }"
        text = "{}"
      } else if (token == "[") {
        for (advance(); token != "]"; count++) {
          if (count) take(",")
          text = text (count ? ", " : "") value(lists == "" ? "" : name "." (count + 1))
        }
        advance()
        text = "[" text "]"
      } else {
        text = scalar("^(\".*\"|-?[0-9][-+.0-9eE]*|true|false|null)$")
      }
      if (length(name) > 1) found[++total] = substr(name, 3) "\t" text
      return text
    }
    # A dot within a key must not look like one between keys.
    function escaped(key, at) {
      while ((at = index(key, ".")) > 0) key = substr(key, 1, at - 1) "\\u002e" substr(key, at + 1)
      return substr(key, 2, length(key) - 2)
    }
    BEGIN {
      advance()
      if (token != "{") exit 1
      value("$")
      if (token != "") exit 1
      for (i = 1; i <= total; i++) print found[i]
    }'
}

# Prints the document whose members are on standard input. Of two with one name, the later counts.
json_text() {
  awk -F '\t' '
    function text(name, indent, i, result, child) {
      if (!(name in size)) return value[name]
      for (i = 1; i <= size[name]; i++) {
        child = children[name, i]
        result = result (i > 1 ? "," : "") "\n  " indent "\"" child "\": " text(name "." child, indent "  ")
      }
      return "{" result "\n" indent "}"
    }
    NF == 2 {
      name = "$"
      depth = split($1, keys, ".")
      for (level = 1; level <= depth; level++) {
        if (!((name "." keys[level]) in value)) children[name, ++size[name]] = keys[level]
        name = name "." keys[level]
        value[name] = $2
      }
    }
    END { print text("$", "") }'
}

# These read and change the document in $members.
member() { printf '%s\n' "$members" | awk -F '\t' -v name="$1" '$1 == name { value = $2 } END { print value }'; }
has_member() { [ -n "$(member "$1")" ]; }

# drop_members NAME...: also drops what is below them.
drop_members() {
  for drop_name in "$@"; do
    members=$(printf '%s\n' "$members" | awk -F '\t' -v name="$drop_name" 'NF && index($1 ".", name ".") != 1')
  done
}

# set_member NAME JSON: does nothing if the value is empty.
set_member() {
  [ -n "$2" ] || return 0
  members=$(printf '%s\n' "$members" | VALUE=$2 awk -F '\t' -v name="$1" '
    $1 == name { $0 = name "\t" ENVIRON["VALUE"]; found = 1 }
    NF { print }
    END { if (!found) print name "\t" ENVIRON["VALUE"] }')
}

# All values were validated, so none needs escaping.
set_text() { set_member "$1" "${2:+\"$2\"}"; }
set_list() { set_member "$1" "$(printf '%s\n' "$2" | awk 'NF { $1 = $1; gsub(/ /, "\", \""); print "[\"" $0 "\"]" }')"; }

# set_path NAME GIVEN-FILE INSTALLED-NAME
set_path() { set_text "$1" "${2:+$CONFIG/$3}"; }
set_ca() { if [ "$2" = none ]; then drop_members "$1"; else set_path "$@"; fi; }
