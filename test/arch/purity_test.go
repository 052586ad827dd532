package arch

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// pure packages decide and never act, and so do the packages in their folders: what they are told is all they know. That is
// what lets a text script test a whole rebalance and a seed repeat a whole cluster.
var pure = []string{"partition/replication", "groups", "coordinator/shares", "coordinator/txns", "controller", "controller/balance", "security", "objstore/tier", "migration/kafkaimport", "internal/machine", "controller/lease", "internal/health/diagnosis", "internal/concurrency/backoff", "internal/concurrency/ratelimit", "internal/health", "broker/internal/standby", "broker/internal/connlimit", "node/internal/replicacheck/compare", "partition/internal/slowdisk", "partition/internal/ackclaim"}

// pureLogParts are the pure packages of the storage engine. They may import each other, but neither the engine nor its other parts.
var pureLogParts = []string{
	"log/internal/compaction", "log/internal/format", "log/internal/indexkey", "log/internal/leaderepoch", "log/internal/producer",
	"log/internal/catalog", "log/internal/stored", "log/internal/varint",
}

// impure packages stand in the folder of a pure one and act all the same, with the reason.
var impure = map[string]string{
	"controller/requester":           "it passes a value in a context",
	"internal/health/jobs":           "running jobs report to it",
	"security/mskiam":                "it signs requests with the host's credentials",
	"security/openid":                "it fetches the endpoints of a provider",
	"coordinator/txns/markerchannel": "it carries markers and questions between nodes",
	"groups/cluster":                 "it shows the controller's metadata to groups, which can't see it",
	"coordinator/shares/persister":   "it carries the state of share groups between nodes",
	"coordinator/shares/deadletter":  "it writes dead letters to topics",
	"coordinator/shares/leader":      "it gives the records of partitions to members of share groups",
	"security/audit":                 "it writes the file of what happened",
	"security/certs":                 "it reads the files of certificates, and looks at them again",
	"security/nodes":                 "it encrypts the connections between nodes",
	"security/jwks":                  "it fetches the keys of an issuer of tokens",
	"security/kerberos":              "it reads keytabs and obtains tickets from a KDC",
	"objstore/timeline":              "it reads and writes timeline descriptors in an object store",
	"objstore/tier/remotelog":        "it carries logs to an object store and back",
	"migration/kafkaimport/disk":     "it reads and writes the directories of Apache Kafka",
	"controller/quorum":              "it drives the controller's machine: it has raft, its stores and its connections",
}

// isPure tells whether a package or one that it stands in is pure.
func isPure(pkg string) bool {
	if _, ok := impure[pkg]; ok {
		return false
	}
	return slices.Contains(pureLogParts, pkg) || slices.ContainsFunc(pure, func(p string) bool { return pkg == p || strings.HasPrefix(pkg, p+"/") })
}

// impureImports are packages that a pure one has no use for but to reach outside or to share state.
var impureImports = map[string]string{
	"sync": "locks", "sync/atomic": "shared state", "os": "the machine", "net": "sockets", "math/rand": "randomness",
	"math/rand/v2": "randomness", "crypto/rand": "randomness", "io/ioutil": "files", "os/exec": "processes",
	"os/signal": "signals", "context": "cancellation: whoever waits has it", "runtime": "the machine", "log": "output", "log/slog": "output",
	module + "/internal/system/env": "the door to the outside", module + "/log": "storage", module + "/partition/interbroker": "other nodes", module + "/objstore": "object stores",
}

// impureCalls are functions of packages that are pure else.
var impureCalls = map[string][]string{
	"time": {"Now", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick", "Since", "Until"},
	"fmt":  {"Print", "Println", "Printf", "Scan", "Scanln", "Scanf"},
}

func TestPurePackagesReachNothing(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || !isPure(s.pkg) {
			continue
		}
		for _, im := range s.imports() {
			if what, ok := impureImports[im]; ok {
				t.Errorf("%s imports %s (%s): package %s is pure", s.path, im, what, s.pkg)
			}
			storage := strings.HasPrefix(im, module+"/log/") && !slices.Contains(pureLogParts, strings.TrimPrefix(im, module+"/"))
			if strings.HasPrefix(im, "net/") && im != "net/netip" || storage {
				t.Errorf("%s imports %s: package %s is pure", s.path, im, s.pkg)
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if what := impurity(n); what != "" {
				t.Errorf("%s: %s: package %s is pure", s.at(n), what, s.pkg)
			}
			return true
		})
	}
}

// impurity names what makes a node impure, or nothing.
func impurity(n ast.Node) string {
	switch n := n.(type) {
	case *ast.GoStmt:
		return "a goroutine"
	case *ast.ChanType:
		return "a channel"
	case *ast.SelectStmt:
		return "a select"
	case *ast.SendStmt:
		return "a send"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			return "a receive"
		}
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok && x.Obj == nil && slices.Contains(impureCalls[x.Name], n.Sel.Name) {
			return x.Name + "." + n.Sel.Name
		}
	}
	return ""
}
