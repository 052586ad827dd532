package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
)

func TestIcebergTableShowsOnlyPermittedSchemas(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem(), "admin.listener=127.0.0.1:0", "schema.registry.listener=127.0.0.1:0", "super.users=User:ANONYMOUS;User:admin",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "listener.name.admin.sasl.enabled.mechanisms=PLAIN",
		`listener.name.admin.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="pw";`)
	w.create(1, 1, "iceberg.mode=columns")
	admin := apiUser{t: t, address: w.node.AdminAddr(), user: "admin", password: "pw"}
	for i, subject := range []string{"orders-value", "orders-R2", "orders-secret-value"} {
		schema := fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"field%[1]d","type":"int"}]}`, i+1)
		admin.must("POST /schema-registry/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, schema))
		w.send(fmt.Sprintf("\x00\x00\x00\x00%c\x02", i+1))
	}
	w.awaitStatus("two rows and a dead letter", func(s icebergstatus.Topic) bool { return s.Records == 2 && s.DeadLetters == 1 })
	const table = "GET /iceberg/v1/namespaces/default/tables/orders"
	if metadata := admin.must(table, ""); !strings.Contains(metadata, "field2") || strings.Contains(metadata, "field3") {
		t.Errorf("the table must have field2, and not field3: %s", metadata)
	}

	acl := kadm.NewACLs().Allow("Iceberg:orders").Topics("orders-secret").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpDescribe)
	created, err := kadm.NewClient(w.client).CreateACLs(t.Context(), acl)
	w.check(err)
	w.check(created[0].Err)
	admin.must("POST /v1/topics/orders/iceberg:replay", "{}")
	w.awaitStatus("the replayed row", func(s icebergstatus.Topic) bool { return s.Records == 3 })
	admin.expect(table, "", 200, "field3")
}
