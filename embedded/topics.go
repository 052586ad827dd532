package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
)

const metadataTimeout = time.Minute

// Leader returns the node that leads a partition, according to the newest metadata on any running node. It returns nil if the partition
// does not exist or has no running leader, as during a failover.
func (c *Cluster) Leader(topic string, partition int) *Node {
	var newest *controller.Image
	for _, p := range c.running() {
		if image := p.server.Quorum().Image(); newest == nil || image.LastIndex() > newest.LastIndex() {
			newest = image
		}
	}
	if newest == nil {
		return nil
	}
	t, ok := newest.Topic(topic)
	if !ok || partition < 0 || partition >= len(t.Partitions) {
		return nil
	}
	if n := c.Node(int(t.Partitions[partition].Leader)); n != nil && n.Running() {
		return n
	}
	return nil
}

// createTopics creates the missing topics of Options.Topics, and waits until every node knows all brokers and leaders. It submits the
// command directly to the controller, so it needs no credentials if the listener requires authentication.
func (c *Cluster) createTopics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	if err := c.awaitMetadata(ctx, c.checkBrokers); err != nil {
		return err
	}
	p := c.nodes[0].process.Load()
	if p == nil {
		return c.Wait()
	}
	quorum := p.server.Quorum()
	var create controller.CreateTopics
	for _, name := range slices.Sorted(maps.Keys(c.options.Topics)) {
		partitions := c.options.Topics[name]
		if t, ok := quorum.Image().Topic(name); !ok {
			create.Topics = append(create.Topics, controller.CreateTopic{Name: name, NumPartitions: int32(partitions), ReplicationFactor: -1})
		} else if len(t.Partitions) < partitions {
			return fmt.Errorf("topic %q exists with %d partitions, fewer than the %d in Options.Topics", name, len(t.Partitions), partitions)
		}
	}
	if len(create.Topics) > 0 {
		results, err := quorum.Submit(ctx, create)
		if err != nil {
			return fmt.Errorf("creating topics: %w", err)
		}
		for _, result := range results.([]controller.CreateTopicResult) {
			if result.Err != nil {
				return fmt.Errorf("creating topic %q: %w", result.Name, result.Err)
			}
		}
	}
	return c.awaitMetadata(ctx, c.checkLeaders)
}

func (c *Cluster) checkBrokers(image *controller.Image) error {
	for _, n := range c.nodes {
		if b, ok := image.Broker(int32(n.id)); n.isBroker() && (!ok || !b.Active()) {
			return fmt.Errorf("broker %d is not active", n.id)
		}
	}
	return nil
}

func (c *Cluster) checkLeaders(image *controller.Image) error {
	for name := range c.options.Topics {
		t, ok := image.Topic(name)
		if !ok || slices.ContainsFunc(t.Partitions, func(p *controller.Partition) bool { return p.Leader < 0 }) {
			return fmt.Errorf("topic %q has a partition without a leader", name)
		}
	}
	return nil
}

// awaitMetadata waits until check accepts the metadata of every running node.
func (c *Cluster) awaitMetadata(ctx context.Context, check func(*controller.Image) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ended, cancel)()
	for _, p := range c.running() {
		quorum := p.server.Quorum()
		if quorum.Await(ctx, func(image *controller.Image) bool { return check(image) == nil }) != nil {
			<-ctx.Done() // a quorum closes before its node reports the cause
			return cmp.Or(context.Cause(c.ended), errors.Join(check(quorum.Image()), ctx.Err()))
		}
	}
	return nil
}
