package operations

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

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
