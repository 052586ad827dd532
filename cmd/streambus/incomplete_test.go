package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestUnreadableConfigsAreNotShownAsNone(t *testing.T) {
	inHome(t)
	c := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	defer c.Close()
	c.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders", ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		return resp, nil, true
	})
	const text = "cannot read the configs of topic orders"
	expectFailure(t, "", "topic describe --topics-with-overrides -b "+c.ListenAddrs()[0], text)
	if code, _, stderr := call(t, "", "topic", "describe", "-b", c.ListenAddrs()[0]); code != exitClean || !strings.Contains(stderr, text) {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
