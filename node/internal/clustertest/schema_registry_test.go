package clustertest

import (
	"net/http"
	"testing"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
)

func TestSchemaIDsSurviveRestore(t *testing.T) {
	b := newBackupTest(t)
	settings := []string{"admin.listener=127.0.0.1:0", "schema.registry.listener=127.0.0.1:0"}
	b.start(env.NewMem(), settings...)
	u := apiUser{t: t, address: b.node.SchemaRegistry.Addr().String()}
	u.expect("POST /subjects/kept/versions", `{"schema":"\"int\""}`, http.StatusOK, `"id":1,`)
	u.expect("POST /subjects/deleted/versions", `{"schema":"\"long\""}`, http.StatusOK, `"id":2,`)
	u.must("DELETE /subjects/deleted", "")
	u.must("DELETE /subjects/deleted?permanent=true", "")
	at, _ := b.round()

	disk, err := b.restore(backup.Selection{At: at}, false)
	b.check(err)
	b.start(disk, settings...)
	u.address = b.node.SchemaRegistry.Addr().String()
	u.expect("GET /schemas/ids/1/schema", "", http.StatusOK, `"int"`)
	u.expect("GET /schemas/ids/2", "", http.StatusNotFound, "40403")
	u.expect("POST /subjects/new/versions", `{"schema":"\"string\""}`, http.StatusOK, `"id":3,`)
	if usage := b.node.Monitor.LocalStatus(t.Context()).LimitUsage["schemas"]; usage <= 0 || usage > 0.01 {
		t.Errorf("two schemas take %v of the limit", usage)
	}
}
