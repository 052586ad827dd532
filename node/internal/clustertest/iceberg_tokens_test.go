package clustertest

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

func TestCatalogTokenOutlivesItsIssuerButNotItsUser(t *testing.T) {
	warehouse := t.TempDir()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, withSecret, "admin.listener=127.0.0.1:0", "iceberg.warehouse.url=file://"+warehouse,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"listener.name.admin.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
			`listener.name.admin.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";`,
			"cluster.scram.users=SCRAM-SHA-512=[name=changed,password=secret]\nSCRAM-SHA-512=[name=removed,password=secret]")
		form := apiUser{t: t, address: nodes[3].AdminAddr(), header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}
		bearers := map[string]apiUser{}
		for _, user := range []string{"admin", "changed", "removed"} {
			var issued struct {
				Token string `json:"access_token"`
			}
			if err := json.Unmarshal([]byte(form.must("POST /iceberg/v1/oauth/tokens", "grant_type=client_credentials&client_secret=secret&client_id="+user)), &issued); err != nil {
				t.Fatal(err)
			}
			bearers[user] = apiUser{t: t, address: nodes[1].AdminAddr(), header: http.Header{"Authorization": {"Bearer " + issued.Token}}}
		}
		stopNode(t, nodes[3])
		for _, bearer := range bearers {
			bearer.expect("GET /iceberg/v1/config", "", 200, "")
		}

		admin := apiUser{t: t, address: nodes[1].AdminAddr(), user: "admin", password: "secret"}
		admin.must("PUT /v1/users/changed", `{"password":"other-secret"}`)
		admin.must("DELETE /v1/users/removed", "")
		await(t, "both changes", nodes[1:2], func(img *controller.Image) bool { return img.ScramCredential("removed", security.ScramSHA512) == nil })
		for user, status := range map[string]int{"admin": 200, "changed": 401, "removed": 401} {
			bearers[user].expect("GET /iceberg/v1/config", "", status, "")
		}
	})
}
