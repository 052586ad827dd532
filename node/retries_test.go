package node

import (
	"testing"

	"github.com/streambus/streambus/controller"
)

func TestUnreachableQuorumMemberCountsRetries(t *testing.T) {
	t.Parallel()
	nodes, _, _ := startThree(t)
	stopNode(t, nodes[3])
	await(t, "retries are counted", nodes[1:2], func(*controller.Image) bool {
		return metricSum(t, nodes[1:3], `streambus_retries_total{operation="quorum_replication"}`) > 0
	})
}
