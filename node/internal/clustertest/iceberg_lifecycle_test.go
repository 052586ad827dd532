package clustertest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

var withRegistry = []string{"schema.registry.listener=127.0.0.1:0", "admin.listener=127.0.0.1:0"}

func (w *icebergTest) api() apiUser { return apiUser{t: w.T, address: w.node.AdminAddr()} }

// expectNew waits for the topic to have another table than an earlier one, and checks its rows.
func (w *icebergTest) expectNew(earlier icebergstatus.Topic, want string, gaps ...string) icebergstatus.Topic {
	w.Helper()
	w.awaitStatus("another table, and its gaps", func(s icebergstatus.Topic) bool {
		return s.Location != "" && s.Location != earlier.Location && s.Lag == 0 && len(s.Gaps) >= len(gaps)
	})
	return w.expect(want, gaps...)
}

func TestIcebergNewTableBeginsAtAnOffsetOrNow(t *testing.T) {
	w := newIcebergTest(t)
	disk := env.NewMem()
	w.startOn(disk, withRegistry...)
	const newTable = "POST /v1/topics/orders/iceberg:new-table"
	w.create(1, 1)
	w.send("a", "b", "c")
	status := w.expect("abc")
	for body, problem := range map[string]string{
		`{}`: "specify from", `{"from":"4"}`: "has no offset 4", `{"from":"soon"}`: "expected earliest", `{"offsets":{"1":0}}`: "no partition 1",
	} {
		w.api().expect(newTable, body, 400, problem)
	}
	w.api().expect(newTable, `{"from":"now","dryRun":true}`, 200, `"offsets":[3]`)
	w.api().must(newTable, `{"offsets":{"0":1}}`)
	status = w.expectNew(status, "bc")
	w.expectTable(w.tables()[1], "abc")

	w.alter("iceberg.mode", "disabled")
	w.api().must(newTable, `{"from":"now"}`)
	w.send("d")
	stopNode(t, w.node)
	w.startOn(disk, withRegistry...)
	w.alter("iceberg.mode", "key_value")
	status = w.expectNew(status, "d")

	w.alter("iceberg.mode", "schema")
	w.alter("iceberg.mode", "key_value")
	w.expectNew(status, "abcd")
}

func TestIcebergDeadLettersAreReportedAndReplayed(t *testing.T) {
	w := newIcebergTest(t)
	w.startOn(env.NewMem(), withRegistry...)
	w.create(1, 1, "iceberg.mode=schema")
	replay := func(want icebergstatus.Replay) {
		t.Helper()
		resp, err := w.node.Iceberg.Alter(t.Context(), icebergstatus.AlterRequest{Topic: "orders", Action: icebergstatus.ReplayLetters})
		w.check(err)
		want.ID = resp.Replay
		want.Done = true
		w.awaitStatus("the replay", func(s icebergstatus.Topic) bool { return s.Replay != nil && *s.Replay == want })
	}
	replay(icebergstatus.Replay{})
	const prefix = "\x00\x00\x00\x00\x01\x02" // schema 1, and a string of one byte
	w.send(prefix+"a", "no schema", prefix+"b", prefix+"c")
	w.awaitStatus("dead letters", func(s icebergstatus.Topic) bool { return s.DeadLetters == 4 })
	w.api().awaitText("GET /v1/health", "100% of the latest records are dead letters; most frequent reason: ")
	w.api().expect("GET /v1/health", "", 200, "remedy: import the schema")

	w.deleteRecords("orders", 4)
	registry := w.api()
	registry.header = map[string][]string{"Content-Type": {"application/json"}}
	registry.must("POST /schema-registry/subjects/orders-value/versions", `{"schema":"\"string\""}`)
	replay(icebergstatus.Replay{Rows: 3, Rejected: 1})
	replay(icebergstatus.Replay{Rejected: 1})
	w.expectTable("orders~dlq", "n")
	if status := w.expect("abc"); status.DeadLetters != 1 || status.RecentDeadLetters != nil {
		t.Errorf("after the replay: %+v", status)
	}
}

func TestIcebergRestoredClusterTakesTheTableOver(t *testing.T) {
	for name, c := range map[string]struct {
		afterBackup []string
		want        string
		gaps        []string
	}{
		"the table is behind the restore point":   {want: "abcx"},
		"the table is ahead of the restore point": {afterBackup: []string{"d", "e"}, want: "abcdex", gaps: []string{"truncated 3-5"}},
	} {
		t.Run(name, func(t *testing.T) {
			original := newIcebergTest(t)
			disk := env.NewMem()
			original.start(disk, original.settings()...)
			original.create(1, 1)
			original.send("a", "b")
			table := original.expect("ab")
			original.deleteRecords("orders", 1)
			if c.afterBackup == nil {
				original.alter("iceberg.mode", "disabled")
			}
			original.send("c")
			original.round()
			if c.afterBackup != nil {
				original.send(c.afterBackup...)
				original.expect("abcde")
			}
			stopNode(t, original.node)

			restored := *original
			restoredDisk, err := restored.restore(backup.Selection{}, false)
			restored.check(err)
			restored.start(restoredDisk, restored.settings(withRegistry...)...)
			restored.alter("iceberg.mode", "key_value")
			interim := restored.expect("bc")
			restored.api().awaitText("GET /v1/health", "the original's table is at "+table.Location)
			for range 2 {
				restored.api().expect("POST /v1/topics/orders/iceberg:take-over", "", 200, table.Location)
			}
			restored.expectNew(interim, strings.TrimSuffix(c.want, "x"), c.gaps...)
			restored.send("x")
			restored.expect(c.want, c.gaps...)

			original.start(disk, original.settings(withRegistry...)...)
			original.alter("iceberg.mode", "key_value")
			original.send("y")
			original.awaitError("belongs to another cluster")
			original.api().must("POST /v1/topics/orders/iceberg:new-table", `{"from":"now"}`)
			original.send("z")
			original.expectNew(table, "z")
			restored.expect(c.want, c.gaps...)
			restored.alter("iceberg.mode", "disabled")
			restored.expectTable("orders", c.want)
			restored.api().must("DELETE /v1/topics/orders", "")
			testwait.Until(t, "the topic is deleted", func() bool {
				_, exists := restored.node.Quorum().LatestImage().Topic("orders")
				return !exists
			})
			restored.expectTable("orders", c.want)
		})
	}
}

func TestIcebergCommandsNeedTheirACLs(t *testing.T) {
	t.Parallel()
	_, admin := startWithWarehouse(t, t.TempDir(), "audit.file="+filepath.Join(t.TempDir(), "audit"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"cluster.scram.users=SCRAM-SHA-256=[name=admin,password=secret]\nSCRAM-SHA-256=[name=bob,password=secret]")
	bob := admin
	bob.user = "bob"
	expect := func(status int, text string) {
		t.Helper()
		bob.expect("POST /v1/topics/orders/iceberg:new-table", `{"from":"now"}`, status, text)
		bob.expect("POST /v1/topics/orders/iceberg:replay", "", status, text)
		bob.expect("POST /v1/topics/orders/iceberg:take-over", "", 403, "CLUSTER_AUTHORIZATION_FAILED")
	}
	admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["read","write","alter"]}`)
	expect(403, "ALTER_CONFIGS")
	admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["alter_configs"]}`)
	expect(200, `"topic":"orders"`)
	admin.awaitText("GET /v1/audit?events=changed&filter=AlterIcebergTable", "new-table")
	admin.expect("POST /v1/topics/orders/iceberg:take-over", "", 404, "no table to take over")
}
