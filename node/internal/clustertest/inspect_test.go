package clustertest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/security"
)

// Node is a started node with its components.
type Node struct {
	*node.Node
	node.Components
	options node.Options // as passed to node.Start
}

// startWith is node.Start for tests that choose all options and stop the node themselves.
func startWith(ctx context.Context, o node.Options) (*Node, error) {
	n, err := node.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	return &Node{Node: n, Components: n.Inspect(), options: o}, nil
}

func (n *Node) listener(name string) node.Listener {
	return n.Listeners[slices.IndexFunc(n.Listeners, func(l node.Listener) bool { return l.Name == name })]
}

// reloadTLS reads the key stores again, without waiting for the periodic check.
func (n *Node) reloadTLS() {
	for _, keys := range n.TLS {
		_ = keys.Reload() // Reload logs the error
	}
}

// dialBroker connects a user of the node's admin API to a broker.
func (n *Node) dialBroker(t *testing.T, id int32, who security.Client) (net.Conn, error) {
	address := fmt.Sprintf("node-%d:1", id)
	if parsed, ok := broker.ParseNodeAddress(address); !ok || parsed != id {
		t.Fatalf("%s is not the address of broker %d", address, id)
	}
	return n.DialAdmin(t.Context(), who, address)
}

// brokerEpoch returns the epoch of the node's registration, according to its own metadata.
func (n *Node) brokerEpoch() int64 {
	b, _ := n.Quorum().Image().Broker(n.ID)
	return b.Epoch
}

func (n *Node) countActiveBrokers() (count int) {
	for b := range n.Quorum().Image().Brokers() {
		if b.Active() {
			count++
		}
	}
	return count
}

func (n *Node) isActiveController() bool {
	id, _, known := n.Quorum().Leader()
	return known && id == n.ID
}

func (n *Node) raftDir() string { return metadatadir.Raft(n.Layout.Metadata.Path) }

// countOffline returns the number of offline log directories.
func (n *Node) countOffline(t *testing.T) int {
	return int(metricSum(t, []*Node{n}, "streambus_offline_directories"))
}

// engines yields the storage engines of the directories that were online at startup.
func (n *Node) engines(yield func(*log.Engine) bool) {
	for _, d := range n.LogDirs {
		if d.Engine != nil && !yield(d.Engine) {
			return
		}
	}
}

func (n *Node) stats() (total log.Stats) {
	for e := range n.engines {
		total.Add(e.Stats())
	}
	return total
}
