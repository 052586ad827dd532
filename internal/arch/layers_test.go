package arch

import (
	"strings"
	"testing"
)

// lines says how high each package stands. A package imports only packages of lower lines, so neighbours on a line never
// import each other and nothing calls upward. A package that is not named stands with its nearest named parent.
var lines = map[string]int{
	"cmd/streambus":       9,
	"sim":                 9,
	"embedded":            9,
	"examples":            9,
	"node":                8,
	"admin":               7,
	"telemetry":           7,
	"link":                7,
	"bench":               7,
	"broker":              6,
	"backup":              6,
	"cli":                 6,
	"shard":               5,
	"txns/courier":        5,
	"groups/cluster":      5,
	"shares/persister":    5,
	"shares/leader":       5,
	"shares/letters":      5,
	"controller/quorum":   5,
	"backup/internal/gc":  4,
	"partition":           4,
	"takeover":            4,
	"replication":         3,
	"groups":              3,
	"shares":              3,
	"txns":                3,
	"controller":          3,
	"balance":             3,
	"tier":                3,
	"groups/format":       2,
	"log":                 2,
	"tier/timeline":       2,
	"peer":                2,
	"security":            2,
	"admin/api/streambus": 1, // generated messages and clients, which know nothing else
	"objstore":            1,
	"kafkaproto":          1,
	"config":              1,
	"internal":            0,
	"security/kerberos":   1,

	// These parts of the broker know neither partitions nor the packages that serve connections.
	"broker/internal/fetchsession": 4,
	"broker/internal/fairshare":    3,
	"broker/internal/clientquota":  3,
	"broker/internal/connlimit":    2,

	"registry":                  6,
	"registry/internal/state":   3,
	"registry/internal/formats": 1,
	"registry/topicconfig":      2,

	"link/wire": 2,
	"health":    0,

	"internal/jobs": -1, // health maps their names to checks

	"registry/client": 2,

	"diskless":    3,
	"diskless/gc": 5,

	"iceberg":          5,
	"iceberg/internal": 3, // tables and file formats, which know neither partitions nor the controller
}

// outside are the packages that no production code may import, with the reason.
var outside = map[string]string{
	"internal/arch":          "it is tests only",
	"sim/internal/modeltest": "it is tests only",
	"docs":                   "it is tests only",

	"admin/internal/amplification": "it is tests only",

	"internal/testing/testwait":     "it is for tests only",
	"internal/testing/badbatch":     "it is for tests only",
	"internal/testing/kerberostest": "it is for tests only",
	"internal/testing/msktest":      "it is for tests only",
	"internal/testing/bubble":       "it is for tests only",
	"internal/testing/faultynet":    "it is for tests only",
	"internal/testing/steppedclock": "it is for tests only",
	"node/internal/uptimetest":      "it is tests only",
	"node/internal/quorumtest":      "it is for tests only",
	"internal/testing/selecttests":  "the Makefile runs it",
}

// forbidden are edges that the lines would allow, with the reason why they are broken rules all the same.
var forbidden = []struct{ from, to, reason string }{
	{"log", "config", "the engine takes an Options struct; node maps configuration to it, so the engine can be used and tested without any"},
	{"broker/internal/fetchsession", "controller", "a session outlives its client, so it must not keep a metadata image"},
	{"cli", "broker", "the admin commands speak only the Kafka protocol, so that they work on Apache Kafka too"},
	{"cli", "partition", "the admin commands speak only the Kafka protocol"},
	{"cli", "log", "the admin commands speak only the Kafka protocol"},
	{"cli", "controller", "the admin commands speak only the Kafka protocol"},
	{"link", "cli", "messages that both need belong in link/wire"},
	{"telemetry", "cli", "servers do not depend on the command line"},
	{"node/internal", "cli", "servers do not depend on the command line"},
	{"bench", "broker", "the load driver is a client of any broker"},
	{"bench", "partition", "the load driver is a client of any broker"},
	{"bench", "log", "the load driver is a client of any broker"},
	{"bench", "controller", "the load driver is a client of any broker"},
}

// within reports whether pkg is parent or one of its subpackages.
func within(pkg, parent string) bool { return pkg == parent || strings.HasPrefix(pkg, parent+"/") }

// lineOf finds a package's line by its nearest named parent.
func lineOf(pkg string) (string, int, bool) {
	for p := pkg; p != "." && p != ""; {
		if n, ok := lines[p]; ok {
			return p, n, true
		}
		i := strings.LastIndexByte(p, '/')
		if i < 0 {
			break
		}
		p = p[:i]
	}
	return "", 0, false
}

func TestPackagesImportOnlyLowerLines(t *testing.T) {
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		if _, ok := outside[s.pkg]; ok {
			continue
		}
		from, fromLine, ok := lineOf(s.pkg)
		if !ok {
			t.Errorf("%s: package %s has no line in this test's table: give it one, and docs/ARCHITECTURE.md a word on it", s.path, s.pkg)
			continue
		}
		for _, im := range s.imports() {
			to, ok := strings.CutPrefix(im, module+"/")
			if !ok {
				continue
			}
			checkEdge(t, s, from, fromLine, to)
		}
	}
}

func checkEdge(t *testing.T, s source, from string, fromLine int, to string) {
	t.Helper()
	if reason, ok := outside[to]; ok {
		t.Errorf("%s imports %s: %s", s.path, to, reason)
		return
	}
	toFamily, toLine, ok := lineOf(to)
	if !ok {
		t.Errorf("%s imports %s, which has no line in this test's table", s.path, to)
		return
	}
	if toFamily != from && toLine >= fromLine {
		t.Errorf("%s: %s (line %d) imports %s (line %d): a package imports only lower lines", s.path, from, fromLine, to, toLine)
	}
	for _, f := range forbidden {
		if within(s.pkg, f.from) && within(to, f.to) {
			t.Errorf("%s: %s imports %s: %s", s.path, from, to, f.reason)
		}
	}
}

// TestTopLevelInternalHoldsOnlyFoundations also covers tests, and the packages that are outside the lines.
func TestTopLevelInternalHoldsOnlyFoundations(t *testing.T) {
	for _, s := range sources(t) {
		if !strings.HasPrefix(s.pkg, "internal/") {
			continue
		}
		for _, im := range s.imports() {
			if to, ok := strings.CutPrefix(im, module+"/"); ok && !strings.HasPrefix(to, "internal/") {
				t.Errorf("%s imports %s: the top-level internal/ holds only foundations, so move the package beside its subsystem", s.path, to)
			}
		}
	}
}
