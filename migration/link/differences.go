package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	"github.com/streambus/streambus/security"
)

// clientVisibleConfigs are broker configs that applications commonly rely on. A link does not copy broker configs.
var clientVisibleConfigs = []string{
	"auto.create.topics.enable", "num.partitions", "default.replication.factor", "min.insync.replicas", "message.max.bytes",
	"unclean.leader.election.enable", "offsets.retention.minutes", "transaction.max.timeout.ms",
	"group.min.session.timeout.ms", "group.max.session.timeout.ms",
}

// noteDifferences reports what the clients and operators of an Apache Kafka source would notice after a switchover. It
// compares one of the source's brokers with this one.
func (s *source) noteDifferences(ctx context.Context, p *plan, acls []security.ACL, beforeKafka4 bool, f *findings) {
	kafka := kafkaimport.Source{Broker: map[string]string{}, Topics: p.overrides, ACLs: acls, BeforeKafka4: beforeKafka4}
	configs, err := s.readBrokerConfigs(ctx)
	if err != nil {
		f.note("the source's broker configs are not compared: %v", err)
	}
	var differing []string
	for _, c := range configs {
		value := textOf(c.Value)
		if c.Source != kmsg.ConfigSourceDefaultConfig {
			kafka.Broker[c.Name] = value
		}
		if slices.Contains(clientVisibleConfigs, c.Name) && value != s.Config.String(c.Name) {
			differing = append(differing, fmt.Sprintf("%s=%s (here %s)", c.Name, value, s.Config.String(c.Name)))
		}
	}
	if len(differing) > 0 {
		f.note("difference: broker configs are not copied, and this node's properties differ from the source's %s", listOf(differing))
	}
	kafka.SyncTime, _ = disk.SyncTime(s.Env, s.Config.List("log.dirs")[0]) // Differences reports a missing measurement
	for _, line := range kafkaimport.Differences(kafka, s.Config) {
		f.note("difference: %s", line)
	}
}

func (s *source) readBrokerConfigs(ctx context.Context) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	m, err := s.metadata(ctx, []string{})
	if err != nil {
		return nil, err
	}
	if len(m.Brokers) == 0 {
		return nil, errors.New("the source lists no broker")
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(m.Brokers[0].NodeID))}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	if len(resp.Resources) != 1 {
		return nil, errors.New("the source returned no configs")
	}
	return resp.Resources[0].Configs, s.sourceError(resp.Resources[0].ErrorCode, "DescribeConfigs", "--cluster")
}
