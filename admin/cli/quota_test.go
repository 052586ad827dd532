package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestQuotasAreSetListedAndRemoved(t *testing.T) {
	target := fake(t)
	set := func(e QuotaEntity, quotas ...string) *AlteredQuotas {
		t.Helper()
		a, err := AlterQuotas(t.Context(), target, AlterQuotasOptions{Entity: e, Set: quotas})
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	alice := QuotaEntity{User: "alice"}
	set(alice, "producer_byte_rate=1048576", "request_percentage=12.5")
	set(QuotaEntity{User: "alice", DefaultClientID: true}, "consumer_byte_rate=1e12")
	set(QuotaEntity{DefaultUser: true}, "producer_byte_rate=1")
	set(QuotaEntity{IP: "10.0.0.1"}, "connection_creation_rate=5")
	golden(t, table(t, WithTable(set(alice, "producer_byte_rate=2", "consumer_byte_rate=3"), WriteAlteredQuotas)), `
	USER   CLIENT-ID  IP  QUOTA               VALUE  BEFORE
	alice  -          -   producer_byte_rate  2      1048576
	alice  -          -   consumer_byte_rate  3      -
	`)
	list, err := ListQuotas(t.Context(), target, QuotaEntity{})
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
	some, err := ListQuotas(t.Context(), target, QuotaEntity{User: "alice", DefaultClientID: true})
	var out bytes.Buffer
	if err := Print(&out, JSON, WithTable(some, WriteQuotaList)); err != nil || !strings.Contains(out.String(), `"client-id": null,`) {
		t.Errorf("%v\n%s", err, out.String())
	}
	if err != nil || len(some) != 1 {
		t.Errorf("got %+v, %v", some, err)
	}

	dry, err := AlterQuotas(t.Context(), target, AlterQuotasOptions{Entity: alice, All: true, DryRun: true})
	if err != nil || len(dry.Changes) != 3 {
		t.Errorf("dry run: %+v, %v", dry, err)
	}
	if _, err := AlterQuotas(t.Context(), target, AlterQuotasOptions{Entity: alice, Remove: []string{"request_percentage"}}); err != nil {
		t.Error(err)
	}
	_, err = AlterQuotas(t.Context(), target, AlterQuotasOptions{Entity: alice, Remove: []string{"request_percentage"}})
	if err == nil || err.Error() != "there is no quota request_percentage for {user=alice} (set: consumer_byte_rate, producer_byte_rate)" {
		t.Errorf("removed twice: %v", err)
	}
	if all, err := AlterQuotas(t.Context(), target, AlterQuotasOptions{Entity: alice, All: true}); err != nil || len(all.Changes) != 2 {
		t.Errorf("removed the others: %+v, %v", all, err)
	}
	if _, err := AlterQuotas(t.Context(), target, AlterQuotasOptions{Entity: alice, All: true}); err == nil {
		t.Error("removed nothing")
	}
	if list, err := ListQuotas(t.Context(), target, alice); err != nil || len(list) != 1 {
		t.Errorf("left: %+v, %v", list, err)
	}
}

func TestInvalidQuotasAreRejected(t *testing.T) {
	for want, o := range map[string]AlterQuotasOptions{
		"specify the quota entity": {Set: []string{"producer_byte_rate=1"}},
		"or the default, not both": {Entity: QuotaEntity{User: "a", DefaultUser: true}},
		"cannot be combined":       {Entity: QuotaEntity{User: "a", IP: "b"}},
		"nothing to change":        {Entity: QuotaEntity{User: "a"}},
		"unknown quota":            {Entity: QuotaEntity{User: "a"}, Set: []string{"x=1"}},
		"is not a number":          {Entity: QuotaEntity{User: "a"}, Set: []string{"producer_byte_rate=many"}},
		"given twice":              {Entity: QuotaEntity{User: "a"}, Set: []string{"producer_byte_rate=1"}, Remove: []string{"producer_byte_rate"}},
		`quota "x" is not key=va`:  {Entity: QuotaEntity{User: "a"}, Set: []string{"x"}},
	} {
		if _, err := AlterQuotas(t.Context(), Target{}, o); !isUsage(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

func TestQuotaErrorIncludesBrokerMessage(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.AlterClientQuotas), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
		e := kmsg.NewAlterClientQuotasResponseEntry()
		e.ErrorCode, e.ErrorMessage = 42, kmsg.StringPtr("Quota producer_byte_rate must be greater than 0")
		resp.Entries = append(resp.Entries, e)
		return resp, nil, true
	})
	o := AlterQuotasOptions{Entity: QuotaEntity{User: "a"}, Set: []string{"producer_byte_rate=0"}}
	_, err = AlterQuotas(t.Context(), Target{Bootstrap: c.ListenAddrs()}, o)
	if err == nil || err.Error() != "alter quotas of {user=a}: INVALID_REQUEST: Quota producer_byte_rate must be greater than 0" {
		t.Errorf("got %v", err)
	}
}
