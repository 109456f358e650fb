# Chooses between compiled programs and scripts, and finds a Deno for the scripts.

# choose_form PROGRAM PATH INSTALLED-FILE: sets form and programs. PROGRAM, which will be installed at PATH, is tried for
# all of them, since they share a runtime. It runs as root, so it must not be the agent.
choose_form() {
  choose_hint=''
  [ "$form" != auto ] || detect_form "$@"
  programs=bin/$arch
  [ "$form" = compiled ] || programs=bin/script
  for choose_program in $PROGRAMS; do
    in_release "$programs/$choose_program" ||
      die "cannot use $from: it has no $form build of $choose_program for $arch$choose_hint"
  done
  [ "$form" = compiled ] || find_deno ||
    die "cannot install the script build: it needs deno 2.9; use --deno FILE, or a release with runtime/$choose_hint"
  say "Using the $form build for $arch"
  [ "$programs" != bin/aarch64 ] || in_release "$LARGE_PAGES" ||
    say 'Warning: this release was not built for 16 KiB pages, so its compiled programs may crash on a Raspberry Pi 5'
}

detect_form() {
  form=script
  in_release "bin/$arch/$1" || return 0
  # The device's AgentReleases may list only scripts.
  if [ -f "$3" ] && [ "$(head -c 2 -- "$3")" = '#!' ] && can_use_scripts "$1"; then return 0; fi
  if [ "$live" = yes ]; then
    try_compiled "$1" "$2"
    if [ -n "$trial_failure" ]; then
      can_use_scripts "$1" ||
        die "cannot run $1 $version on this machine: $trial_failure; falling back needs a release with scripts, and runtime/ or --deno FILE"
      say "The compiled build does not run on this machine: $trial_failure"
      return 0
    fi
  elif [ "$arch" = aarch64 ] && ! is_program "$3"; then
    # We cannot try anything on the kernel that will boot the image, and scripts run with every page size.
    if can_use_scripts "$1" || ! in_release "$LARGE_PAGES"; then
      choose_hint='; --form compiled may crash with 16 KiB pages, as on a Raspberry Pi 5'
      return 0
    fi
  fi
  form=compiled
}

can_use_scripts() { in_release "bin/script/$1" && find_deno; }

# try_compiled PROGRAM PATH: verifies and runs the program, and sets trial_failure if it fails. The page size alone does
# not tell whether a program runs.
try_compiled() {
  trial_failure=''
  if [ "$dry" = no ]; then
    # Next to its destination, because the temporary directory may be small or mounted noexec.
    put_parent "$LIBRARY"
    stage "bin/$arch/$1" "$2"
  else
    # A preview is worth a large download only where the outcome is in doubt.
    [ "$(getconf PAGESIZE)" != 4096 ] || return 0
    borrow "bin/$arch/$1"
    if [ ! -x "$staged" ]; then
      say "Assuming that the compiled build runs: a dry run cannot try it, because ${work%/*} is mounted noexec"
      return 0
    fi
  fi
  trial_code=0
  # The braces also capture the shell's own "Segmentation fault".
  { "$staged" --version || trial_code=$?; } </dev/null >"$work/output" 2>&1
  [ "$trial_code" != 0 ] || return 0
  trial_failure=$(first_output_line)
  trial_failure=${trial_failure:-exit code $trial_code}
  remove_leftovers
}

# Checks the ELF magic number and the machine type in bytes 18 and 19.
is_program() {
  [ -f "$1" ] && [ "$(od -An -tx1 -N4 "$1" | tr -d ' \n')" = 7f454c46 ] || return 1
  case $arch/$(od -An -tx1 -j18 -N2 "$1" | tr -d ' \n') in x86_64/3e00 | aarch64/b700) ;; *) return 1 ;; esac
}

# Sets deno_file to a local Deno, or deno_path to one in the release. If neither is set, the installed one is kept.
# Fails if there is no Deno at all.
find_deno() {
  deno_file='' deno_path=''
  if [ -n "$deno_given" ]; then
    deno_file=$(readlink -f -- "$deno_given") || deno_file=$deno_given
    is_program "$deno_file" || die "cannot use $deno_given: it is not a program for $arch"
  elif in_release "runtime/$arch/deno"; then
    deno_path=runtime/$arch/deno
  elif [ ! -f "$root$DENO" ]; then
    [ "$live" = yes ] && has deno && is_program "$(command -v deno)" && deno_file=$(readlink -f -- "$(command -v deno)")
  fi
}
