package link

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

// configSource has one group with configs.
type configSource struct {
	heartbeatVersion, listVersion int16
	describeError                 int16
}

func (s configSource) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch key := kmsg.Key(req.Key()); {
	case key == kmsg.ApiVersions:
		return &kmsg.ApiVersionsResponse{ApiKeys: []kmsg.ApiVersionsResponseApiKey{
			{ApiKey: kmsg.ConsumerGroupHeartbeat.Int16(), MaxVersion: s.heartbeatVersion}, {ApiKey: kmsg.ListConfigResources.Int16(), MaxVersion: s.listVersion},
		}}, nil
	case key == kmsg.ListGroups:
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "g"}}}, nil
	case key == kmsg.ListConfigResources && s.listVersion > 0:
		return &kmsg.ListConfigResourcesResponse{ConfigResources: []kmsg.ListConfigResourcesResponseConfigResource{{Name: "g"}}}, nil
	case key == kmsg.DescribeConfigs && s.heartbeatVersion > 0:
		return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{
			ResourceName: "g", ErrorCode: s.describeError, Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: "set", Value: new("1"), Source: kmsg.ConfigSourceGroupConfig},
				{Name: "unset", Value: new("2"), Source: kmsg.ConfigSourceDefaultConfig},
				{Name: deadLetterTopicKey, Value: new("dlq"), Source: kmsg.ConfigSourceGroupConfig},
			},
		}}}, nil
	}
	return nil, kafkaproto.ErrUnsupportedVersion
}

func TestReadGroupConfigs(t *testing.T) {
	t.Parallel()
	const all = "map[g:map[" + deadLetterTopicKey + ":dlq set:1]] <nil>"
	denied := configSource{1, 1, kafkaproto.ErrGroupAuthorizationFailed.Num}
	for name, c := range map[string]struct {
		source   configSource
		settings operations.LinkSettings
		want     string
	}{
		"Kafka 3.9":    {want: "map[] <nil>"},
		"Kafka 4.0":    {source: configSource{1, 0, 0}, want: all},
		"Kafka 4.1":    {source: configSource{1, 1, 0}, want: all},
		"partial link": {configSource{1, 1, 0}, operations.LinkSettings{Rename: "eu."}, "map[g:map[set:1]] <nil>"},
		"missing ACL":  {source: denied, want: "--operation DescribeConfigs --group g"},
		"skipped":      {denied, operations.LinkSettings{Skip: []string{"group-configs"}}, "map[] <nil>"},
	} {
		s, err := newSettings(c.settings)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(groupReader{&s, c.source}.readGroupConfigs(t.Context())); !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
