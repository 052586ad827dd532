package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// followDynamic applies dynamic broker configs, as a node does.
func followDynamic(c *config.Config) func(*controller.Image, controller.Changes) {
	return func(next *controller.Image, changes controller.Changes) {
		if changes.ConfigsOf(controller.BrokerConfig) {
			c.SetDynamic(config.Dynamic{Broker: next.Config(controller.BrokerConfig, "1"), Cluster: next.Config(controller.BrokerConfig, "")})
		}
	}
}

// configRequests are requests about configs that have something in every field.
func configRequests() []kmsg.Request {
	full, change, elect := kmsg.NewPtrAlterConfigsRequest(), kmsg.NewPtrIncrementalAlterConfigsRequest(), electRequest(2, 1, elections("t", 0))
	full.Version, change.Version = 2, 1
	full.Resources = append(full.Resources, fullResource(topicType, "t", map[string]*string{"retention.ms": ptr("5")}))
	for _, op := range []kmsg.IncrementalAlterConfigOp{opSet, opDelete, opAppend, opSubtract} {
		change.Resources = append(change.Resources,
			changeConfig(topicType, "t", op, "cleanup.policy", ptr("compact")), changeConfig(brokerType, "1", op, "log.cleanup.policy", ptr("compact")),
			changeConfig(groupType, "g", op, "consumer.session.timeout.ms", ptr("50000")), changeConfig(metricsType, "m", op, "match", ptr("client_id=a")))
	}
	describe := describeConfigsRequest(4, resource(topicType, "t", "retention.ms"), resource(brokerType, "1"), resource(groupType, "g"), resource(metricsType, "m"))
	return []kmsg.Request{full, change, elect, describe, producersRequest("t", 0), quorumRequest(2, "__cluster_metadata", 0), dirsRequest(5, "t")}
}

// store writes a config to the metadata without validation, as another release may have.
func (q *testQuorum) store(t *testing.T, resource controller.ConfigResource, key, value string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := q.machine.Image()
	events := []controller.Event{&controller.ConfigChanged{Resource: resource, Key: key, Value: &value}}
	image, changes, err := before.ApplyBatch(before.LastIndex()+1, 1, before.Batch(1, events).Encode(nil))
	must(t, err)
	q.machine.Committed(image)
	q.imageMu.Lock()
	q.image = image
	q.imageMu.Unlock()
	for _, w := range q.watchers {
		w(image, changes)
	}
}

func TestStoredConfigOfALaterReleaseBlocksNoChange(t *testing.T) {
	for _, c := range []struct {
		kind              kmsg.ConfigResourceType
		name              string
		stored            string // has the value "later"
		key, good, denied string
	}{
		{brokerType, "", "of.a.later.release", "log.retention.ms", "1000", "x"},
		{brokerType, "", "log.wal.io", "log.retention.ms", "1000", "x"},
		{brokerType, "1", "log.flush.policy", "log.retention.ms", "1000", "x"},
		{topicType, "t", "of.a.later.release", "remote.storage.enable", "false", "true"},
		{topicType, "t", "compression.type", "remote.storage.enable", "false", "true"},
		{groupType, "g", "of.a.later.release", "consumer.session.timeout.ms", "50000", "1"},
		{groupType, "g", "share.isolation.level", "consumer.session.timeout.ms", "50000", "1"},
		{metricsType, "m", "of.a.later.release", "interval.ms", "1000", "1"},
	} {
		bubble.Test(t, func(t *testing.T) {
			b := startBroker(t)
			b.createTopic("t", 1)
			client := b.dial()
			resource := controller.ConfigResource{Kind: controller.ConfigKind(c.kind), Name: c.name}
			b.quorum.store(t, resource, c.stored, "later")
			stored := func() string { return b.quorum.Image().Config(resource.Kind, resource.Name)[c.stored] }
			accepts := func(key, value string) bool {
				return client.change(1, false, setConfig(c.kind, c.name, key, value))[0].ErrorCode == 0
			}
			if !accepts(c.key, c.good) || stored() != "later" {
				t.Errorf("%+v: another change is rejected, or has removed the value", c)
			}
			if accepts(c.key, c.denied) || c.kind != brokerType && accepts(c.stored, "changed") {
				t.Errorf("%+v: an invalid change is accepted", c)
			}
			if _, described := client.describe(c.kind, c.name)[c.stored]; !described {
				t.Errorf("%+v: DescribeConfigs omits it", c)
			}
			client.mustChange(changeConfig(c.kind, c.name, opDelete, c.stored, nil))
			if stored() != "" {
				t.Errorf("%+v: it cannot be removed", c)
			}
		})
	}
}
