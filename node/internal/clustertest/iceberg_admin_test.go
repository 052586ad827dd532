package clustertest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const catalogTables = "/iceberg/v1/namespaces/default/tables"

// startWithWarehouse starts a node whose topics orders and payroll have tables with one row each. The user is admin if there are settings.
func startWithWarehouse(t *testing.T, warehouse string, settings ...string) (*Node, apiUser) {
	t.Helper()
	n := startNode(t, env.System().FS, append([]string{
		"log.dirs=" + t.TempDir(), "admin.listener=127.0.0.1:0", "iceberg.warehouse.url=file://" + warehouse, "iceberg.commit.interval.ms=100",
	}, settings...)...)
	u := apiUser{t: t, address: n.AdminAddr()}
	if len(settings) > 0 {
		u.user = "admin"
		u.password = "secret"
	}
	for _, topic := range []string{"orders", "payroll"} {
		u.must("POST /v1/topics", `{"topic":"`+topic+`","configs":{"iceberg.mode":"key_value"}}`)
		u.must("POST /v1/topics/"+topic+"/records", "first")
		u.awaitText("GET /v1/iceberg?topics="+topic, `"records":1,`)
	}
	return n, u
}

func (u apiUser) awaitText(request, text string) {
	u.t.Helper()
	testwait.NoError(u.t, func() error {
		if status, body := u.call(request, ""); !strings.Contains(body, text) {
			return fmt.Errorf("%s: %d %.2000s, want %s", request, status, body, text)
		}
		return nil
	})
}

func TestIcebergEndpointsWithoutWarehouse(t *testing.T) {
	t.Parallel()
	_, u := startAPI(t)
	u.must("POST /v1/topics", `{"topic":"orders"}`)
	u.expect("GET /iceberg/v1/config", "", 501, "iceberg.warehouse.url")
	u.expect("GET /v1/iceberg", "", 200, `{"topics":[]}`)
	u.expect("GET /v1/iceberg?topics=", "", 400, "empty")
	u.expect("GET /v1/iceberg?topics=missing", "", 404, "UNKNOWN_TOPIC_OR_PARTITION")
	u.expect("GET /v1/iceberg?topics=orders", "", 404, "has no Iceberg table")
	u.expect("GET /topics/orders/iceberg", "", 200, "streambus topic alter orders --config iceberg.mode=key_value")
	if strings.Contains(u.must("GET /metrics", ""), "streambus_iceberg_") {
		t.Error("there are Iceberg metrics")
	}
}

func TestIcebergEndpointsApplyTopicACLs(t *testing.T) {
	t.Parallel()
	_, admin := startWithWarehouse(t, t.TempDir(), "audit.file="+filepath.Join(t.TempDir(), "audit"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"cluster.scram.users=SCRAM-SHA-256=[name=admin,password=secret]\nSCRAM-SHA-256=[name=bob,password=secret]")
	bob := admin
	bob.user = "bob"
	bob.expect("GET /v1/iceberg", "", 200, `{"topics":[]}`)
	admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["describe"]}`)
	for _, path := range []string{catalogTables, "/v1/iceberg"} {
		if body := bob.must("GET "+path, ""); !strings.Contains(body, "orders") || strings.Contains(body, "payroll") {
			t.Errorf("%s: %s", path, body)
		}
	}
	for _, topic := range []string{"payroll", "missing"} {
		bob.expect("GET /v1/iceberg?topics="+topic, "", 403, "TOPIC_AUTHORIZATION_FAILED")
		bob.expect("HEAD "+catalogTables+"/"+topic, "", 403, "")
	}
	bob.expect("GET "+catalogTables+"/orders", "", 403, "User:bob needs READ")
	admin.awaitText("GET /v1/audit?events=denied&filter=iceberg", "TOPIC:orders")
	admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["read"]}`)
	bob.expect("GET "+catalogTables+"/orders", "", 200, `"format-version":2`)

	bob.header = http.Header{"Host": {"other.example"}}
	bob.expect("GET "+catalogTables, "", 403, "admin.hosts")
	anonymous := apiUser{t: t, address: admin.address, header: http.Header{"Authorization": {"Bearer None"}}}
	anonymous.expect("GET /iceberg/v1/config", "", 401, "NotAuthorizedException")
}

func TestIcebergEndpointsFollowATable(t *testing.T) {
	t.Parallel()
	warehouse := filepath.Join(t.TempDir(), "warehouse")
	if err := os.Mkdir(warehouse, 0o700); err != nil {
		t.Fatal(err)
	}
	n, u := startWithWarehouse(t, warehouse)
	o := onCallAt(t, n)
	pyIceberg := apiUser{t: t, address: u.address, header: http.Header{"Authorization": {"Bearer None"}}}
	pyIceberg.expect("GET "+catalogTables+"/orders", "", 200, `"metadata-location":"file:`)
	u.expect("GET /v1/iceberg?topics=orders&topics=orders&partitions=true", "", 200, `"partitions":[{"partition":0,"offset":1,"lag":0}]`)
	u.expect("GET /topics/orders/iceberg", "", 200, "http://"+u.address+"/iceberg")
	u.awaitText("GET /metrics", `streambus_iceberg_records_total{topic="payroll"} 1`)

	u.must("DELETE /v1/topics/payroll", "")
	testwait.Until(t, "the series of the deleted topic are removed", func() bool {
		return !strings.Contains(u.must("GET /metrics", ""), `streambus_iceberg_records_total{topic="payroll"}`)
	})
	u.expect("HEAD "+catalogTables+"/payroll", "", 204, "")

	o.check(os.Rename(warehouse, warehouse+".unmounted"))
	u.must("POST /v1/topics/orders/records", "second")
	u.awaitText("GET /topics/orders/iceberg", "Failing")
	u.expect("GET "+catalogTables+"/orders", "", 503, "ServiceUnavailableException")
	u.expect("GET "+catalogTables, "", 503, "ServiceUnavailableException")
	if !testing.Short() {
		o.finds("iceberg_commit_failing topic orders")
	}
	u.must("POST /v1/topics/orders/records:delete", `{"offsets":{"0":-1}}`)
	o.check(os.Rename(warehouse+".unmounted", warehouse))
	o.finds("iceberg_gap offsets 1 to 1 of partition 0 were deleted")
	u.expect("GET /topics/orders/iceberg", "", 200, "Latest gaps")
	u.must("GET /readyz?caught-up", "")
	u.must("GET /restartz?ignore=no_redundancy", "")
}
