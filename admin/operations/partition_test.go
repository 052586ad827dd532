package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPartitionsAreSelectedByTopicAndNumber(t *testing.T) {
	got, err := ParseSelections([]string{"a", "b:2,0-1,1"})
	if err != nil || len(got) != 2 || got[0].Topic != "a" || got[0].Partitions != nil || !slices.Equal(got[1].Partitions, []int32{0, 1, 2}) {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, bad := range []string{"", ":", ":1", "a:", "a:x", "a:-1", "a:1:2", "a:3-1"} {
		if got, err := ParseSelections([]string{bad}); !isUsage(err) {
			t.Errorf("%q: got %+v, %v, want a usage error", bad, got, err)
		}
	}
}

func TestAnElectionThatIsNotNeededIsNoError(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.ElectLeaders), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
		topic := kmsg.NewElectLeadersResponseTopic()
		topic.Topic = "a"
		for p, code := range []int16{0, kerr.ElectionNotNeeded.Code, kerr.PreferredLeaderNotAvailable.Code} {
			row := kmsg.NewElectLeadersResponseTopicPartition()
			row.Partition, row.ErrorCode = int32(p), code
			topic.Partitions = append(topic.Partitions, row)
		}
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	target := Target{Bootstrap: c.ListenAddrs()}
	list, err := ElectLeaders(t.Context(), target, ElectLeadersOptions{All: true, Type: "preferred", DryRun: true})
	if err != nil || len(list) != 3 || list[2].Result != "not needed" {
		t.Errorf("dry run: %+v, %v", list, err)
	}
	list, err = ElectLeaders(t.Context(), target, ElectLeadersOptions{All: true, Type: "preferred"})
	if !errors.Is(err, kerr.PreferredLeaderNotAvailable) || strings.Contains(err.Error(), "NOT_NEEDED") {
		t.Errorf("got %v", err)
	}
	if len(list) != 3 || list[0].Result != "elected" || list[1].Result != "not needed" || !strings.HasPrefix(list[2].Result, "PREFERRED_LEADER_NOT_AVAILABLE") {
		t.Errorf("got %+v", list)
	}
	for _, bad := range []ElectLeadersOptions{{Type: "preferred"}, {Type: "x", All: true}, {Type: "preferred", All: true, Partitions: []PartitionSelection{{Topic: "a"}}}} {
		if _, err := ElectLeaders(t.Context(), Target{}, bad); !isUsage(err) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

func TestElectionIsNeededForNonPreferredLeader(t *testing.T) {
	replicas := []int32{2, 1, 3}
	for _, c := range []struct {
		kind         string
		leader       int32
		isr, offline []int32
		next         int32
		want         string
	}{
		{"preferred", 2, replicas, nil, 2, notNeeded},
		{"preferred", 1, replicas, nil, 2, needed},
		{"preferred", 1, []int32{1, 3}, nil, 1, notInSync},
		{"preferred", 1, []int32{1, 3}, []int32{2}, 1, notAlive},
		{"preferred", -1, []int32{2}, nil, 2, needed},
		{"preferred", -1, []int32{1}, []int32{2}, 1, needed},
		{"preferred", -1, []int32{2}, []int32{2}, -1, noLiveReplica},
		{"unclean", 1, []int32{1}, nil, 1, notNeeded},
		{"unclean", -1, []int32{2}, []int32{2}, 1, lossy},
		{"unclean", -1, []int32{3}, []int32{2}, 3, needed},
		{"unclean", -1, []int32{2}, replicas, -1, noLiveReplica},
	} {
		o := ElectLeadersOptions{Type: c.kind}
		e := o.plan(topicPartition{"a", 0}, kadm.PartitionDetail{Leader: c.leader, Replicas: replicas, ISR: c.isr, OfflineReplicas: c.offline}, nil)
		if e.Result != c.want || e.Preferred != 2 || e.Next != c.next {
			t.Errorf("%+v: got %+v", c, e)
		}
	}
}

func TestRejectedConfigPreventsAddingPartitions(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
		r := kmsg.NewIncrementalAlterConfigsResponseResource()
		r.ResourceType, r.ResourceName, r.ErrorCode = kmsg.ConfigResourceTypeTopic, "a", kerr.InvalidConfig.Code
		resp.Resources = append(resp.Resources, r)
		return resp, nil, true
	})
	target := Target{Bootstrap: c.ListenAddrs()}
	_, err = AlterTopic(t.Context(), target, AlterTopicOptions{Name: "a", Partitions: 4, Configs: []string{"no.such.key=1"}})
	if !errors.Is(err, kerr.InvalidConfig) {
		t.Errorf("got %v", err)
	}
	if d, err := DescribeTopics(t.Context(), target, []string{"a"}); err != nil || len(d[0].Partitions) != 2 {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestTopicsAreFiltered(t *testing.T) {
	whole := PartitionDescription{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}}
	lame := PartitionDescription{Partition: 1, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}}
	dead := PartitionDescription{Partition: 2, Leader: -1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}}
	list := TopicDescriptions{
		{Name: "a", Partitions: []PartitionDescription{whole, lame, dead}},
		{Name: "b", Partitions: []PartitionDescription{whole}, Configs: map[string]string{"x": "1"}},
	}
	for want, f := range map[string]TopicFilter{
		"a0 a1 a2 b0": {}, "a1": {UnderReplicated: true}, "a2": {Unavailable: true},
		"a1 a2": {UnderReplicated: true, Unavailable: true}, "b0": {WithOverrides: true}, "": {WithOverrides: true, Unavailable: true},
	} {
		var got []string
		for _, d := range list.Filter(f) {
			for _, p := range d.Partitions {
				got = append(got, fmt.Sprint(d.Name, p.Partition))
			}
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("%+v: got %q, want %q", f, s, want)
		}
	}
}

func TestTopicsAreListedByPattern(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "orders", "orders.eu", "pay"))
	for pattern, want := range map[string]int{"": 3, "orders": 1, "orders.*": 2, "pay|orders": 2, "x": 0} {
		if list, err := ListTopics(t.Context(), target, ListTopicsOptions{Pattern: pattern}); err != nil || len(list) != want {
			t.Errorf("%q: %+v, %v", pattern, list, err)
		}
	}
	if _, err := ListTopics(t.Context(), target, ListTopicsOptions{Pattern: "("}); !isUsage(err) {
		t.Errorf("got %v", err)
	}
}

// singlePartitionPages describes the ten partitions of topic a, one per page.
type singlePartitionPages struct{}

func (singlePartitionPages) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	p := kmsg.DescribeTopicPartitionsResponseTopicPartition{EligibleLeaderReplicas: []int32{2}}
	if cursor := req.(*kmsg.DescribeTopicPartitionsRequest).Cursor; cursor != nil {
		p.Partition = cursor.Partition
	}
	topic := kmsg.DescribeTopicPartitionsResponseTopic{Topic: new("a")}
	topic.Partitions = append(topic.Partitions, p)
	resp := &kmsg.DescribeTopicPartitionsResponse{Topics: []kmsg.DescribeTopicPartitionsResponseTopic{topic}}
	if p.Partition < 9 {
		resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: "a", Partition: p.Partition + 1}
	}
	return resp, nil
}

func TestELROfPartitionOnLastPage(t *testing.T) {
	list := PartitionList{{Topic: "a", Partition: 9}}
	list.addELR(t.Context(), singlePartitionPages{}, []string{"a"})
	if !slices.Equal(list[0].ELR, []int32{2}) {
		t.Errorf("ELR %v", list[0].ELR)
	}
}
