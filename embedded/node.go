package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node"
)

// closeTimeout limits how long Cluster.Close waits for one node's requests in flight.
const closeTimeout = 30 * time.Second

// Node is one member of a Cluster. It keeps its data and ports while it is stopped. Its methods are safe for concurrent use; Stop, Kill,
// Restart and Wipe run one at a time.
type Node struct {
	cluster      *Cluster
	id           int
	clientPort   *port
	clusterPort  *port
	adminPort    *port // nil without Options.Admin
	registryPort *port // nil without Options.SchemaRegistry

	lifecycle sync.Mutex // held to use storage or to change process
	storage   storage
	process   atomic.Pointer[process] // nil while stopped
}

// process is one run of a Node, from a start to the next stop.
type process struct {
	server   *node.Node
	network  *network
	adminURL string
	killed   atomic.Bool
}

func newNode(c *Cluster, id int) *Node {
	return &Node{cluster: c, id: id, storage: newStorage(c.options, id)}
}

func (n *Node) isBroker() bool { return n.id <= n.cluster.options.Nodes-n.cluster.dedicatedControllers }

func (n *Node) isController() bool { return n.cluster.dedicatedControllers == 0 || !n.isBroker() }

// ID returns the node's broker ID.
func (n *Node) ID() int { return n.id }

// Addr returns host:port of the node's client listener. It never changes.
func (n *Node) Addr() string { return n.clientPort.addr() }

// SchemaRegistryURL returns the base URL of the node's schema registry. It never changes, and is empty without Options.SchemaRegistry.
func (n *Node) SchemaRegistryURL() string {
	if n.registryPort == nil {
		return ""
	}
	return n.cluster.options.scheme(config.RegistryHTTP) + "://" + n.registryPort.addr()
}

// Running reports whether the node has started and has not stopped or failed since.
func (n *Node) Running() bool { return n.process.Load() != nil }

// Stop performs a controlled shutdown: the node hands over its leaderships and completes requests in flight until ctx ends. The node is
// stopped even if Stop returns an error. Stopping a stopped node does nothing.
func (n *Node) Stop(ctx context.Context) error {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	return n.stop(ctx)
}

// Kill crashes the node: all its connections close at once, and no leadership is handed over. In memory the node also loses every write
// that it had not synced, as in a power failure. With Options.Dir it keeps them. Killing a stopped node does nothing.
func (n *Node) Kill() {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	p := n.process.Load()
	if p == nil {
		return
	}
	// Disconnect first: a write acknowledged after the crash point would be lost.
	p.disconnect()
	n.storage.crash(n.cluster.overrides(n.id).KeepUnsynced)
	_ = n.abort() // the next start reports storage errors
}

// Restart starts the node with the same data and ports, after a controlled shutdown if it is running. It returns when the node serves
// clients, which needs a majority of the nodes: see [Cluster.Restart].
func (n *Node) Restart(ctx context.Context) error {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if err := n.stop(ctx); err != nil {
		return err
	}
	return n.start(ctx)
}

// Wipe deletes all data of a stopped node, as if its disks were replaced.
func (n *Node) Wipe() error {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if err := context.Cause(n.cluster.closed); err != nil {
		return err
	}
	if n.Running() {
		return fmt.Errorf("node %d is running: stop it before wiping it", n.id)
	}
	return n.wrap(n.storage.wipe())
}

// quorumTimeout ends a start without a majority. A server waits indefinitely, but a test that has stopped too many nodes should fail.
const quorumTimeout = 30 * time.Second

// start starts the node unless it is running. Like stop and abort, it requires the lifecycle lock.
func (n *Node) start(ctx context.Context) error {
	if err := errors.Join(context.Cause(n.cluster.closed), ctx.Err()); err != nil || n.Running() {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.cluster.closed, cancel)()

	cfg, _, err := n.loadConfig()
	if err != nil {
		return n.wrap(err)
	}
	p := &process{network: newNetwork(n.ports())}
	if n.adminPort != nil {
		p.adminURL = n.cluster.options.scheme(config.AdminHTTP) + "://" + n.adminPort.addr()
	}
	e := env.System()
	e.FS = n.cluster.wrapFS(n.id, n.storage.fs())
	e.Net = p.network
	if n.cluster.isolated {
		e.Net = isolatedNetwork{p.network, n.cluster}
	}
	e.Net = n.cluster.wrapNet(n.id, e.Net)
	logger := slog.New(mutingHandler{n.cluster.options.Logger.Handler(), &p.killed}).With("node.id", n.id)
	p.server, err = node.Start(ctx, node.Options{
		Config: cfg, Env: e, Logger: logger, Variables: variables(n.cluster.options.Getenv), QuorumTimeout: quorumTimeout,
	})
	if err != nil {
		p.disconnect()
		return n.wrap(errors.Join(err, ctx.Err(), context.Cause(n.cluster.closed)))
	}
	n.process.Store(p)
	n.cluster.watchers.Go(func() { n.watch(p) })
	return nil
}

// watch stops a process that fails, as the server would exit, and reports the failure to Cluster.Wait. Like the server,
// it starts a node again whose metadata has diverged.
func (n *Node) watch(p *process) {
	err := p.server.Wait()
	if err == nil {
		return
	}
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.process.Load() == p {
		_ = n.abort() // it would repeat err
		if errors.Is(err, controller.ErrDiverged) {
			err = n.start(n.cluster.closed)
		}
	}
	if err == nil || errors.Is(err, controller.ErrDiverged) {
		return
	}
	n.cluster.end(n.wrap(err))
}

func (n *Node) stop(ctx context.Context) error {
	p := n.process.Swap(nil)
	if p == nil {
		return nil
	}
	defer p.disconnect()
	return n.wrap(p.server.Stop(ctx))
}

// abort stops a running node without waiting for clients or other nodes. Its files stay writable meanwhile: after a failed write Pebble
// can't be closed, which would leak goroutines and descriptors into the host.
func (n *Node) abort() error {
	n.process.Load().disconnect()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := n.stop(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (n *Node) close() error {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	n.storage.memory = nil
	if n.Running() && len(n.cluster.running()) <= len(n.cluster.nodes)/2 {
		return n.abort() // without a quorum, a controlled shutdown would only time out
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return n.stop(ctx)
}

func (n *Node) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("node %d: %w", n.id, err)
}

// disconnect makes the process look dead from outside: it has no sockets and logs nothing.
func (p *process) disconnect() {
	p.killed.Store(true)
	p.network.close()
}
