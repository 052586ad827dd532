package clustertest

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestUnreachableQuorumMemberCountsRetries(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		stopNode(t, nodes[3])
		await(t, "retries are counted", nodes[1:2], func(*controller.Image) bool {
			time.Sleep(100 * time.Millisecond) // a scrape is expensive
			return metricSum(t, nodes[1:3], `streambus_retries_total{operation="quorum_replication"}`) > 0
		})
	})
}
