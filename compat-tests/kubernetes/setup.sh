#!/usr/bin/env bash
# setup.sh COMMIT: installs what cluster.sh needs, and builds the release at COMMIT, from which the tests upgrade.
# Kubernetes and the container runtime go into the user's cache directory. Only missing system tools are installed system-wide.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
source tools.sh

fail() {
  echo "The Kubernetes tests $*" >&2
  exit 1
}

[ "$(uname -s)" = Linux ] && command -v apt-get >/dev/null || fail "run only on Debian and its derivatives."
[ "$(id -u)" = 0 ] || fail "need root, to create namespaces and run containers."
grep -qw cgroup2 /proc/mounts || fail "need cgroup v2."

missing=()
for tool in nft:nftables ip:iproute2 openssl:openssl unshare:util-linux; do
  command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
done
if [ ${#missing[@]} -gt 0 ] || ! apt-cache show busybox-static containernetworking-plugins >/dev/null 2>&1; then
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
fi

mkdir -p "$tools"
exec 9>"$tools.lock"
flock 9
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

if [ ! -e "$tools/complete" ]; then
  command -v micromamba >/dev/null || fail "need micromamba in PATH, to install Kubernetes from conda-forge. See https://mamba.readthedocs.io."
  echo "setup: ${conda_packages[*]} ${debian_packages[*]}"
  rm -rf "$tools/conda" "$tools/deb"
  micromamba create --quiet --yes --prefix "$tools/conda" --override-channels --channel conda-forge "${conda_packages[@]}"
  chmod a+rwx "$scratch" # apt downloads as a user of its own
  (cd "$scratch" && apt-get download -qq "${debian_packages[@]}") || fail "need these packages: ${debian_packages[*]}"
  for package in "$scratch"/*.deb; do dpkg -x "$package" "$tools/deb"; done
  touch "$tools/complete"
fi

git rev-parse --verify --quiet "$1^{commit}" >/dev/null || fail "need commit $1, the last release: fetch the whole history (git fetch --unshallow)."
binary="$(release_binary "$1")"
if [ ! -e "$binary" ]; then
  echo "setup: building the release at $1"
  mkdir "$scratch/source"
  git -C ../.. archive "$1" | tar -x -C "$scratch/source"
  CGO_ENABLED=0 go -C "$scratch/source" build -buildvcs=false -trimpath -gcflags=all=-dwarf=false -o "$binary.$$" ./cmd/streambus
  mv "$binary.$$" "$binary"
fi
