#!/usr/bin/env bash
# Installs what the tests need beside the runtimes: Go, and the JDK, Maven, Node.js and Python of drivers/cache.sh. Debian's are too old.
#
#   setup.sh gate    for `make test-gate`: kcat, apt's package lists (the tests' real input), strace, systemd, Chromium,
#                    Kerberos, slapd, the newest Java client, confluent-kafka and the Iceberg readers
#   setup.sh [all]   for `make test-all`: also Prometheus, Docker, rpm, XFS, Samba, PostgreSQL, Keycloak, HAProxy, nginx and the other libraries that drivers/ pins; Spark only with COMPAT_FULL=1
#
# Libraries go into the user's cache directory.
# System packages are installed only as root on a Debian. What is missing afterwards is named, and the tests that need it
# are skipped; with CI=true that is a failure. It runs on macOS's bash 3.2 too.
set -euo pipefail
tier="${1:-all}"
case "$tier" in
  gate | all) ;;
  *) echo "usage: $0 [gate|all]" >&2 && exit 2 ;;
esac
cd "$(dirname "${BASH_SOURCE[0]}")"
source drivers/containers/folders.sh
source drivers/iceberg/folders.sh
source drivers/keycloak/folders.sh
source drivers/registry/folders.sh

missing_tools() {
  command -v kcat >/dev/null || echo kcat
  command -v curl >/dev/null || echo curl
  command -v jq >/dev/null || echo jq
  command -v ip >/dev/null || echo iproute2
  [ -x /usr/sbin/krb5kdc ] || echo krb5-kdc
  [ -x /usr/sbin/kadmin.local ] || echo krb5-admin-server
  [ -x /usr/sbin/slapd ] || echo slapd
  command -v ldapmodify >/dev/null || echo ldap-utils
  command -v kinit >/dev/null || echo krb5-user
  compgen -G '/usr/lib/*/sasl2/libgssapiv2.so' >/dev/null || echo libsasl2-modules-gssapi-mit
  command -v strace >/dev/null || echo strace
  command -v openssl >/dev/null || echo openssl
  [ -x /sbin/mkfs.ext4 ] || echo e2fsprogs
  command -v chromium >/dev/null || echo chromium
  command -v systemd-analyze >/dev/null || echo systemd
  if [ "$tier" = gate ]; then return; fi
  [ -x /sbin/mkfs.xfs ] || echo xfsprogs
  [ -x /usr/sbin/samba ] && [ -x /usr/sbin/winbindd ] || echo samba-ad-dc
  [ -d /usr/share/samba/setup/ad-schema ] || echo samba-ad-provision
  command -v ldbadd >/dev/null || echo ldb-tools
  compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || command -v initdb >/dev/null || echo postgresql
  [ -x /usr/sbin/haproxy ] || echo haproxy
  [ -x /usr/sbin/nginx ] || echo nginx-light
  command -v cc >/dev/null || echo gcc libc6-dev
  command -v promtool >/dev/null || echo prometheus
  command -v rpm >/dev/null || echo rpm
  command -v dockerd >/dev/null || echo docker.io
  command -v docker-compose >/dev/null || echo docker-compose
}

# version_of COMMAND...: the version that a program reports, or nothing if it does not run.
version_of() {
  local output
  output="$("$@" 2>/dev/null)" || return 0
  if [[ $output =~ [0-9]+(\.[0-9]+)* ]]; then echo "${BASH_REMATCH[0]}"; fi
}

# require NAME VERSION COMMAND...: ends the set-up if the command reports an older version. A missing runtime only leaves its tests out,
# but an old one would fail them for no visible reason.
require() {
  local name="$1" needed="$2" found
  shift 2
  found="$(version_of "$@")"
  if [ -z "$found" ]; then
    left_out+=("$name $needed ($1 in PATH)")
  elif [ "$(printf '%s\n' "$needed" "$found" | sort -t. -k1,1n -k2,2n | sed -n 1p)" != "$needed" ]; then
    echo "setup: the tests need $name $needed or later, but $(command -v "$1") is $found" >&2
    exit 1
  fi
}

# The lists are there if apt knows more than what is installed.
has_lists() {
  [ "$(apt-cache dumpavail 2>/dev/null | head -c 1000000 | wc -c)" -ge 1000000 ]
}

# quietly WHAT COMMAND...: says what is done, and what the command printed if it fails.
quietly() {
  local what="$1" log status=0
  shift
  echo "setup: $what"
  log="$(mktemp)"
  "$@" >"$log" 2>&1 || status=$?
  if [ "$status" != 0 ]; then tail -n 40 "$log"; fi
  rm -f "$log"
  return "$status"
}

apt_install() {
  export DEBIAN_FRONTEND=noninteractive
  quietly "apt-get update" apt-get update -qq || return 1
  [ $# -eq 0 ] || quietly "apt-get install $*" apt-get install -y -qq --no-install-recommends "$@"
}

# into FOLDER COMMAND...: the command, which gets a folder to fill as its last argument; the whole folder then appears at
# once, so that a set-up that was cut short leaves nothing half done.
into() {
  local folder="$1" half
  shift
  mkdir -p "$cache_root"
  half="$(mktemp -d "$cache_root/half-XXXXXX")"
  if "$@" "$half"; then
    rm -rf "$folder"
    mv -T "$half" "$folder" 2>/dev/null || mv "$half" "$folder"
  else
    rm -rf "$half"
    return 1
  fi
}

# An environment breaks when the Python that it was made with goes, so it is asked.
python_works() {
  [ -f "$(python_folder)/complete" ] && "$(python_folder)/bin/python" -c '' 2>/dev/null
}

python_install() {
  "python$python_version" -m venv "$1" &&
    "$1/bin/python" -m pip install -q --disable-pip-version-check --only-binary :all: --no-deps -r drivers/python/requirements.txt &&
    "$1/bin/python" -B -c 'import aiokafka, confluent_kafka, kafka, lz4.frame, snappy, zstandard' &&
    touch "$1/complete"
}

node_works() { [ -f "$(node_folder)/complete" ]; }

node_install() {
  cp drivers/node/package.json drivers/node/package-lock.json "$1" &&
    npm ci --prefix "$1" --ignore-scripts --no-audit --no-fund --loglevel=error &&
    touch "$1/complete"
}

# axe-core looks for what keeps people out of a page. oidc-provider is the identity provider of the single sign-on test.
browser_works() { [ -f "$(browser_folder)/complete" ]; }

browser_install() {
  cp drivers/browser/package.json "$1" && npm install --prefix "$1" --ignore-scripts --no-audit --no-fund --loglevel=error && touch "$1/complete"
}

# fetch_jars POM FOLDER. The validate phase checks the versions of Java and Maven.
fetch_jars() { mvn -q -B -f "$1" validate dependency:copy-dependencies "-DoutputDirectory=$2"; }

compile_java() { javac --release "$jdk_version" -nowarn "$@"; }

java_works() { [ -f "$(java_folder "$1")/complete" ]; }

java_install() {
  local version="$1" folder="$2"
  fetch_jars "drivers/java/kafka-clients-$version.xml" "$folder/jars" &&
    compile_java -d "$folder/classes" -cp "$folder/jars/*" \
      drivers/java/src/*.java "drivers/java/src-$(java_api "$version")"/*.java &&
    jar cf "$folder/jars/driver.jar" -C "$folder/classes" . && rm -r "$folder/classes" &&
    touch "$folder/complete"
}

# java_archive VERSION keeps what a JVM makes of the classes that a driver loads, so that each of the many starts costs less.
# It can only be made where the jars will lie, and fits only the build of the JVM that made it. Without it the drivers run as well.
java_archive() {
  local folder jvm
  folder="$(java_folder "$1")"
  if [ ! -f "$folder/complete" ] || ! jvm="$(java --version 2>/dev/null)"; then return; fi
  if [ -f "$folder/driver.jsa" ] && [ "$jvm" = "$(cat "$folder/driver.jvm" 2>/dev/null)" ]; then return; fi
  rm -f "$folder/driver.jsa"
  echo "$jvm" >"$folder/driver.jvm"
  printf '%s\n' '{"id":1,"op":"join","group":"g","topics":["t"],"session_timeout_ms":6000}' '{"id":2,"op":"quit"}' |
    timeout 60 java "${java_flags[@]}" -XX:ArchiveClassesAtExit="$folder/driver.jsa" -cp "$(java_classpath "$folder")" \
      Driver --bootstrap 127.0.0.1:1 --client "kafka-clients-$1" >/dev/null 2>&1 || true
}

# Testcontainers, by which other languages start the image.
containers_work() { [ -f "$(containers_folder "$1")/complete" ]; }

containers_java() {
  fetch_jars drivers/containers/java/pom.xml "$1/jars" &&
    compile_java -d "$1/classes" -cp "$1/jars/*" drivers/containers/java/Containers.java &&
    jar cf "$1/jars/containers.jar" -C "$1/classes" . && rm -r "$1/classes" &&
    touch "$1/complete"
}

containers_python() {
  "python$python_version" -m venv "$1" &&
    "$1/bin/python" -m pip install -q --disable-pip-version-check --only-binary :all: --no-deps -r drivers/containers/python/requirements.txt &&
    touch "$1/complete"
}

containers_node() {
  cp drivers/containers/node/package.json drivers/containers/node/package-lock.json "$1" &&
    npm ci --prefix "$1" --ignore-scripts --no-audit --no-fund --loglevel=error &&
    touch "$1/complete"
}

registry_works() { [ -f "$(registry_folder "$1")/complete" ]; }

registry_install() {
  local language="$1" folder="$2"
  case "$language" in
    python) "python$python_version" -m venv "$folder" &&
      "$folder/bin/python" -m pip install -q --disable-pip-version-check --only-binary :all: --no-deps --no-compile -r drivers/registry/requirements.txt ;;
    node) cp drivers/registry/package*.json "$folder" && npm ci --prefix "$folder" --ignore-scripts --no-audit --no-fund --loglevel=error ;;
    go) CGO_ENABLED=1 go -C drivers/registry/go build -o "$folder/driver" . ;; # the serializers import librdkafka's binding
    java) fetch_jars drivers/registry/pom.xml "$folder/jars" &&
      compile_java -d "$folder/classes" -cp "$folder/jars/*" drivers/registry/Driver.java ;;
  esac && touch "$folder/complete"
}

iceberg_works() { [ -f "$(iceberg_folder "$1")/complete" ]; }

iceberg_install() {
  local reader="$1" folder="$2"
  case "$reader" in
    python | engines) "python$python_version" -m venv "$folder" &&
      "$folder/bin/python" -m pip install -q --disable-pip-version-check --only-binary :all: --no-deps -r "drivers/iceberg/${reader/python/requirements}.txt" ;;
    *) fetch_jars "drivers/iceberg/$reader.xml" "$folder/jars" &&
      compile_java -d "$folder/classes" -cp "$folder/jars/*" drivers/iceberg/{ReaderDriver,"$(iceberg_class "$reader")"}.java ;;
  esac && touch "$folder/complete"
}

# What the examples in other languages need.
greetings_work() { [ -f "$(greetings_folder "$1")/complete" ]; }

greetings_install() {
  local language="$1" folder="$2"
  case "$language" in
    python) "python$python_version" -m venv "$folder" && "$folder/bin/python" -m pip install -q --disable-pip-version-check --only-binary :all: -r "$greetings/requirements.txt" ;;
    node) cp "$greetings/package.json" "$folder" && npm install --prefix "$folder" --ignore-scripts --no-audit --no-fund --loglevel=error ;;
    java) cp "$greetings/pom.xml" "$greetings/Greetings.java" "$folder" &&
      mvn -q -B -f "$folder/pom.xml" "-Dprotos=$(realpath "$protos")" compile dependency:copy-dependencies "-DoutputDirectory=$folder/jars" ;;
  esac && touch "$folder/complete"
}

left_out=()

# have WHAT CHECK... -- INSTALL...: installs what the check does not find, or notes that it is left out.
have() {
  local what="$1" check=()
  shift
  while [ "$1" != -- ]; do
    check+=("$1")
    shift
  done
  shift
  if "${check[@]}"; then return; fi
  quietly "$what" "$@" && "${check[@]}" || left_out+=("$what")
}

require Java "$jdk_version" java --version
require JDK "$jdk_version" javac --version
require Maven "$maven_version" mvn --version
require Node.js "$node_version" node --version
require Python "$python_version" "python$python_version" --version

missing=($(missing_tools))
lists=yes
if command -v apt-get >/dev/null; then has_lists || lists=no; fi
if [ ${#missing[@]} -gt 0 ] || [ "$lists" = no ]; then
  if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    apt_install "${missing[@]}" || echo "setup: apt-get failed"
  fi
fi
left_out+=($(missing_tools))

if [ "$tier" = gate ]; then java_versions="${java_versions%% *}"; fi
have "the Python clients" python_works -- into "$(python_folder)" python_install
have "axe-core and oidc-provider" browser_works -- into "$(browser_folder)" browser_install
have "the JavaScript clients" node_works -- into "$(node_folder)" node_install
for version in $java_versions; do
  have "kafka-clients $version" java_works "$version" -- into "$(java_folder "$version")" java_install "$version"
  java_archive "$version"
done
have "the schema registry client for python" registry_works python -- into "$(registry_folder python)" registry_install python
for reader in python java ${COMPAT_FULL:+spark}; do
  have "the Iceberg reader for $reader" iceberg_works "$reader" -- into "$(iceberg_folder "$reader")" iceberg_install "$reader"
done
if [ "$tier" = all ]; then
  for language in java python node; do
    have "testcontainers for $language" containers_work "$language" -- into "$(containers_folder "$language")" "containers_$language"
  done
  have "Polars and chdb" iceberg_works engines -- into "$(iceberg_folder engines)" iceberg_install engines
  have "Keycloak" keycloak_works -- into "$(keycloak_folder)" keycloak_install
  for language in node go java; do
    have "the schema registry client for $language" registry_works "$language" -- into "$(registry_folder "$language")" registry_install "$language"
  done
  for language in python node java; do
    have "gRPC for the examples in $language" greetings_work "$language" -- into "$(greetings_folder "$language")" greetings_install "$language"
  done
fi

if [ ${#left_out[@]} -gt 0 ]; then
  printf 'setup: not installed, so the tests that need it are skipped: %s\n' "${left_out[@]}"
  if [ "${CI:-}" = true ]; then
    echo "setup: CI=true, and nothing may be skipped"
    exit 1
  fi
fi
