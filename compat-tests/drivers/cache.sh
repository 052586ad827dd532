# Where the drivers' runtimes and libraries lie, sourced by ../setup.sh and by */run. Nothing here starts a process that
# takes long: `run` is on the path of every driver's start.
#
# A folder has the checksum of the files that say what belongs into it in its name, and of the runtimes' versions,
# so a changed version is a new folder.

cache_root="${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/streambus-compat"
drivers="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"

# The runtimes that setup.sh requires. Python is exact, because wheels are built for one version; the others may be newer.
jdk_version=25
maven_version=3.10
node_version=26
python_version="$(<"$drivers/../../.python-version")" # lz4 and pyiceberg have no wheels for 3.15

# cached NAME FILE...: the folder of that name for these files.
cached() {
  local name="$1"
  shift
  printf '%s/%s-%s\n' "$cache_root" "$name" "$(cat - "$@" <<<"$jdk_version $node_version $python_version" | cksum | cut -d' ' -f1)"
}

python_folder() { cached python "$drivers/python/requirements.txt"; }
node_folder() { cached node "$drivers/node/package-lock.json"; }
browser_folder() { cached browser "$drivers/browser/package.json"; }
java_folder() { cached "java-$1" "$drivers/cache.sh" "$drivers/java/kafka-clients-$1.xml" "$drivers"/java/src/*.java "$drivers/java/src-$(java_api "$1")"/*.java; }

# What the examples of gRPC run with, and the classes that are made of the .proto files for Java.
greetings="$drivers/../../docs/examples/greetings"
protos="$drivers/../../admin/api"
greetings_folder() {
  case "$1" in
    python) cached greetings-python "$greetings/requirements.txt" ;;
    node) cached greetings-node "$greetings/package.json" ;;
    java) cached greetings-java "$greetings/pom.xml" "$greetings/Greetings.java" "$protos"/streambus/v1/*.proto ;;
  esac
}

# The versions of kafka-clients that are driven, and the sources that know the calls of each.
java_versions="4.4.0 3.9.1 2.8.2 1.1.1"
java_flags=(-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xshare:auto -Dorg.slf4j.simpleLogger.defaultLogLevel=warn)
# The codecs use JNI and Unsafe. The JVM's own warnings go to standard output by default, where they would break the drivers' protocol.
java_flags+=(--enable-native-access=ALL-UNNAMED --sun-misc-unsafe-memory-access=allow -Xlog:disable -Xlog:all=warning:stderr)
java_classpath() { local IFS=: jars=("$1"/jars/*.jar); echo "${jars[*]}"; } # one by one: the JVM's archive wants it so
java_api() { case "$1" in 1.*) echo old ;; *) echo new ;; esac; }

# missing WHAT: says what is not installed and ends as ../README.md tells.
missing() {
  echo "$1 is not installed: run compat-tests/setup.sh" >&2
  exit 77
}
