package arch

import (
	"slices"
	"strings"
	"testing"
)

// lines says how high each package stands. A package imports only packages of lower lines, so neighbours on a line never
// import each other and nothing calls upward. A package that is not named stands with its nearest named parent.
var lines = map[string]int{
	"cmd/streambus":                  9,
	"test/sim":                       9,
	"embedded":                       9,
	"docs/examples":                  9,
	"node":                           8,
	"admin":                          7,
	"admin/telemetry":                7,
	"migration/link":                 7,
	"admin/bench":                    7,
	"admin/cli":                      7,
	"broker":                         6,
	"backup":                         6,
	"admin/operations":               6,
	"coordinator":                    5,
	"coordinator/txns/markerchannel": 5,
	"groups/cluster":                 5,
	"coordinator/shares/persister":   5,
	"coordinator/shares/leader":      5,
	"coordinator/shares/deadletter":  5,
	"controller/quorum":              5,
	"backup/internal/gc":             4,
	"partition":                      4,
	"migration/kafkaimport":          4,
	"partition/replication":          3,
	"groups":                         3,
	"coordinator/shares":             3,
	"coordinator/txns":               3,
	"controller":                     3,
	"controller/balance":             3,
	"objstore/tier":                  3,
	"groups/format":                  2,
	"log":                            2,
	"objstore/timeline":              2,
	"partition/interbroker":          2,
	"security":                       2,
	"admin/api/streambus":            1, // generated messages and clients, which know nothing else
	"objstore":                       1,
	"kafkaproto":                     1,
	"internal/config":                1,
	"internal":                       0,
	"security/kerberos":              1,

	// These parts of the broker know neither partitions nor the packages that serve connections.
	"broker/internal/fetchsession": 4,
	"broker/internal/fairshare":    3,
	"broker/internal/clientquota":  3,
	"broker/internal/connlimit":    2,

	"admin/registry":                6,
	"admin/registry/internal/state": 3,
	"controller/topicconfig":        2,

	"migration/link/wire":  2,
	"internal/health":      1,
	"internal/health/jobs": 0,

	"test/bench":              9,
	"admin/internal/delivery": 1,
	"admin/internal/plans":    1,
	"admin/bundle":            1,
	"internal/schema":         1,
	"security/mskiam":         1,

	"objstore/diskless":    3,
	"objstore/diskless/gc": 4,

	"iceberg":          5,
	"iceberg/internal": 3, // tables and file formats, which know neither partitions nor the controller
}

// outside are the packages that no production code may import, with the reason.
var outside = map[string]string{
	"test/arch":                   "it is tests only",
	"test/sim/internal/modeltest": "it is tests only",
	"docs":                        "it is tests only",

	"admin/internal/amplification": "it is tests only",

	"internal/testing/testwait":     "it is for tests only",
	"internal/testing/badbatch":     "it is for tests only",
	"internal/testing/kerberostest": "it is for tests only",
	"internal/testing/msktest":      "it is for tests only",
	"internal/testing/bubble":       "it is for tests only",
	"internal/testing/docfigure":    "it is for tests only",
	"internal/testing/faultynet":    "it is for tests only",
	"internal/testing/steppedclock": "it is for tests only",
	"node/internal/clustertest":     "it is tests only",
	"node/internal/uptimetest":      "it is tests only",
	"node/internal/quorumtest":      "it is for tests only",
	"internal/testing/selecttests":  "the Makefile runs it",
}

// servers are the entries of lines that make up a node's data and metadata paths. controller/balance and controller/topicconfig are not
// among them: they only compute placements and check properties, which clients do too.
var servers = []string{
	"admin/registry", "backup", "broker", "partition", "partition/replication", "partition/interbroker", "log", "controller", "controller/quorum",
}

// forbidden are edges that the lines would allow, with the reason why they are broken rules all the same. from includes all subpackages.
// to has entries of lines, which include the subpackages that have no entry of their own.
var forbidden = []struct {
	from   string
	to     []string
	reason string
}{
	{"log", []string{"internal/config"}, "the engine takes an Options struct; node maps configuration to it, so the engine can be used and tested without any"},
	{"broker/internal/fetchsession", []string{"controller"}, "a session outlives its client, so it must not keep a metadata image"},
	{"admin/operations", servers, "the operations speak only the Kafka protocol, so that they work on Apache Kafka too"},
	{"admin/cli", servers, "the commands speak only the Kafka protocol, so that they work on Apache Kafka too"},
	{"admin/bench", servers, "the load driver is a client of any broker"},
	{"migration/link", []string{"admin/operations"}, "messages that both need belong in migration/link/wire"},
	{"admin/telemetry", []string{"admin/operations"}, "servers do not depend on their clients"},
	{"node/internal", []string{"admin/operations"}, "servers do not depend on their clients"},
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
		if within(s.pkg, f.from) && slices.Contains(f.to, toFamily) {
			t.Errorf("%s: %s imports %s: %s", s.path, from, to, f.reason)
		}
	}
}

func TestForbiddenEdgesNameEntriesOfLines(t *testing.T) {
	for _, f := range forbidden {
		for _, to := range f.to {
			if _, ok := lines[to]; !ok {
				t.Errorf("the edge from %s to %s forbids nothing, because %s has no entry in lines", f.from, to, to)
			}
		}
	}
}

// TestOnlyCommandsImportTerminalCode also covers the packages that are outside the lines.
func TestOnlyCommandsImportTerminalCode(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || within(s.pkg, "cmd") || within(s.pkg, "admin/cli") {
			continue
		}
		for _, im := range s.imports() {
			if within(im, module+"/admin/cli") {
				t.Errorf("%s imports %s, which is the terminal's code: move what both need to admin/operations", s.path, im)
			}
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

// folders lists the top-level folders from the top down. A folder imports only those on later lines.
var folders = strings.Split(`cmd docs test
embedded
node
admin
migration
broker
coordinator backup iceberg
groups partition
objstore
controller log
security
kafkaproto
internal`, "\n")

func TestTopLevelFoldersImportDownward(t *testing.T) {
	folder := func(pkg string) (name string, line int) {
		name, _, _ = strings.Cut(pkg, "/")
		return name, slices.IndexFunc(folders, func(line string) bool { return slices.Contains(strings.Fields(line), name) })
	}
	for _, s := range sources(t) {
		from, fromLine := folder(s.pkg)
		if fromLine < 0 {
			t.Errorf("%s: %s/ is not in the list of top-level folders", s.path, from)
		}
		for _, im := range s.imports() {
			pkg, ours := strings.CutPrefix(im, module+"/")
			to, toLine := folder(pkg)
			if ours && !s.test && to != from && toLine <= fromLine {
				t.Errorf("%s imports %s, but %s/ is not below %s/", s.path, pkg, to, from)
			}
		}
	}
}
