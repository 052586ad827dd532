package operations

// The columns of the topic, group and node lists that need further requests. A list must still work without the ACLs for those requests and
// with a broker down, so a value that is unavailable stays nil and prints as a dash.

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health"
)

// detailsTimeout bounds how long a frozen broker delays a list.
const detailsTimeout = 5 * time.Second

// AddDetails fills in the size, retention and cleanup policy of the topics (DescribeLogDirs, DescribeConfigs).
func (l TopicList) AddDetails(ctx context.Context, t Target) error {
	if len(l) == 0 {
		return nil
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return err
	}
	defer done()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	meta, err := firstMetadata(ctx, client, req)
	if err != nil {
		return prefixed("list brokers", err)
	}
	var brokers []int32
	for _, b := range meta.Brokers {
		brokers = append(brokers, b.NodeID)
	}
	timeout := min(detailsTimeout, t.timeout())
	failed := l.addSizes(ctx, client, brokers, timeout)
	for _, id := range brokers {
		if fromBroker, _ := BrokerError(failed[id]); failed[id] == nil || fromBroker != nil {
			l.addConfigs(ctx, cmp.Or(t.home(client), client.Broker(int(id))), timeout)
			break
		}
	}
	return nil
}

// addSizes counts the largest replica of each partition. It returns the errors by broker.
func (l TopicList) addSizes(ctx context.Context, client *kgo.Client, brokers []int32, timeout time.Duration) map[int32]error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var partitions []topicPartition
	for _, topic := range l {
		for p := range int32(topic.Partitions) {
			partitions = append(partitions, topicPartition{topic.Name, p})
		}
	}
	replicas, failed := fetchReplicas(ctx, client, brokers, partitions)
	sizes := map[topicPartition]int64{}
	for _, r := range replicas {
		sizes[r.topicPartition] = max(sizes[r.topicPartition], r.size)
	}
	for i := range l {
		l[i].SizeBytes = new(int64)
		for p := range int32(l[i].Partitions) {
			size, known := sizes[topicPartition{l[i].Name, p}]
			if !known {
				l[i].SizeBytes = nil
				break
			}
			*l[i].SizeBytes += size
		}
	}
	return failed
}

func (l TopicList) addConfigs(ctx context.Context, broker *kgo.Broker, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	names := make([]string, len(l))
	for i := range l {
		names[i] = l[i].Name
	}
	configs, _ := selectedConfigs(ctx, broker, names, "retention.ms", "retention.bytes", "cleanup.policy", "remote.storage.enable", config.DisklessKey)
	for i := range l {
		c := configs[l[i].Name]
		l[i].CleanupPolicy = c["cleanup.policy"]
		if n, err := strconv.ParseInt(c["retention.ms"], 10, 64); err == nil {
			l[i].RetentionMs = &n
		}
		if n, err := strconv.ParseInt(c["retention.bytes"], 10, 64); err == nil {
			l[i].RetentionBytes = &n
		}
		if tiered, err := strconv.ParseBool(c["remote.storage.enable"]); err == nil {
			l[i].Tiered = &tiered
		}
		if config.IsDiskless(c) {
			l[i].Diskless = new(true)
		}
	}
}

// selectedConfigs returns some configs of topics, by topic and key, and the first error.
func selectedConfigs(ctx context.Context, broker kmsg.Requestor, topics []string, keys ...string) (configs map[string]map[string]string, first error) {
	const topicsPerRequest = 1000
	configs = map[string]map[string]string{}
	for chunk := range slices.Chunk(topics, topicsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range chunk {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: keys})
		}
		resp, err := req.RequestWith(ctx, broker)
		if err != nil {
			return configs, err
		}
		for _, r := range resp.Resources {
			first = cmp.Or(first, kafkaError(r.ErrorCode, r.ErrorMessage))
			configs[r.ResourceName] = map[string]string{}
			for _, c := range r.Configs {
				configs[r.ResourceName][c.Name] = value(c.Value)
			}
		}
	}
	return configs, first
}

// AddDetails fills in the member count, lag and diagnosis of the groups. Their coordinators have the totals, which saves fetching every
// offset. It describes only the groups for which they do not.
func (l GroupList) AddDetails(ctx context.Context, t Target) {
	if len(l) == 0 {
		return
	}
	t.Timeout = min(detailsTimeout, t.timeout())
	client, done, err := t.open(ctx)
	if err != nil {
		return
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()
	reports := diagnoseGroups(ctx, client, Distinct(l.Names()), false)
	o := DescribeGroupsOptions{View: GroupOffsets, diagnosed: true}
	rows := map[string]*GroupSummary{}
	for i := range l {
		row, r := &l[i], reports[l[i].Group]
		row.Diagnosis = r.Diagnosis
		if r.Totals == nil {
			o.Groups = append(o.Groups, row.Group)
			rows[row.Group] = row
			continue
		}
		row.Members = &r.Totals.Members
		row.Lag = r.Totals.Lag
		row.UncountedPartitions = r.Totals.Uncounted
	}
	if len(o.Groups) == 0 {
		return
	}
	described, _ := DescribeGroups(ctx, t, o)
	for _, d := range described {
		row := rows[d.Group]
		row.Members = &d.MemberCount
		row.UncountedPartitions = d.UncountedPartitions
		if row.UncountedPartitions < len(d.Partitions) {
			row.Lag = d.TotalLag
		}
	}
}

// Uncounted returns the number of partitions that TotalLag leaves out.
func (d *GroupDescription) Uncounted() (n int) {
	for i := range d.Partitions {
		if d.Partitions[i].Lag == nil {
			n++
		}
	}
	return n
}

// AddDetails fills in the version and disk space of the nodes, and the state of the dedicated controllers that respond.
func (c *ClusterDescription) AddDetails(ctx context.Context, t Target) {
	t.Timeout = min(detailsTimeout, t.timeout())
	report, err := requestHealth[health.Report](ctx, t, health.Request{}, nil)
	if err == nil {
		c.addReport(report)
	}
}

func (c *ClusterDescription) addReport(report *health.Report) {
	for _, n := range report.Nodes {
		if i := c.node(n.ID); i >= 0 {
			if c.Nodes[i].State == NodeUnknown && n.State == health.NodeUp {
				c.Nodes[i].State = NodeUp
			}
			disk, free := n.WorstDisk()
			c.Nodes[i].Version = n.Version
			c.Nodes[i].Disk = string(disk)
			c.Nodes[i].FreeBytes = free
		}
	}
}
