package node

import (
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// canGoBack reports whether this node was imported from KRaft, and `import finish` has not run on it.
func (k *kafkaMigration) canGoBack() bool { return k.imported != nil && k.imported.HasKafkaFiles() }

// checkFeatureUpdates rejects feature levels that would prevent `import back`, until `import finish` has run on all running nodes.
// It queries the other nodes, because this one may have joined after the import.
func (n *Node) checkFeatureUpdates(updates []controller.FeatureUpdate) error {
	image := n.quorum.Image()
	if image.Config(controller.OriginConfig, "") == nil {
		return nil
	}
	origin, err := kafkaimport.Origin(image)
	if err != nil {
		return err
	}
	levels := map[string]int16{}
	for _, u := range updates {
		if u.Level > image.Features()[u.Name] {
			levels[u.Name] = u.Level
		}
	}
	raised := kafkaimport.RaisedFeatures(origin, levels)
	if len(raised) == 0 {
		return nil
	}
	unfinished := []int32{n.settings.nodeID} // a node that is still starting reports no status
	if !n.kafka.canGoBack() {
		unfinished, err = n.monitor.UnfinishedImports(n.ctx)
	}
	if len(unfinished) == 0 {
		return err
	}
	return kafkaproto.ErrInvalidUpdateVersion.With("Raising %s would prevent the rollback to Kafka (import back). "+
		"When you no longer need that, run streambus import finish on each node, then repeat this command. Node %d still has Kafka's files.",
		strings.Join(raised, ", "), unfinished[0])
}
