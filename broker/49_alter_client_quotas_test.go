package broker

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// quotaParts reads "user=a client-id=*"; a star is null.
func quotaParts(text string) (parts []kmsg.AlterClientQuotasRequestEntryEntity) {
	for _, word := range strings.Fields(text) {
		kind, name, _ := strings.Cut(word, "=")
		part := kmsg.AlterClientQuotasRequestEntryEntity{Type: kind}
		if name != "*" {
			part.Name = &name
		}
		parts = append(parts, part)
	}
	return parts
}

func alterQuota(entity, key string, value float64, remove bool) kmsg.AlterClientQuotasRequestEntry {
	return kmsg.AlterClientQuotasRequestEntry{Entity: quotaParts(entity), Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value, Remove: remove}}}
}

func TestQuotasAreSetAndDescribed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		for version := range int16(2) {
			req := at(version, kmsg.NewPtrAlterClientQuotasRequest())
			req.Entries = []kmsg.AlterClientQuotasRequestEntry{
				alterQuota("user=alice", "producer_byte_rate", 1000, false), alterQuota("user=alice client-id=*", "consumer_byte_rate", 2000, false),
				alterQuota("client-id=app", "request_percentage", 12.5, false), alterQuota("ip=*", "connection_creation_rate", 5, false),
				alterQuota("user=bob", "producer_byte_rate", math.NaN(), false), alterQuota("host=x", "producer_byte_rate", 1, false), alterQuota("user=", "producer_byte_rate", 1, false),
			}
			got := map[string]string{}
			for _, e := range roundTrip[*kmsg.AlterClientQuotasResponse](c, req).Entries {
				var parts []string
				for _, p := range e.Entity {
					name := "*"
					if p.Name != nil {
						name = *p.Name
					}
					parts = append(parts, p.Type+"="+name)
				}
				got[strings.Join(parts, " ")] = textOf(e.ErrorMessage)
				if (e.ErrorCode == 0) != (e.ErrorMessage == nil) {
					t.Errorf("%+v", e)
				}
			}
			want := map[string]string{"user=alice": "", "user=alice client-id=*": "", "client-id=app": "", "ip=*": "", "user=bob": "Quota producer_byte_rate must be a finite number",
				"host=x": "Unhandled client quota entity type: host", "user=": "Empty user not supported"}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("v%d: %v", version, got)
			}
		}
		match := func(kind string, how kmsg.QuotasMatchType, name *string) kmsg.DescribeClientQuotasRequestComponent {
			return kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, MatchType: how, Match: name}
		}
		for _, q := range []struct {
			strict bool
			filter []kmsg.DescribeClientQuotasRequestComponent
			want   string
		}{
			{false, nil, "[ip=] [client-id=app] [user=alice] [user=alice client-id=]"},
			{true, nil, ""},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("user", matchExact, ptr("alice"))}, "[user=alice] [user=alice client-id=]"},
			{true, []kmsg.DescribeClientQuotasRequestComponent{match("user", matchExact, ptr("alice"))}, "[user=alice]"},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("client-id", matchDefault, nil)}, "[user=alice client-id=]"},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("client-id", matchSpecified, nil)}, "[client-id=app] [user=alice client-id=]"},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("user", matchDefault, nil)}, ""},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("user", matchExact, nil)}, "INVALID_REQUEST"},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("host", matchSpecified, nil)}, "UNSUPPORTED_VERSION"},
			{false, []kmsg.DescribeClientQuotasRequestComponent{match("ip", matchSpecified, nil), match("user", matchSpecified, nil)}, "INVALID_REQUEST"},
		} {
			req := at(1, kmsg.NewPtrDescribeClientQuotasRequest())
			req.Components, req.Strict = q.filter, q.strict
			resp := roundTrip[*kmsg.DescribeClientQuotasResponse](c, req)
			var got []string
			for _, e := range resp.Entries {
				var parts []string
				for _, p := range e.Entity {
					parts = append(parts, p.Type+"="+textOf(p.Name))
				}
				got = append(got, fmt.Sprint(parts))
			}
			if err := kafkaproto.ErrorForCode(resp.ErrorCode); err != nil {
				got = []string{err.Name}
			}
			if strings.Join(got, " ") != q.want {
				t.Errorf("%+v: %v, want %s", q.filter, got, q.want)
			}
		}
	})
}
