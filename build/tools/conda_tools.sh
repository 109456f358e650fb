# Finds or installs the large programs that only some tests need, for `./dev setup --all`; read by ../../dev. Without
# them those tests say why they are skipped.
# shellcheck shell=bash

# Programs that are used together, and their packages on conda-forge. They must run outside their conda environment,
# except Node and Lua, whose environments are kept for their shared libraries.
readonly -A CONDA_TOOLS=(
  ['etcd kube-apiserver kubectl']='etcd=3.4.16 kubernetes-server=1.34.3 kubernetes-client=1.34.3'
  [actionlint]='actionlint=1.7.12'
  ['docker-compose']='docker-compose=5.5.1'
  [helm]='kubernetes-helm=4.2.0'
  [lua]='lua=5.1.5'
  [node22]='nodejs=22'
  [node24]='nodejs=24'
)

# Whether every program of a group is in .tools/bin or PATH.
has_programs() {
  local name
  for name in $1; do [[ -x $BIN/$name ]] || has "$name" || return 1; done
}

# Creates an environment; the other arguments are packages and options.
conda_create() {
  local prefix=$1 dir=$TEMP/conda
  shift
  rm -rf -- "$prefix"
  CONDA_PKGS_DIRS=$dir/packages XDG_CACHE_HOME=$dir/cache MAMBA_REGISTER_ENVS=false micromamba create --yes --quiet \
    --root-prefix "$dir/root" --prefix "$prefix" --override-channels --channel conda-forge "$@" >&2
}

install_from_conda() {
  local programs=$1 name packages
  read -r -a packages <<<"${CONDA_TOOLS[$programs]}"
  say "installing $programs from conda-forge"
  if [[ $programs == node[0-9]* || $programs == lua ]]; then
    conda_create "$TOOLS/$programs" "${packages[@]}" && publish_link "../$programs/bin/${programs%%[0-9]*}" "$programs"
    return
  fi
  conda_create "$TEMP/env" --no-deps "${packages[@]}" || return 1
  for name in $programs; do publish "$(readlink -f -- "$TEMP/env/bin/$name")" "$name" || return 1; done
}

install_conda_tools() {
  local programs
  for programs in "${!CONDA_TOOLS[@]}"; do
    has_programs "$programs" && continue
    need_network "$programs"
    has micromamba && install_from_conda "$programs" && continue
    say "cannot install $programs with micromamba"
  done
}
