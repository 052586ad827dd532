package operations

import (
	"testing"

	"github.com/streambus/streambus/internal/health"
)

func TestDetailsShowThatADedicatedControllerIsUp(t *testing.T) {
	t.Parallel()
	c := &ClusterDescription{Nodes: []NodeDescription{{ID: 0, State: NodeFenced}, {ID: 1000, State: NodeUnknown}, {ID: 1001, State: NodeUnknown}}}
	c.addReport(&health.Report{Nodes: []health.Node{{ID: 0, State: health.NodeUp}, {ID: 1000, State: health.NodeUp}, {ID: 1001, State: health.NodeUnreachable}}})
	for i, want := range []string{NodeFenced, NodeUp, NodeUnknown} {
		if n := c.Nodes[i]; n.State != want {
			t.Errorf("node %d is %s, want %s", n.ID, n.State, want)
		}
	}
}
