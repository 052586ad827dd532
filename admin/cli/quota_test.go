package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/operations"
)

func TestQuotasAreSetListedAndRemoved(t *testing.T) {
	target := fake(t)
	set := func(e operations.QuotaEntity, quotas ...string) *operations.AlteredQuotas {
		t.Helper()
		a, err := operations.AlterQuotas(t.Context(), target, operations.AlterQuotasOptions{Entity: e, Set: quotas})
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	alice := operations.QuotaEntity{User: "alice"}
	set(alice, "producer_byte_rate=1048576", "request_percentage=12.5")
	set(operations.QuotaEntity{User: "alice", DefaultClientID: true}, "consumer_byte_rate=1e12")
	set(operations.QuotaEntity{DefaultUser: true}, "producer_byte_rate=1")
	set(operations.QuotaEntity{IP: "10.0.0.1"}, "connection_creation_rate=5")
	golden(t, table(t, WithTable(set(alice, "producer_byte_rate=2", "consumer_byte_rate=3"), WriteAlteredQuotas)), `
	USER   CLIENT-ID  IP  QUOTA               VALUE  BEFORE
	alice  -          -   producer_byte_rate  2      1048576
	alice  -          -   consumer_byte_rate  3      -
	`)
	list, err := operations.ListQuotas(t.Context(), target, operations.QuotaEntity{})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(list, WriteQuotaList)), `
	USER       CLIENT-ID  IP        QUOTA                     VALUE
	(default)  -          -         producer_byte_rate        1
	-          -          10.0.0.1  connection_creation_rate  5
	alice      (default)  -         consumer_byte_rate        1000000000000
	alice      -          -         consumer_byte_rate        3
	alice      -          -         producer_byte_rate        2
	alice      -          -         request_percentage        12.5
	`)
	some, err := operations.ListQuotas(t.Context(), target, operations.QuotaEntity{User: "alice", DefaultClientID: true})
	var out bytes.Buffer
	if err := Print(&out, JSON, WithTable(some, WriteQuotaList)); err != nil || !strings.Contains(out.String(), `"client-id": null,`) {
		t.Errorf("%v\n%s", err, out.String())
	}
	if err != nil || len(some) != 1 {
		t.Errorf("got %+v, %v", some, err)
	}

	dry, err := operations.AlterQuotas(t.Context(), target, operations.AlterQuotasOptions{Entity: alice, All: true, DryRun: true})
	if err != nil || len(dry.Changes) != 3 {
		t.Errorf("dry run: %+v, %v", dry, err)
	}
	if _, err := operations.AlterQuotas(t.Context(), target, operations.AlterQuotasOptions{Entity: alice, Remove: []string{"request_percentage"}}); err != nil {
		t.Error(err)
	}
	_, err = operations.AlterQuotas(t.Context(), target, operations.AlterQuotasOptions{Entity: alice, Remove: []string{"request_percentage"}})
	if err == nil || err.Error() != "there is no quota request_percentage for {user=alice} (set: consumer_byte_rate, producer_byte_rate)" {
		t.Errorf("removed twice: %v", err)
	}
	if all, err := operations.AlterQuotas(t.Context(), target, operations.AlterQuotasOptions{Entity: alice, All: true}); err != nil || len(all.Changes) != 2 {
		t.Errorf("removed the others: %+v, %v", all, err)
	}
	if _, err := operations.AlterQuotas(t.Context(), target, operations.AlterQuotasOptions{Entity: alice, All: true}); err == nil {
		t.Error("removed nothing")
	}
	if list, err := operations.ListQuotas(t.Context(), target, alice); err != nil || len(list) != 1 {
		t.Errorf("left: %+v, %v", list, err)
	}
}
