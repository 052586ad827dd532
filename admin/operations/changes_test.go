package operations

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEmptyHostChangesNoACL(t *testing.T) {
	target := fake(t)
	for _, hosts := range [][]string{{""}, {" "}, {"10.0.0.1", ""}} {
		for _, s := range []ACLSelection{
			{Topics: []string{"a"}, AllowPrincipals: []string{"alice"}, AllowHosts: hosts},
			{Topics: []string{"a"}, DenyPrincipals: []string{"alice"}, DenyHosts: hosts},
		} {
			if changes, err := AddACLs(t.Context(), target, s); !isUsage(err) {
				t.Errorf("add %+v: %v, %v", s, changes, err)
			}
			if changes, err := RemoveACLs(t.Context(), target, RemoveACLsOptions{Selection: s}); !isUsage(err) {
				t.Errorf("remove %+v: %v, %v", s, changes, err)
			}
		}
	}
}

func TestAlterTopicReportsPartitionsWhenConfigsFail(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		if req.(*kmsg.IncrementalAlterConfigsRequest).ValidateOnly {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
		resp.Resources = []kmsg.IncrementalAlterConfigsResponseResource{{ErrorCode: kerr.PolicyViolation.Code}}
		return resp, nil, true
	})
	altered, err := AlterTopic(t.Context(), Target{Bootstrap: c.ListenAddrs()}, AlterTopicOptions{Name: "a", Partitions: 4, Configs: []string{"retention.ms=1000"}})
	if !errors.Is(err, kerr.PolicyViolation) || !strings.Contains(err.Error(), "now has 4 partitions") {
		t.Errorf("got error %v", err)
	}
	if altered == nil || altered.Partitions != 4 || len(altered.Configs) != 0 {
		t.Errorf("got %+v, want 4 partitions and no config", altered)
	}
}
