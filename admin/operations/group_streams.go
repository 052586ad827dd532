package operations

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const streamsGroupDescribeKey = 89

// GroupTasks are the tasks of a Kafka Streams application that a member runs, as SUBTOPOLOGY_PARTITION.
type GroupTasks struct {
	Active  []string `json:"active"`
	Standby []string `json:"standby,omitempty"` // replicate the state of other members' tasks
}

// describeStreamsGroups queries each group's coordinator (StreamsGroupDescribe, key 89).
func describeStreamsGroups(ctx context.Context, client *kgo.Client, names []string, found map[string]GroupDescription, errs map[string]error) {
	coordinators := kadm.NewClient(client).FindGroupCoordinators(ctx, names...)
	for _, name := range names {
		c := coordinators[name]
		if c.Err != nil {
			errs[name] = c.Err
			continue
		}
		req := kmsg.NewPtrStreamsGroupDescribeRequest()
		req.Groups = []string{name}
		resp, err := req.RequestWith(ctx, client.Broker(int(c.NodeID)))
		switch {
		case err != nil:
			errs[name] = err
		case len(resp.Groups) != 1:
			errs[name] = orMissing(nil)
		default:
			if errs[name] = kafkaError(resp.Groups[0].ErrorCode, resp.Groups[0].ErrorMessage); errs[name] == nil {
				found[name] = streamsGroup(&resp.Groups[0], GroupCoordinator{c.NodeID, c.Host, c.Port})
			}
		}
	}
}

// streamsGroup describes a group by its tasks, and by the partitions that those read.
func streamsGroup(g *kmsg.StreamsGroupDescribeResponseGroup, at GroupCoordinator) GroupDescription {
	d := GroupDescription{
		Group: g.Group, Type: "streams", State: g.State, ProtocolType: "streams", Epoch: &g.Epoch, Coordinator: at, MemberCount: len(g.Members), Members: []GroupMember{},
	}
	if g.AssignorName != nil {
		d.Assignor = *g.AssignorName
	}
	inputs := map[string][]string{}
	if g.Topology != nil {
		for _, s := range g.Topology.Subtopologies {
			inputs[s.SubtopologyID] = slices.Clone(s.SourceTopics)
			for _, t := range s.RepartitionSourceTopics {
				inputs[s.SubtopologyID] = append(inputs[s.SubtopologyID], t.Topic)
			}
		}
	}
	for _, m := range g.Members {
		row := GroupMember{MemberID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Assignment: map[string][]int32{}}
		if m.InstanceID != nil {
			row.InstanceID = *m.InstanceID
		}
		row.Tasks = &GroupTasks{Active: taskNames(m.Assignment.ActiveTasks), Standby: taskNames(m.Assignment.StandbyTasks)}
		for _, t := range m.Assignment.ActiveTasks {
			for _, topic := range inputs[t.SubtopologyID] {
				row.Assignment[topic] = slices.Sorted(slices.Values(append(row.Assignment[topic], t.Partitions...)))
			}
		}
		d.Members = append(d.Members, row)
	}
	return d
}

func taskNames(tasks []kmsg.TaskIDs) []string {
	names := []string{}
	for _, t := range tasks {
		for _, p := range t.Partitions {
			names = append(names, fmt.Sprintf("%s_%d", t.SubtopologyID, p))
		}
	}
	return names
}
