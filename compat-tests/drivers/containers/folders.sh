# Where the libraries of these programs lie, sourced by ../../setup.sh and by run.
source "$(dirname "${BASH_SOURCE[0]}")/../cache.sh"
containers="$drivers/containers"

containers_folder() {
  case "$1" in
  java) cached containers-java "$containers/java/pom.xml" "$containers/java/Containers.java" ;;
  python) cached containers-python "$containers/python/requirements.txt" ;;
  node) cached containers-node "$containers/node/package-lock.json" ;;
  esac
}
