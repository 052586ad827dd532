# The versions and locations of the tools, for setup.sh and cluster.sh.
conda_packages=(kubernetes-server=1.34.3 kubernetes-node=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4)
# Debian's archive drops a revision when a security update replaces it, so only the upstream versions are pinned.
debian_packages=('containerd=1.6.20*' 'runc=1.1.5*' 'containernetworking-plugins=1.1.1*')
# Other distributions do not have these versions, and get their own.
grep -qsx VERSION_CODENAME=bookworm /etc/os-release || debian_packages=("${debian_packages[@]%=*}")

cache="${XDG_CACHE_HOME:-$HOME/.cache}/streambus-tests"
tools="$cache/kubernetes-$(echo "${conda_packages[*]} ${debian_packages[*]}" | cksum | cut -d' ' -f1)"

# release_binary COMMIT prints the path of a release's binary, which ../upgrade_test.go shares.
release_binary() { echo "$cache/streambus-$(git rev-parse "$1^{commit}")"; }
