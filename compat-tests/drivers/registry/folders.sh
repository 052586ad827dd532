# Where setup.sh installs the schema registry clients.
source "$(dirname "${BASH_SOURCE[0]}")/../cache.sh"

registry_folder() {
  case "$1" in
    python) cached registry-python "$drivers/registry/requirements.txt" ;;
    node) cached registry-node "$drivers/registry/package-lock.json" ;;
    go) cached registry-go "$drivers"/registry/go/* ;;
    java) cached registry-java "$drivers/registry/pom.xml" "$drivers/registry/Driver.java" ;;
  esac
}
