package node

import (
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/takeover"
)

// finishPollInterval is how often a node checks whether `import finish`, which is another process, has run.
const finishPollInterval = 2 * time.Second

// watchImportFinish keeps canGoBack current, so that health checks need not touch a disk, which may be stalled.
func (n *Node) watchImportFinish() {
	imported := n.kafka.imported
	if imported == nil || !imported.HasKafkaFiles() {
		return
	}
	n.kafka.canGoBack.Store(true)
	n.running.Go(func() {
		defer n.kafka.canGoBack.Store(false)
		for imported.HasKafkaFiles() {
			if !env.Sleep(n.ctx, n.o.Env.Clock, finishPollInterval) {
				return
			}
		}
	})
}

// checkFeatureUpdates rejects feature levels that would prevent `import back`, until `import finish` has run on this node.
func (n *Node) checkFeatureUpdates(updates []controller.FeatureUpdate) error {
	image := n.quorum.Image()
	if n.kafka.imported == nil || image.Config(controller.OriginConfig, "") == nil || !n.kafka.imported.HasKafkaFiles() {
		return nil
	}
	origin, err := takeover.Origin(image)
	if err != nil {
		return err
	}
	levels := map[string]int16{}
	for _, u := range updates {
		if u.Level > image.Features()[u.Name] {
			levels[u.Name] = u.Level
		}
	}
	raised := takeover.RaisedFeatures(origin, levels)
	if len(raised) == 0 {
		return nil
	}
	return kafkaproto.ErrInvalidUpdateVersion.With("Raising %s would prevent the rollback to Kafka (import back). "+
		"When you no longer need that, run streambus import finish on each node, then repeat this command.", strings.Join(raised, ", "))
}
