// Package embedded runs a StreamBus cluster inside the calling process. The nodes are the real server, with replication and a metadata
// quorum, and any Kafka client connects to them on 127.0.0.1. The package installs no signal handlers and reads no KAFKA_* variables.
// It runs on Linux and macOS.
//
// Programs call [Start]; tests use package streambustest.
package embedded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/pernode"
)

// ErrClosed is returned by operations on a closed cluster.
var ErrClosed = errors.New("embedded: cluster is closed")

// Cluster is a set of nodes in this process. Its methods are safe for concurrent use.
type Cluster struct {
	options Options
	nodes   []*Node
	dirLock io.Closer // nil in memory

	// Settings of this module's tests, from the context of Start.
	wrapFS               env.FSWrapper
	wrapNet              env.NetWrapper
	overrides            func(nodeID int) pernode.Overrides
	isolated             bool
	dedicatedControllers int

	closed     context.Context // ends when Close begins
	markClosed context.CancelCauseFunc
	ended      context.Context // ends when Close has finished or a node has failed
	end        context.CancelCauseFunc
	watchers   sync.WaitGroup
	closeOnce  sync.Once
	closeErr   error
}

// Start starts a cluster. It returns when all nodes serve clients and every partition of Options.Topics has a leader. ctx limits only the
// start: the cluster runs until Close. After an error nothing is left running.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	o, err := o.normalize()
	if err != nil {
		return nil, fmt.Errorf("embedded: %w", err)
	}
	c := &Cluster{
		options: o, wrapFS: env.FSWrapperOf(ctx), wrapNet: env.NetWrapperOf(ctx), isolated: env.Isolated(ctx),
		dedicatedControllers: env.DedicatedControllers(ctx), overrides: pernode.OverridesOf(ctx),
	}
	c.closed, c.markClosed = context.WithCancelCause(context.Background())
	c.ended, c.end = context.WithCancelCause(context.Background())
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("embedded: %w", err), c.Close())
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	saved, err := c.openDir()
	if err != nil {
		return err
	}
	for i, ports := range saved {
		n := newNode(c, i+1)
		c.nodes = append(c.nodes, n)
		if err := n.reservePorts(ports); err != nil {
			return n.wrap(err)
		}
	}
	_, warnings, err := c.nodes[0].loadConfig()
	if err != nil {
		return err
	}
	for _, w := range warnings {
		c.options.Logger.Warn(w.Text, "key", w.Key)
	}
	if err := c.savePorts(); err != nil {
		return err
	}
	if err := c.Restart(ctx); err != nil {
		return err
	}
	return c.createTopics(ctx)
}

// Restart starts all stopped nodes concurrently and leaves running nodes alone. Use it when no majority is running: a single
// [Node.Restart] would wait for the metadata quorum.
func (c *Cluster) Restart(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var starts sync.WaitGroup
	for _, n := range c.nodes {
		starts.Go(func() {
			n.lifecycle.Lock()
			defer n.lifecycle.Unlock()
			if err := n.start(ctx); err != nil {
				cancel(err) // the other nodes may be waiting for this one
			}
		})
	}
	starts.Wait()
	return context.Cause(ctx)
}

// Addrs returns the bootstrap servers: host:port of every node, running or not, in order of node ID.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addrs[i] = n.Addr()
	}
	return addrs
}

// AdminURL returns the base URL of the console, admin API and metrics on the first running node. It is empty without Options.Admin, or if
// no node is running.
func (c *Cluster) AdminURL() string {
	for _, n := range c.nodes {
		if p := n.process.Load(); p != nil {
			return p.adminURL
		}
	}
	return ""
}

// SchemaRegistryURL returns the base URL of the schema registry on the first running node. It is empty without Options.SchemaRegistry, or if
// no node is running.
func (c *Cluster) SchemaRegistryURL() string {
	for _, n := range c.nodes {
		if n.Running() {
			return n.SchemaRegistryURL()
		}
	}
	return ""
}

// Node returns the node with the given ID, from 1 to Options.Nodes, or nil if there is none.
func (c *Cluster) Node(id int) *Node {
	if id < 1 || id > len(c.nodes) {
		return nil
	}
	return c.nodes[id-1]
}

// Wait blocks until the cluster is closed, and returns nil, or until a node fails by itself, and returns the cause. Stop and Kill are not
// failures. Close must still be called after a failure.
func (c *Cluster) Wait() error {
	<-c.ended.Done()
	if err := context.Cause(c.ended); !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

// Close stops all nodes and releases their ports. In-memory data is discarded. Further calls return the result of the first.
func (c *Cluster) Close() error {
	c.closeOnce.Do(func() {
		c.markClosed(ErrClosed)
		var errs []error
		for _, n := range slices.Backward(c.nodes) {
			errs = append(errs, n.close())
		}
		c.watchers.Wait()
		for _, n := range c.nodes {
			for _, p := range n.ports() {
				errs = append(errs, p.release())
			}
		}
		if c.dirLock != nil {
			errs = append(errs, c.dirLock.Close())
		}
		c.closeErr = errors.Join(errs...)
		c.end(ErrClosed)
	})
	return c.closeErr
}

func (c *Cluster) running() []*process {
	var running []*process
	for _, n := range c.nodes {
		if p := n.process.Load(); p != nil {
			running = append(running, p)
		}
	}
	return running
}
