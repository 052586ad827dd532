package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicDescription is one topic with its partitions.
type TopicDescription struct {
	Name              string                 `json:"name"`
	ID                string                 `json:"id,omitempty"`
	Internal          bool                   `json:"internal"`
	ReplicationFactor int                    `json:"replicationFactor"`
	Partitions        []PartitionDescription `json:"partitions"`
	Configs           map[string]string      `json:"configs,omitempty"` // set on the topic itself; nil if the broker doesn't serve DescribeConfigs
	Packing           *PackingSaving         `json:"packing,omitempty"` // nil if no leader reports a saving

	FilteredOut int `json:"-"` // partitions that Filter has removed
}

// PartitionDescription is one partition. Start and End are its log start offset and its high watermark, or nil if its leader does not
// respond.
type PartitionDescription struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"` // -1: none
	LeaderEpoch int32   `json:"leaderEpoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Offline     []int32 `json:"offlineReplicas,omitempty"`
	Start       *int64  `json:"start"`
	End         *int64  `json:"end"`
	Error       string  `json:"error,omitempty"`

	Waiting *WaitingRecords `json:"waiting,omitempty"` // of a delayed topic: the records from End on
}

// TopicDescriptions are in the order of the request, or sorted by name.
type TopicDescriptions []TopicDescription

// DescribeTopics describes the named topics, or all that are not internal. If some fail, it returns the others and an error that joins
// the reasons.
func DescribeTopics(ctx context.Context, t Target, names []string) (TopicDescriptions, error) {
	return describeTopics(ctx, t, names, withConfigs)
}

// DescribeTopicsWithoutConfigs is DescribeTopics, but faster: DescribeConfigs cannot be limited to the overridden configs.
func DescribeTopicsWithoutConfigs(ctx context.Context, t Target, names []string) (TopicDescriptions, error) {
	return describeTopics(ctx, t, names, withOffsets)
}

// DescribeTopicMetadata is DescribeTopics without configs and offsets. It does not wait for partition leaders.
func DescribeTopicMetadata(ctx context.Context, t Target, names []string) (TopicDescriptions, error) {
	return describeTopics(ctx, t, names, metadataOnly)
}

// topicDetail is how much describeTopics fetches. Each level includes the ones before it.
type topicDetail int

const (
	metadataOnly topicDetail = iota
	withOffsets
	withConfigs
)

func describeTopics(ctx context.Context, t Target, names []string, detail topicDetail) (TopicDescriptions, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	details, err := admin.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("describe topics: %w", err)
	}
	if len(names) == 0 {
		details.FilterInternal()
		names = details.Names()
	}
	list := TopicDescriptions{}
	var errs []error
	for _, name := range names {
		d := details[name]
		if d.Err != nil {
			errs = append(errs, fmt.Errorf("describe topic %s: %w", name, d.Err))
			continue
		}
		list = append(list, describeTopic(d))
	}
	if detail >= withOffsets {
		addOffsets(ctx, admin, list)
		if detail == withConfigs && len(list) > 0 && clusterSupportsAPI(ctx, admin, describeConfigsKey) {
			addConfigs(ctx, t.requestor(client), list)
		}
		addDelayed(ctx, client, list)
		addPacking(ctx, client, list)
	}
	return list, errors.Join(errs...)
}

func describeTopic(d kadm.TopicDetail) TopicDescription {
	t := TopicDescription{Name: d.Topic, ID: optionalID(d.ID), Internal: d.IsInternal, ReplicationFactor: d.Partitions.NumReplicas()}
	for _, p := range d.Partitions.Sorted() {
		row := PartitionDescription{
			Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
			Replicas: p.Replicas, ISR: p.ISR, Offline: p.OfflineReplicas,
		}
		if p.Err != nil {
			row.Error = p.Err.Error()
		}
		t.Partitions = append(t.Partitions, row)
	}
	return t
}

// addOffsets queries the leaders for offsets. If a leader does not respond, its partitions have an error instead.
func addOffsets(ctx context.Context, admin *kadm.Client, list TopicDescriptions) {
	if len(list) == 0 {
		return
	}
	names := make([]string, len(list))
	for i := range list {
		names[i] = list[i].Name
	}
	starts, startErr := admin.ListStartOffsets(ctx, names...)
	ends, endErr := admin.ListEndOffsets(ctx, names...)
	for i := range list {
		for j := range list[i].Partitions {
			p := &list[i].Partitions[j]
			p.Start = p.offset(starts, list[i].Name, startErr)
			p.End = p.offset(ends, list[i].Name, endErr)
		}
	}
}

func (p *PartitionDescription) offset(listed kadm.ListedOffsets, topic string, err error) *int64 {
	o, ok := listed.Lookup(topic, p.Partition)
	if ok && o.Err == nil {
		return &o.Offset
	}
	if ok {
		err = o.Err
	}
	if p.Error == "" && err != nil {
		p.Error = err.Error()
	}
	return nil
}

// addConfigs adds the properties that are set on the topics. It ignores errors, because the rest of the description is useful
// without them.
func addConfigs(ctx context.Context, client requestor, list TopicDescriptions) {
	resources := make([]ConfigResource, len(list))
	for i := range list {
		resources[i] = ConfigResource{"topic", list[i].Name}
	}
	found, _ := fetchConfigs(ctx, client, resources, false)
	for i, r := range resources {
		entries, ok := found[r]
		if !ok {
			continue
		}
		list[i].Configs = map[string]string{}
		for _, e := range entries {
			if e.Source == kmsg.ConfigSourceDynamicTopicConfig {
				list[i].Configs[e.Name] = value(e.Value)
			}
		}
	}
}

func clusterSupportsAPI(ctx context.Context, admin *kadm.Client, key int16) bool {
	versions, err := admin.ApiVersions(ctx)
	if err != nil {
		return false
	}
	for _, v := range versions {
		if _, ok := v.KeyMaxVersion(key); ok && v.Err == nil {
			return true
		}
	}
	return false
}

const describeConfigsKey = 32
