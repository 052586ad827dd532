# Where setup.sh installs Keycloak.
source "$(dirname "${BASH_SOURCE[0]}")/../cache.sh"

keycloak_folder() { cached keycloak "$drivers/keycloak/pom.xml"; }

keycloak_works() { [ -f "$(keycloak_folder)/complete" ]; }

# keycloak_install FOLDER also runs Keycloak's build step, which each start would otherwise repeat.
keycloak_install() {
  fetch_jars "$drivers/keycloak/pom.xml" "$1" &&
    tar -xzf "$1"/keycloak-*.tar.gz -C "$1" --strip-components=1 && rm "$1"/keycloak-*.tar.gz &&
    "$1/bin/kc.sh" build --db=dev-file &&
    touch "$1/complete"
}
