package arch

import (
	"slices"
	"strings"
	"testing"
)

// publicPackages are the packages that other modules can import, apart from generated ones. Their exported names can never be removed
// (`make api-check`), so add one only if users need it.
var publicPackages = strings.Fields(`
	admin admin/api admin/api/streambus/v1 admin/proxy admin/rest admin/rpc admin/schemas admin/ui backup balance bench broker
	broker/gateway cli cli/debug cli/doctor cli/kafkatools config controller controller/quorum docs embedded embedded/streambustest
	groups groups/assign groups/classic groups/cluster groups/consumer groups/epochs groups/format groups/share groups/streams
	groups/topics kafkaproto link log node objstore partition peer replication security security/audit security/certs security/jwks
	security/nodes shard shares shares/delivery shares/leader shares/letters shares/persister sim takeover takeover/disk
	takeover/kafkatest telemetry telemetry/catalog telemetry/history telemetry/lag telemetry/recent telemetry/tracing tier
	tier/carrier txns txns/courier
	health iceberg link/wire registry registry/client registry/topicconfig security/kerberos tier/timeline
	diskless diskless/gc
`)

func TestPublicPackagesAreFrozen(t *testing.T) {
	found := map[string]bool{}
	for _, s := range sources(t) {
		if !s.test && s.file.Name.Name != "main" && !slices.Contains(strings.Split(s.pkg, "/"), "internal") {
			found[s.pkg] = true
		}
	}
	for _, pkg := range publicPackages {
		if !found[pkg] {
			t.Errorf("public package %s was removed", pkg)
		}
		delete(found, pkg)
	}
	for pkg := range found {
		t.Errorf("other modules can import the new package %s: move it under an internal/ directory", pkg)
	}
}

func TestNoImportRegistersOnTheDefaultMux(t *testing.T) {
	for _, s := range sources(t) {
		for _, im := range s.imports() {
			if !s.test && s.file.Name.Name != "main" && (im == "net/http/pprof" || im == "expvar") {
				t.Errorf("%s imports %s, which adds unauthenticated routes to every program that embeds StreamBus", s.path, im)
			}
		}
	}
}
