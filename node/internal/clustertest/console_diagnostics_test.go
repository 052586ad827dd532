package clustertest

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestConsoleShowsAndSetsLogLevels(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.expect("GET /diagnostics/log", "", 200, `"Level">INFO</td>`)
		for _, node := range []string{"1", "all"} {
			status, response := u.post("/diagnostics/log", "node", node, "level", "WARN")
			u.expectPage(status, response, 200, `"Level">WARN</td>`)
			n.options.Config.SetLevel(0)
		}
		status, response := u.post("/diagnostics/log", "node", "1", "level", "LOUD")
		u.expectPage(status, response, 400, "not a supported log level", `"Level">INFO</td>`)
		status, response = u.post("/diagnostics/log", "node", "7", "level", "WARN")
		u.expectPage(status, response, 400, "unknown broker")
	})
}

// The page shows what clients would find, including addresses that they cannot reach.
func TestConsoleShowsListenerReachability(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		free, err := bubble.Net(t).Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		closed := free.Addr().String()
		_, u := startAPI(t, "listeners=GOOD://127.0.0.1:0,LOGIN://127.0.0.1:0,LOST://127.0.0.1:0", "listener.security.protocol.map=GOOD:PLAINTEXT,LOGIN:SASL_PLAINTEXT,LOST:PLAINTEXT",
			"advertised.listeners=LOST://"+closed, "inter.broker.listener.name=GOOD", "sasl.enabled.mechanisms=SCRAM-SHA-512", "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]", "audit.file=audit.log")
		free.Close() // any earlier, a listener of the node could get the port
		u.user, u.password = "admin", "admin-secret"
		page := u.must("GET /diagnostics/listeners", "")
		for _, text := range []string{
			"broker 1 of this cluster answers there", "Broker 1, LOST at " + closed + ": connection to " + closed + " refused", "check that the broker runs",
			"streambus doctor -b 127.0.0.1:",
		} {
			if !strings.Contains(page, text) {
				t.Errorf("%q is missing in %s", text, page)
			}
		}
		if n := strings.Count(page, "broker 1 of this cluster answers there"); n != 2 {
			t.Errorf("%d listeners are said to be well, want GOOD and LOGIN", n)
		}
		if events := u.must("GET /v1/audit?events=login.failed", ""); !strings.Contains(events, `"events":[]`) {
			t.Errorf("to look at the listeners counts as a login that has failed: %s", events)
		}
	})
}

func TestConsoleServesDiagnosticBundle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.expect("GET /diagnostics/bundle", "", 200, "streambus debug bundle --admin=http://"+u.address)
		status, response := u.post("/diagnostics/bundle", "seconds", "31")
		u.expectPage(status, response, 400, "not between 0 and 30")
		u.header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
		resp := u.open("POST /diagnostics/bundle", strings.NewReader(url.Values{"seconds": {"0"}}.Encode()))
		defer resp.Body.Close()
		if name := resp.Header.Get("Content-Disposition"); !strings.HasPrefix(name, `attachment; filename="streambus-bundle-`) {
			t.Errorf("it is called %s", name)
		}
		zip, err := gzip.NewReader(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		found := map[string]bool{}
		for files := tar.NewReader(zip); ; {
			f, err := files.Next()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			found[f.Name] = true
		}
		for _, name := range []string{"cluster.json", "node-1/log.txt", "node-1/heap.pprof", "node-1/goroutineleak.txt"} {
			if !found["streambus-bundle/"+name] {
				t.Errorf("%s is not among %v", name, found)
			}
		}
	})
}

// A user without the permission for a page sees no link to it, and a direct request is rejected.
func TestConsoleDiagnosticsRequirePermission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
		admin, bob := u, u
		admin.user, admin.password = "admin", "admin-secret"
		bob.user, bob.password = "bob", "bob-secret"
		admin.must("POST /v1/acls", `{"cluster":true,"allowPrincipals":["bob"],"operations":["describe"]}`)
		for _, page := range []string{"/diagnostics/log", "/diagnostics/bundle"} {
			link := `<a href="` + page + `"`
			admin.expect("GET /diagnostics", "", 200, link)
			if response := bob.must("GET /diagnostics", ""); strings.Contains(response, link) {
				t.Errorf("%s is offered to bob", page)
			}
		}
		bob.expect("GET /diagnostics/log", "", 403, "CLUSTER_AUTHORIZATION_FAILED")
		status, response := bob.post("/diagnostics/log", "node", "1", "level", "ERROR")
		bob.expectPage(status, response, 403, "CLUSTER_AUTHORIZATION_FAILED")
		status, response = bob.post("/diagnostics/bundle", "seconds", "0")
		bob.expectPage(status, response, 403, "ALTER permission on the cluster")
		admin.expect("GET /diagnostics/log", "", 200, `"Level">INFO</td>`)
	})
}
