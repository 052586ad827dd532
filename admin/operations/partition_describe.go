package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// PartitionInfo has all that the cluster reports about a partition. A field is nil if no broker reported it.
type PartitionInfo struct {
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"` // -1: none
	LeaderEpoch int32   `json:"leaderEpoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	ELR         []int32 `json:"elr,omitempty"` // eligible leader replicas (KIP-966)
	LastELR     []int32 `json:"lastKnownElr,omitempty"`
	Offline     []int32 `json:"offlineReplicas,omitempty"`
	Start       *int64  `json:"start"`  // log start offset
	Stable      *int64  `json:"stable"` // last stable offset
	End         *int64  `json:"end"`    // high watermark
	Size        *int64  `json:"size"`   // bytes on the leader's disk
	// Of a tiered partition: the first offset on the leader's disk, and the first that the object store does not have yet.
	DiskStart *int64         `json:"diskStart,omitempty"`
	TieredEnd *int64         `json:"tieredEnd,omitempty"`
	States    []ReplicaState `json:"replicaStates,omitempty"`
	Error     string         `json:"error,omitempty"`
}

// ReplicaState is the state of a replica. A replica that is moving to another directory is listed twice. Size, Written and Flushed are nil
// if its broker did not respond; Apache Kafka does not report the last two.
type ReplicaState struct {
	Broker   int32  `json:"broker"`
	Leader   bool   `json:"leader"`
	InSync   bool   `json:"inSync"`
	Eligible bool   `json:"eligible"` // not in sync, but may lead without loss (KIP-966)
	Offline  bool   `json:"offline"`
	Dir      string `json:"dir,omitempty"`
	Size     *int64 `json:"size"` // bytes
	// Lag is the number of records that the replica lacks: of those that the leader has written or, if that is unknown, of those below
	// the high watermark that the replica knows.
	Lag     *int64 `json:"lag"`
	Written *int64 `json:"written"` // end of its log
	Flushed *int64 `json:"flushed"` // end of the part that survives a power failure
	Future  bool   `json:"future,omitempty"`
}

// PartitionList is sorted by topic and partition.
type PartitionList []PartitionInfo

// DescribePartitions describes the selected partitions, or those of all topics that are not internal (Metadata,
// DescribeTopicPartitions, ListOffsets, DescribeLogDirs). If some fail, it returns the others and an error that joins the reasons.
func DescribePartitions(ctx context.Context, t Target, selections []PartitionSelection) (PartitionList, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	names := make([]string, len(selections))
	for i, s := range selections {
		names[i] = s.Topic
	}
	details, err := admin.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return nil, fmt.Errorf("describe partitions: %w", err)
	}
	if len(selections) == 0 {
		details.FilterInternal()
		for _, name := range details.Names() {
			selections = append(selections, PartitionSelection{Topic: name})
		}
	}
	partitions, missing := partitionsOf(ctx, admin, selections)
	list := make(PartitionList, 0, len(partitions))
	for _, p := range partitions {
		list = append(list, partitionInfo(p, details[p.topic].Partitions[p.partition]))
	}
	list.addOffsets(ctx, admin, partitions)
	if clusterSupportsAPI(ctx, admin, describeTopicPartitionsKey) {
		list.addELR(ctx, client, topicsOf(partitions))
	}
	list.addTiers(ctx, client)
	list.addStates(ctx, client, partitions)
	if missing != nil {
		missing = prefixed("describe partitions", missing)
	}
	return list, missing
}

const describeTopicPartitionsKey = 75

func partitionInfo(p topicPartition, d kadm.PartitionDetail) PartitionInfo {
	info := PartitionInfo{
		Topic: p.topic, Partition: p.partition, Leader: d.Leader, LeaderEpoch: d.LeaderEpoch,
		Replicas: d.Replicas, ISR: d.ISR, Offline: d.OfflineReplicas,
	}
	info.note(d.Err)
	return info
}

// note keeps the first error of a partition.
func (p *PartitionInfo) note(err error) {
	if err != nil && p.Error == "" {
		p.Error = oneLine(err.Error())
	}
}

func (l PartitionList) addOffsets(ctx context.Context, admin *kadm.Client, partitions []topicPartition) {
	if len(partitions) == 0 {
		return
	}
	topics := topicsOf(partitions)
	for _, query := range []struct {
		list func(context.Context, ...string) (kadm.ListedOffsets, error)
		to   func(*PartitionInfo) **int64
	}{
		{admin.ListStartOffsets, func(p *PartitionInfo) **int64 { return &p.Start }},
		{admin.ListCommittedOffsets, func(p *PartitionInfo) **int64 { return &p.Stable }},
		{admin.ListEndOffsets, func(p *PartitionInfo) **int64 { return &p.End }},
	} {
		listed, _ := query.list(ctx, topics...) // ignored: listedOffset returns an error for each partition that is missing
		for i, p := range partitions {
			offset, err := listedOffset(listed, p)
			*query.to(&l[i]) = offset
			l[i].note(err)
		}
	}
}

// addStates queries the replicas' brokers for sizes and log end offsets. These stay nil if a broker does not respond or rejects the
// request.
func (l PartitionList) addStates(ctx context.Context, client *kgo.Client, partitions []topicPartition) {
	var brokers []int32
	for i := range l {
		for _, id := range l[i].Replicas {
			if !slices.Contains(brokers, id) && !slices.Contains(l[i].Offline, id) {
				brokers = append(brokers, id)
			}
		}
	}
	reports, _ := fetchReplicas(ctx, client, brokers, partitions)
	of := map[topicPartition][]replicaReport{}
	for _, r := range reports {
		of[r.topicPartition] = append(of[r.topicPartition], r)
	}
	for i, p := range partitions {
		l[i].addReplicas(of[p])
	}
}

// addReplicas combines the metadata with the reports of the replicas' brokers.
func (p *PartitionInfo) addReplicas(reports []replicaReport) {
	var end *int64
	for i := range reports {
		if reports[i].broker == p.Leader && !reports[i].future {
			p.Size, end = &reports[i].size, reports[i].written
		}
	}
	for _, id := range p.Replicas {
		s := ReplicaState{
			Broker: id, Leader: id == p.Leader, InSync: slices.Contains(p.ISR, id),
			Eligible: slices.Contains(p.ELR, id), Offline: slices.Contains(p.Offline, id),
		}
		known := len(p.States)
		for _, r := range reports {
			if r.broker != id {
				continue
			}
			s.Dir, s.Size, s.Lag, s.Future = r.dir, &r.size, &r.lag, r.future
			s.Written, s.Flushed = r.written, r.flushed
			if end != nil && r.written != nil {
				behind := max(0, *end-*r.written)
				s.Lag = &behind
			}
			p.States = append(p.States, s)
		}
		if len(p.States) == known {
			p.States = append(p.States, s)
		}
	}
}

// addELR adds the eligible leader replicas. Only DescribeTopicPartitions (key 75) reports them, page by page.
func (l PartitionList) addELR(ctx context.Context, client kmsg.Requestor, topics []string) {
	index := map[topicPartition]*PartitionInfo{}
	for i := range l {
		index[topicPartition{l[i].Topic, l[i].Partition}] = &l[i]
	}
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = 2000
	for _, name := range topics {
		t := kmsg.NewDescribeTopicPartitionsRequestTopic()
		t.Topic = name
		req.Topics = append(req.Topics, t)
	}
	for ctx.Err() == nil {
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if info := index[topicPartition{value(t.Topic), p.Partition}]; info != nil {
					info.ELR, info.LastELR = p.EligibleLeaderReplicas, p.LastKnownELR
				}
			}
		}
		if resp.NextCursor == nil {
			return
		}
		cursor := kmsg.NewDescribeTopicPartitionsRequestCursor()
		cursor.Topic, cursor.Partition = resp.NextCursor.Topic, resp.NextCursor.Partition
		req.Cursor = &cursor
	}
}

func value(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// errNoPartitions is returned by commands for which no selection does not mean all partitions.
var errNoPartitions = errors.New("specify topics, or partitions as TOPIC:PARTITION")
