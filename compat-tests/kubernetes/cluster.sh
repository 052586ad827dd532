#!/usr/bin/env bash
# cluster.sh COMMAND...: starts a three-node Kubernetes, runs the command inside its network, and ends with the command's status.
#
# The command finds helm and kubectl in PATH, and can reach Services and pods by name. Each of these variables adds an image:
#
#   STREAMBUS_BIN   example.test/streambus, with this binary
#   OPERATOR_BIN    example.test/streambus-operator
#   LAST_RELEASE    example.test/streambus, with the binary that setup.sh has built from this commit
#
# Everything runs in private PID, mount and network namespaces without a route to the outside, and all state is in a private tmpfs.
# So the kernel removes the processes, mounts and files when the first process ends, however that happens.
#
# The nodes' cgroups have no controllers, so resource limits are not enforced. Neither are NetworkPolicies.
set -euo pipefail
self="$(realpath "${BASH_SOURCE[0]}")"
here="$(dirname "$self")"
repository="$here/../.."
source "$here/tools.sh"
state=/dev/shm/kubernetes
nodes=(1 2 3)

# await COMMAND...: waits until the command succeeds. After five minutes, it prints the components' logs and exits.
await() {
  local deadline=$((SECONDS + 300))
  until "$@" >/dev/null 2>&1; do
    if ((SECONDS > deadline)); then
      tail -n 20 "$state"/log/* >&2
      echo "Kubernetes did not start: timed out waiting for $*" >&2
      exit 1
    fi
    sleep 0.5
  done
}

# remove_cgroup DIRECTORY fails while the cgroup has processes.
remove_cgroup() { [ ! -d "$1" ] || find "$1" -depth -type d -exec rmdir {} + 2>/dev/null; }

# supervise is the only stage outside the namespaces. It owns the cgroup, which the kernel does not remove by itself.
supervise() {
  if [ ! -e "$tools/complete" ]; then
    echo "Kubernetes is not installed: run make kubernetes-test, or $here/setup.sh" >&2
    exit 1
  fi
  local prefix stale
  prefix="$(awk '$3 == "cgroup2" {print $2; exit}' /proc/mounts)/streambus-kubernetes-"
  for stale in "$prefix"*; do # left by SIGKILL
    [ -d "/proc/${stale#"$prefix"}" ] || remove_cgroup "$stale" || true
  done
  export cgroup="$prefix$$"
  trap 'kill -KILL $(jobs -p) 2>/dev/null || true; for _ in {1..600}; do remove_cgroup "$cgroup" && break; sleep 0.1; done' EXIT
  trap 'exit 130' INT TERM HUP
  mkdir "$cgroup"
  CLUSTER_STAGE=build_images setpriv --pdeathsig KILL unshare --pid --fork --kill-child --mount --mount-proc "$self" "$@" <&0 &
  wait $!
}

# archive NAME:TAG DIRECTORY ENTRYPOINT writes a one-layer image in the format of `docker save`. ENTRYPOINT is a JSON array.
archive() {
  local dir
  dir="$(mktemp -d -p "$state/images")"
  tar -C "$2" --owner=1000 --group=1000 --numeric-owner -cf "$dir/layer.tar" .
  cat >"$dir/config.json" <<EOF
{"architecture": "$(dpkg --print-architecture)", "os": "linux",
 "config": {"User": "1000:1000", "Env": ["PATH=/opt/kafka/bin:/usr/local/bin:/usr/bin:/bin", "HOME=/home/appuser"], "Entrypoint": $3},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum "$dir/layer.tar" | cut -d' ' -f1)"]}}
EOF
  echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$1\"], \"Layers\": [\"layer.tar\"]}]" >"$dir/manifest.json"
}

# build_images still has the machine's network, because docker/rootfs.sh downloads packages.
build_images() {
  mount -t tmpfs -o mode=755 tmpfs /dev/shm
  mkdir -p "$state"/{images,log,tmp,pause,operator/usr/local/bin}
  local root="$state/rootfs" version
  version="$(cat "$repository/cmd/streambus/VERSION")"
  chmod 1777 "$state/tmp"
  export TMPDIR="$state/tmp"
  "$repository/docker/rootfs.sh" "$root" "${STREAMBUS_BIN:?}"
  archive "example.test/streambus:$version" "$root" '["/etc/kafka/docker/run"]'
  if [ -n "${LAST_RELEASE:-}" ]; then
    cp "$(cd "$here" && release_binary "$LAST_RELEASE")" "$root/usr/local/bin/streambus"
    archive example.test/streambus:last-release "$root" '["/etc/kafka/docker/run"]'
  fi
  if [ -n "${OPERATOR_BIN:-}" ]; then
    cp "$OPERATOR_BIN" "$state/operator/usr/local/bin/streambus-operator"
    archive "example.test/streambus-operator:$version" "$state/operator" '["/usr/local/bin/streambus-operator"]'
  fi
  cp "$root/bin/busybox" "$state/pause/sleep"
  archive example.test/pause:1 "$state/pause" '["/sleep", "2147483647"]'
  rm -r "$root" "$state/operator"
  CLUSTER_STAGE=run_cluster exec unshare --net --uts --ipc "$self" "$@"
}

# run_cluster is the first process of the PID namespace.
run_cluster() {
  export PATH="$tools/conda/bin:$tools/deb/usr/bin:$tools/deb/usr/sbin:$PATH" KUBECONFIG="$state/kubeconfig" KUBECACHEDIR="$state/cache"
  export HELM_CACHE_HOME="$state/helm" HELM_CONFIG_HOME="$state/helm" HELM_DATA_HOME="$state/helm"
  unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
  pushd "$state" >/dev/null
  create_network
  start_control_plane
  start_nodes
  create_volumes
  await kubectl wait --for condition=Ready "${nodes[@]/#/node/node}" --timeout 5s
  await kubectl --server http://127.0.0.1:8001 get serviceaccount default
  popd >/dev/null
  "$@"
}

# Node N is 10.200.0.1N, and its pods are in 10.244.N.0/24. Services are in 10.96.0.0/16.
create_network() {
  echo 'nameserver 10.200.0.1' >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf
  mount -t tmpfs tmpfs /run
  # The target of a symbolic link may have been in /run.
  [ -e /etc/resolv.conf ] || install -D resolv.conf "$(realpath -m /etc/resolv.conf)"
  ip link set lo up
  ip link add br0 up type bridge
  ip address add 10.200.0.1/24 dev br0
  echo 1 >/proc/sys/net/ipv4/ip_forward
  echo 0 | tee /proc/sys/net/ipv4/conf/{all,br0}/send_redirects >/dev/null
  local i j
  for i in "${nodes[@]}"; do
    ip netns add "node$i"
    ip link add "v$i" master br0 up type veth peer name eth0 netns "node$i"
    ip -n "node$i" address add "10.200.0.1$i/24" dev eth0
    ip -n "node$i" link set eth0 up
    ip -n "node$i" link set lo up
    ip -n "node$i" route add default via 10.200.0.1
    ip route add "10.244.$i.0/24" via "10.200.0.1$i"
    for j in "${nodes[@]}"; do
      [ "$i" = "$j" ] || ip -n "node$i" route add "10.244.$j.0/24" via "10.200.0.1$j"
    done
  done
  ip route add 10.96.0.0/16 via 10.200.0.11
}

start_control_plane() {
  openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=kubernetes -days 30 \
    -addext subjectAltName=IP:10.200.0.1,IP:10.96.0.1,DNS:kubernetes.default.svc 2>log/openssl
  local token
  token="$(openssl rand -hex 16)"
  echo "$token,admin,1,system:masters" >tokens
  install -m 600 /dev/stdin kubeconfig <<EOF
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
users: [{name: admin, user: {token: "$token"}}]
clusters: [{name: test, cluster: {server: "https://10.200.0.1:6443", certificate-authority: $state/cert.pem}}]
EOF
  etcd --data-dir etcd --unsafe-no-fsync &>log/etcd &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.200.0.1 --advertise-address 10.200.0.1 \
    --service-cluster-ip-range 10.96.0.0/16 --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens \
    --authorization-mode RBAC --kubelet-preferred-address-types InternalIP --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file cert.pem --service-account-signing-key-file key.pem &>log/apiserver &
  await kubectl get --raw /readyz
  kubectl proxy --address 127.0.0.1 --port 8001 &>log/kubectl-proxy &
  kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
    --service-account-private-key-file key.pem --flex-volume-plugin-dir "$state/flex" &>log/controller-manager &
  kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 &>log/scheduler &
  # As with kubeadm, answers are cached for 30 seconds, so the name of a replaced pod resolves to its previous address for a while.
  cat >Corefile <<EOF
.:53 {
  bind 10.200.0.1
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG
    ttl 30
  }
  cache 30
}
EOF
  coredns -conf Corefile &>log/coredns &
}

start_nodes() {
  local i image
  for i in "${nodes[@]}"; do
    mkdir "$cgroup/node$i"
    (
      echo 0 >"$cgroup/node$i/cgroup.procs"
      CLUSTER_STAGE=run_node exec nsenter --net="/run/netns/node$i" unshare --mount --uts --cgroup "$self" "$i"
    ) &>"log/node$i" &
  done
  for i in "${nodes[@]}"; do
    await ctr --address "node$i/containerd.sock" version
    for image in images/*; do
      tar -C "$image" -c . | ctr --address "node$i/containerd.sock" --namespace k8s.io images import - >/dev/null
    done
  done
  rm -r images
}

# There is no provisioner. Every node can mount these volumes, like network disks, and none is used twice.
create_volumes() {
  local i
  {
    cat <<EOF
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
EOF
    for i in {1..80}; do
      install -d -m 700 "volumes/$i/lost+found"
      cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume$i}
spec:
  capacity: {storage: 1Ti}
  accessModes: [ReadWriteOnce, ReadWriteMany]
  storageClassName: local
  local: {path: $state/volumes/$i}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
EOF
    done
  } | kubectl create -f - >/dev/null
}

# run_node N runs containerd, a kubelet and kube-proxy.
run_node() {
  local i="$1" dir="$state/node$1" setting
  mkdir -p "$dir"/{cni,sysctl,lib,log}
  cd "$dir"
  echo "node$i" >/proc/sys/kernel/hostname
  mount -t sysfs sysfs /sys
  mount -t cgroup2 none /sys/fs/cgroup
  mount -t tmpfs tmpfs /run
  mount --bind lib /var/lib
  mount --bind log /var/log
  mount --bind /dev/null /dev/kmsg
  # The kubelet requires these settings, which would apply to the whole machine. It gets private files instead.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"sysctl/${setting##*/}"
    mount --bind "sysctl/${setting##*/}" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /
  echo 1 >/proc/sys/net/ipv4/ip_forward
  cat >cni/10.conflist <<EOF
{"cniVersion": "0.4.0", "name": "pods",
 "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.$i.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
EOF
  # No component lowers its OOM score, which root in a container may not do.
  cat >containerd.toml <<EOF
version = 2
root = "$dir/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[grpc]
address = "$dir/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "example.test/pause:1"
restrict_oom_score_adj = true
disable_cgroup = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$tools/deb/usr/lib/cni"
conf_dir = "$dir/cni"
EOF
  cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$dir/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.200.0.1]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: 20000
failSwapOn: false
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
evictionHard: {nodefs.available: "0%"}
imageGCHighThresholdPercent: 100
volumePluginDir: $dir/flex
EOF
  containerd --config containerd.toml &>"$state/log/containerd$i" &
  await ctr --address containerd.sock version
  kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.200.0.1$i" --node-labels "topology.kubernetes.io/zone=zone$i" \
    --housekeeping-interval 60s &>"$state/log/kubelet$i" &
  await kubectl get node "node$i"
  kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 &>"$state/log/kube-proxy$i" &
  wait
}

"${CLUSTER_STAGE:-supervise}" "$@"
