package clustertest

import (
	"net/http"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestProfilesRequireAlterOnCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		get := func(n *Node, path, user, password string) int {
			t.Helper()
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.AdminAddr()+path, nil)
			if user != "" {
				req.SetBasicAuth(user, password)
			}
			resp, err := bubble.HTTPClient(t).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			return resp.StatusCode
		}
		const profile = "/debug/pprof/symbol"
		disk := env.NewMem()
		n := startNode(t, disk, "admin.listener=127.0.0.1:0", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:admin;User:ANONYMOUS", "audit.file=audit.log",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=alice,password=alice-secret]")
		for _, c := range []struct {
			path, user, password string
			want                 int
		}{
			{"/healthz", "", "", 200}, {profile, "", "", 401}, {profile, "admin", "wrong", 401}, {profile, "nobody", "x", 401},
			{profile, "alice", "alice-secret", 403}, {profile, "admin", "admin-secret", 200},
		} {
			if got := get(n, c.path, c.user, c.password); got != c.want {
				t.Errorf("%s of %q: %d, want %d", c.path, c.user, got, c.want)
			}
		}
		if open := startNode(t, env.NewMem(), "admin.listener=127.0.0.1:0"); get(open, profile, "", "") != 200 {
			t.Error("a login is asked for although Kafka's listeners ask for none")
		}
	})
}
