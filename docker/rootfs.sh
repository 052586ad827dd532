#!/usr/bin/env bash
# Lays out the files of the image below docker/rootfs: StreamBus, Debian's static busybox and bash, its CA bundle, and what is in docker/files. Needs Go and a Debian.
# rootfs.sh [FOLDER] [BINARY]: another folder, and a binary that is there already. `make image` passes the linker flags for the commit in STAMP.
set -euo pipefail
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
root="${1:-$here/rootfs}"
binary="${2:-}"

rm -rf "$root"
mkdir -p "$root"/{bin,tmp,usr/bin,usr/local/bin,opt/kafka/bin,opt/bitnami/kafka,home/appuser} "$root"/{etc/kafka/secrets,var/lib/kafka/data,mnt/shared/config}
# A new named volume inherits its owner from the image, so the data directories of the other images must exist.
mkdir -p "$root"/{bitnami/kafka/data,kafka,tmp/kraft-combined-logs,tmp/kafka-logs} "$root"/opt/{kafka/config,bitnami/kafka/config,bitnami/scripts/kafka}
chmod 1777 "$root"/tmp/* # as if any user had created them
chmod 1777 "$root/tmp"
cp -r "$here/files/." "$root"
chmod -R a+rX "$root/etc"
chmod a+x "$root/bin/"* "$root"/etc/{kafka,confluent}/docker/* "$root/usr/local/bin/"*
echo 'root:x:0:0:root:/root:/bin/bash
appuser:x:1000:1000:appuser:/home/appuser:/bin/bash' >"$root/etc/passwd"
echo 'root:x:0:
appuser:x:1000:' >"$root/etc/group"

if [ -n "$binary" ]; then
  cp "$binary" "$root/usr/local/bin/streambus"
else
  (cd "$here/.." && CGO_ENABLED=0 go build -trimpath -ldflags="-s -w ${STAMP:-}" -o "$root/usr/local/bin/streambus" ./cmd/streambus)
fi

packages="$(mktemp -d)"
trap 'rm -rf "$packages"' EXIT
chmod a+rwx "$packages" # apt downloads as a user of its own
(cd "$packages" && apt-get download -qq busybox-static bash-static ca-certificates >/dev/null && for p in *.deb; do dpkg -x "$p" .; done)
# Debian 12 has these programs in /bin, later releases in /usr/bin.
cp "$(find "$packages" -type f -path '*/bin/busybox')" "$root/bin/busybox"
cp "$(find "$packages" -type f -path '*/bin/bash-static')" "$root/bin/bash"
for name in $("$root/bin/busybox" --list); do
  [ "$name" = busybox ] || [ -e "$root/bin/$name" ] || ln -s busybox "$root/bin/$name"
done
ln -s /bin/env "$root/usr/bin/env"
# For HTTPS to object stores and JWKS endpoints. awk ends each file with a line break.
mkdir -p "$root/etc/ssl/certs"
awk 1 "$packages"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"

# The start scripts of the other images, which custom commands call.
for path in run.sh opt/bitnami/scripts/kafka/run.sh usr/bin/start-kafka.sh; do ln -s /etc/kafka/docker/run "$root/$path"; done
for path in entrypoint.sh opt/bitnami/scripts/kafka/entrypoint.sh __cacert_entrypoint.sh; do ln -s /etc/kafka/docker/entrypoint "$root/$path"; done

# Kafka's tools by all the names and paths by which images have them. Those from client-metrics on only name their replacement.
for tool in topics configs acls consumer-groups console-producer console-consumer broker-api-versions storage \
  cluster get-offsets reassign-partitions leader-election delete-records log-dirs metadata-quorum \
  features transactions groups share-groups streams-application-reset \
  producer-perf-test consumer-perf-test server-start server-stop run-class \
  client-metrics console-share-consumer delegation-tokens dump-log e2e-latency jmx metadata-shell replica-verification \
  share-consumer-perf-test streams-groups verifiable-consumer verifiable-producer verifiable-share-consumer; do
  ln -s /usr/local/bin/streambus "$root/opt/kafka/bin/kafka-$tool.sh"
  ln -s /usr/local/bin/streambus "$root/usr/bin/kafka-$tool"
done
for tool in distributed standalone mirror-maker plugin-path; do
  ln -s /usr/local/bin/streambus "$root/opt/kafka/bin/connect-$tool.sh"
  ln -s /usr/local/bin/streambus "$root/usr/bin/connect-$tool"
done
ln -s streambus "$root/usr/local/bin/cub"
ln -s /opt/kafka/bin "$root/opt/bitnami/kafka/bin"
