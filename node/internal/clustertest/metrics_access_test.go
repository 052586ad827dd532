package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
)

const (
	withAuthorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	scrapeUsers    = "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=secret]\nSCRAM-SHA-512=[name=prometheus,password=secret]"
)

func TestMetricsNeedLoginWhenTheAPIDoes(t *testing.T) {
	for name, c := range map[string]struct {
		settings     []string
		api, metrics int
	}{
		"open":               {nil, 200, 200},
		"open, but required": {[]string{"admin.metrics.authentication=required"}, 200, 401},
		"authorizer":         {[]string{withAuthorizer}, 401, 401},
		"SASL":               {[]string{"listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512"}, 401, 401},
		"secured, but none":  {[]string{withAuthorizer, "admin.metrics.authentication=none"}, 401, 200},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, u := startAPI(t, append(c.settings, scrapeUsers)...)
				u.expect("GET /v1/topics", "", c.api, "")
				text := map[int]string{200: "streambus_partitions", 401: "admin.metrics.authentication=none"}[c.metrics]
				u.expect("GET /metrics", "", c.metrics, text)
				u.user, u.password = "prometheus", "wrong" // an open page ignores it
				u.expect("GET /metrics", "", c.metrics, text)
			})
		})
	}
}

func TestOnlyClusterDescribersSeeNamesOfSecuredNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, anonymous := startAPI(t, withAuthorizer, scrapeUsers, "super.users=User:admin", "audit.file=audit.log")
		admin, scraper := anonymous, anonymous
		admin.user, admin.password = "admin", "secret"
		scraper.user, scraper.password = "prometheus", "secret"
		fill(admin)
		scraper.expect("GET /metrics", "", 403, "User:prometheus needs DESCRIBE")
		admin.must("POST /v1/acls", `{"cluster":true,"allowPrincipals":["prometheus"],"operations":["describe"]}`)
		for range 20 {
			time.Sleep(15 * time.Second)
			scraper.expect("GET /metrics", "", 200, `group="billing",topic="orders"`)
		}
		if logins := admin.must("GET /v1/audit?events=login&filter=prometheus", ""); strings.Count(logins, "User:prometheus") != 1 {
			t.Errorf("five minutes of scrapes are not one audited login: %s", logins)
		}
		for _, path := range []string{
			"/metrics", "/metrics?names=strimzi", "/healthz", "/readyz?caught-up", "/restartz", "/debug/pprof/goroutine?debug=2", "/v1/health", "/v1/metrics",
		} {
			if _, page := anonymous.call("GET "+path, ""); strings.Contains(page, "orders") || strings.Contains(page, "billing") {
				t.Errorf("%s without a login: %.600s", path, page)
			}
		}
	})
}
