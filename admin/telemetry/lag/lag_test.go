package lag

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

var now = time.UnixMilli(1_700_000_100_000)

// leader is another node, which leads all partitions of the topic orders. Their ends are 100.
type leader struct {
	t         *testing.T
	old       bool  // of a release that does not know the tagged field
	err       error // of the connection
	failed    int32 // a partition that returns an error; -1: none
	requested string
}

func (l *leader) send(_ context.Context, node int32, r kmsg.Request) (kmsg.Response, error) {
	req, resp := r.(*kmsg.ListOffsetsRequest), kmsg.NewPtrListOffsetsResponse()
	if l.requested = ""; l.err != nil {
		return nil, l.err
	}
	for _, t := range req.Topics {
		out := kmsg.NewListOffsetsResponseTopic()
		out.Topic = t.Topic
		for _, p := range t.Partitions {
			a := kmsg.NewListOffsetsResponseTopicPartition()
			a.Partition, a.Offset = p.Partition, 100
			if p.Partition == l.failed {
				a.ErrorCode = kafkaproto.ErrNotLeaderOrFollower.Num
			}
			p.UnknownTags.Each(func(tag uint32, field []byte) {
				if tag != kafkaproto.TagUnreadFrom {
					return
				}
				requested := kafkaproto.Int64s(field)
				l.requested += fmt.Sprintf("%d:%s/%d%v ", node, t.Topic, p.Partition, requested)
				var result []byte
				for i := 0; i < len(requested); i += 2 {
					records, since := 100-requested[i], now.UnixMilli()-30_000
					if requested[i+1] == 100 {
						records, since = -1, -1
					}
					result = kafkaproto.AppendInt64s(result, records, since)
				}
				if !l.old {
					a.UnknownTags.Set(kafkaproto.TagUnread, result)
				}
			})
			out.Partitions = append(out.Partitions, a)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// cluster has the topic orders, whose partitions node 2 leads, and one without a leader.
func cluster(t *testing.T) *controller.Image {
	events := []controller.Event{&controller.TopicCreated{ID: kafkaproto.TopicID{1}, Name: "orders"}}
	for i, of := range []int32{2, 2, controller.NoLeader} {
		events = append(events, &controller.PartitionChanged{Topic: kafkaproto.TopicID{1}, Partition: controller.Partition{
			ID: kafkaproto.PartitionID(i), Replicas: []int32{2}, ISR: []int32{2}, Leader: of,
		}})
	}
	image, _, err := controller.NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func overview(group string, offsets ...int64) groups.GroupOverview {
	g := groups.GroupOverview{ListedGroup: groups.ListedGroup{Group: group}, Members: 1}
	positions := make([]groups.Position, len(offsets))
	for i, o := range offsets {
		positions[i] = groups.Position{Partition: kafkaproto.PartitionID(i), Offset: kafkaproto.Offset(o)}
	}
	g.Topics = []groups.TopicPositions{{Topic: "deleted", Partitions: positions}, {Topic: "orders", Partitions: positions}}
	return g
}

// show formats a sample: committed offset, lag in records and lag in seconds; ? if the leader did not respond.
func show(s *Sample) string {
	var out strings.Builder
	for _, g := range s.Groups {
		fmt.Fprintf(&out, "%s:", g.Name)
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				fmt.Fprintf(&out, " %s/%d=%d", t.Name, p.ID, p.Committed)
				if p.Known() {
					fmt.Fprintf(&out, "+%d(%v)", p.Records, p.Behind(now).Seconds())
				} else {
					out.WriteString("?")
				}
			}
		}
		out.WriteString("; ")
	}
	return strings.TrimSuffix(out.String(), "; ")
}

func TestOneRequestPerLeaderCoversAllGroups(t *testing.T) {
	image, l := cluster(t), &leader{t: t, failed: -1}
	var coordinators []any
	var coordinatorErr error
	s := New(Options{
		Clock: env.NewFakeClock(now), NodeID: 1, Image: func() *controller.Image { return image }, Ask: l.send,
		Groups:    func(_ any, done func([]any, error)) { done(coordinators, coordinatorErr) },
		Partition: func(kafkaproto.TopicPartition) (*partition.Partition, error) { return nil, errors.New("not here") },
	})
	for i, step := range []struct {
		do              func()
		requested, want string
	}{
		{func() {
			coordinators = []any{[]groups.GroupOverview{overview("b", 90, 100, 5)}, []groups.GroupOverview{overview("a", 70)}}
		}, "2:orders/0[70 -1 90 -1] 2:orders/1[100 -1] ", "a: orders/0=70+30(30); b: orders/0=90+10(30) orders/1=100+0(30) orders/2=5?"},
		{func() { coordinators[1] = []groups.GroupOverview{overview("a", 80)} }, // the others have not moved, and neither has the end
			"2:orders/0[80 -1 90 100] 2:orders/1[100 100] ", "a: orders/0=80+20(30); b: orders/0=90+10(30) orders/1=100+0(30) orders/2=5?"},
		{func() { l.failed = 0 }, "2:orders/0[80 100 90 100] 2:orders/1[100 100] ", "a: orders/0=80?; b: orders/0=90? orders/1=100+0(30) orders/2=5?"},
		{func() { l.failed, l.old = -1, true }, "2:orders/0[80 -1 90 -1] 2:orders/1[100 100] ", "a: orders/0=80+20(0); b: orders/0=90+10(0) orders/1=100+0(0) orders/2=5?"},
		{func() { l.err = errors.New("no connection") }, "", "a: orders/0=80?; b: orders/0=90? orders/1=100? orders/2=5?"},
		{func() { coordinators, coordinatorErr = nil, errors.New("loading") }, "", "a: orders/0=80?; b: orders/0=90? orders/1=100? orders/2=5?"},
	} {
		step.do()
		s.Take(t.Context())
		if got := show(s.Last()); got != step.want || l.requested != step.requested {
			t.Errorf("step %d: asked %q, want %q\ngot  %s\nwant %s", i, l.requested, step.requested, got, step.want)
		}
	}
}
