package clustertest

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

func TestIcebergNamesFollowTheirTopicsACLs(t *testing.T) {
	t.Parallel()
	_, admin := startWithWarehouse(t, t.TempDir(), "audit.file="+filepath.Join(t.TempDir(), "audit"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"cluster.scram.users=SCRAM-SHA-256=[name=admin,password=secret]\nSCRAM-SHA-256=[name=bob,password=secret]")
	bob := admin
	bob.user = "bob"
	const namespaces, inHR = "/iceberg/v1/namespaces", "/iceberg/v1/namespaces/corp%1Fhr/tables"
	admin.must("POST /v1/acls", `{"topics":["orders","staff"],"allowPrincipals":["bob"],"operations":["read"]}`)
	bob.awaitText("GET "+catalogTables+"/orders", `"streambus.topic":"orders"`)

	admin.expect("PATCH /v1/configs/topic/payroll", `{"set":{"iceberg.table.name":"orders"}}`, 400, "Iceberg table is named default.orders")
	admin.expect("PATCH /v1/configs/topic/payroll", `{"set":{"iceberg.table.name":"orders~dlq"}}`, 400, "ASCII letters")

	// The name of a topic that bob may read does not let him read another topic's table.
	admin.must("PATCH /v1/configs/topic/payroll", `{"set":{"iceberg.table.name":"staff"}}`)
	admin.awaitText("GET "+catalogTables+"/staff", `"streambus.topic":"payroll"`)
	admin.expect("GET "+catalogTables+"/payroll", "", 404, "NoSuchTableException")
	bob.expect("GET "+catalogTables+"/staff", "", 404, "NoSuchTableException")
	bob.expect("GET "+catalogTables, "", 200, `[{"namespace":["default"],"name":"orders"}]`)
	admin.expect("POST /v1/topics", `{"topic":"staff","configs":{"iceberg.mode":"key_value"}}`, 400, "Iceberg table is named default.staff")

	admin.must("PATCH /v1/configs/topic/payroll", `{"set":{"iceberg.table.namespace":"corp.hr"}}`)
	admin.awaitText("GET /v1/iceberg?topics=payroll", `"table":"corp.hr.staff"`)
	admin.expect("GET "+namespaces, "", 200, `[["corp"],["default"]]`)
	admin.expect("GET "+namespaces+"?parent=corp", "", 200, `[["corp","hr"]]`)
	admin.expect("GET /topics/payroll/iceberg", "", 200, "corp.hr.staff")
	bob.expect("GET "+namespaces, "", 200, `[["default"]]`)
	bob.expect("GET "+inHR, "", 404, "NoSuchNamespaceException")
	bob.expect("GET "+inHR+"/staff", "", 404, "NoSuchTableException")

	// A table keeps its name without its topic, until another topic takes it. Maintenance has stored the name before the next commit.
	admin.must("POST /v1/topics/payroll/records", "second")
	admin.awaitText("GET /v1/iceberg?topics=payroll", `"records":2,`)
	admin.must("POST /v1/topics/payroll/records", "third")
	admin.awaitText("GET /v1/iceberg?topics=payroll", `"records":3,`)
	admin.must("DELETE /v1/topics/payroll", "")
	admin.expect("GET "+inHR+"/staff", "", 200, `"streambus.topic":"payroll"`)
	admin.must("PATCH /v1/configs/topic/orders", `{"set":{"iceberg.table.namespace":"corp.hr","iceberg.table.name":"staff"}}`)
	bob.awaitText("GET "+inHR+"/staff", `"streambus.topic":"orders"`)
	var list struct{ Identifiers []struct{ Name string } }
	if err := json.Unmarshal([]byte(admin.must("GET "+inHR, "")), &list); err != nil || len(list.Identifiers) != 2 {
		t.Fatalf("%+v, %v", list, err)
	}
	displaced := inHR + "/" + list.Identifiers[1].Name
	admin.expect("GET "+displaced, "", 200, `"streambus.topic":"payroll"`)
	bob.expect("GET "+displaced, "", 404, "NoSuchTableException")

	admin.must("POST /v1/topics", `{"topic":"db.public.items","configs":{"iceberg.mode":"text"}}`)
	admin.awaitText("GET "+catalogTables+"/db_public_items", `"streambus.topic":"db.public.items"`)

	// Trino sends every name in lower case, and DuckDB reuses the first spelling of a namespace.
	admin.must("POST /v1/topics", `{"topic":"Staff","configs":{"iceberg.mode":"text","iceberg.table.namespace":"Sales.EU"}}`)
	admin.awaitText("GET "+namespaces+"/Sales.EU/tables/Staff", `"streambus.topic":"Staff"`)
	admin.awaitText("GET "+namespaces+"/sales.eu/tables/staff", `"streambus.topic":"Staff"`)
	admin.expect("GET "+namespaces+"/sales.eu/tables/Staff", "", 200, `"streambus.topic":"Staff"`)
	admin.expect("GET "+namespaces+"/sales.eu/tables", "", 200, `"name":"Staff"`)
	admin.expect("GET "+namespaces+"?parent=sales", "", 200, `[["Sales","EU"]]`)
	admin.must("POST /v1/topics", `{"topic":"Shops","configs":{"iceberg.mode":"text","iceberg.table.namespace":"SALES.EU"}}`)
	admin.awaitText("GET "+namespaces+"/sales.eu/tables", `"name":"Shops"`)
	admin.expect("GET "+namespaces+"/sales.eu/tables", "", 200, `"name":"Staff"`)
	bob.expect("GET "+namespaces+"/sales.eu", "", 404, "NoSuchNamespaceException")
	bob.expect("GET "+namespaces+"/sales.eu/tables/staff", "", 404, "NoSuchTableException")
}

func TestCatalogTokenWorksOnAllNodesAndNowhereElse(t *testing.T) {
	warehouse := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, withSecret, "admin.listener=127.0.0.1:0", "iceberg.warehouse.url=file://"+warehouse, "iceberg.token.lifetime.ms=20000",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=secret]")
		await(t, "three brokers", nodes[1:], func(img *controller.Image) bool {
			return nodes[1].countActiveBrokers() == 3 && img.ScramCredential("admin", security.ScramSHA512) != nil
		})
		const request, grant = "POST /iceberg/v1/oauth/tokens", "grant_type=client_credentials"
		form := apiUser{t: t, address: nodes[1].AdminAddr(), header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}
		form.expect(request, grant+"&client_id=admin&client_secret=wrong", 401, `"error":"invalid_client"`)
		form.expect(request, "grant_type=password&client_id=admin&client_secret=secret", 400, "unsupported_grant_type")
		var issued struct {
			Token   string `json:"access_token"`
			Seconds int    `json:"expires_in"`
		}
		if err := json.Unmarshal([]byte(form.must(request, grant+"&client_id=admin&client_secret=secret")), &issued); err != nil || issued.Seconds != 20 {
			t.Fatalf("%+v, %v", issued, err)
		}
		basic := form
		basic.user = "admin"
		basic.password = "secret"
		basic.expect(request, grant, 200, "access_token")

		form.header.Set("Authorization", "Bearer "+issued.Token)
		form.expect(request, grant, 401, "invalid_client")
		form.expect(request, "grant_type=urn:ietf:params:oauth:grant-type:token-exchange&subject_token="+issued.Token, 400, "unsupported_grant_type")
		for _, n := range nodes[1:] {
			form.address = n.AdminAddr()
			form.expect("GET /iceberg/v1/config", "", 200, `"token-exchange-enabled":"false"`)
			for _, path := range []string{"/v1/topics", "/debug/pprof/cmdline", "/iceberg/../v1/topics"} {
				form.expect("GET "+path, "", 401, "")
			}
		}

		b := newBrowser(t)
		b.visit("http://"+form.address+"/login", "user", "admin", "password", "secret")
		cookie := b.Jar.Cookies(&url.URL{Scheme: "http", Host: form.address})[0]
		asCookie := strings.Replace(strings.TrimPrefix(issued.Token, "streambus_catalog_"), "_", ".", 1)
		other := apiUser{t: t, address: form.address, header: http.Header{"Cookie": {cookie.Name + "=" + asCookie}}}
		other.expect("GET /v1/topics", "", 401, "")

		time.Sleep(20 * time.Second)
		form.expect("GET /iceberg/v1/config", "", 401, "request a new one")
	})
}

func TestIcebergNameGoesToOneTopicOfARequest(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem())
	configs := map[string]*string{"iceberg.mode": new("key_value"), "iceberg.table.name": new("shared")}
	created, err := kadm.NewClient(w.client).CreateTopics(t.Context(), 1, 1, configs, "a", "b")
	if err != nil || created["a"].Err != nil || !errors.Is(created["b"].Err, kerr.InvalidConfig) {
		t.Errorf("%+v, %v", created, err)
	}
}
