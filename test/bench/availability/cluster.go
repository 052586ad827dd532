package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// startTimeout limits the start and the controlled shutdown of a node. On a busy machine a JVM may need minutes.
const startTimeout = 3 * time.Minute

type node struct {
	disk       disk
	syncs      syncGate
	configFile string
	logFile    string
	process    *launcher.Process // nil before the first start
}

// cluster is three nodes of one system, each a broker and a controller.
type cluster struct {
	system  system
	network *network
	dir     string
	nodes   map[host]*node
}

// startCluster starts a cluster on empty disks and waits until it is healthy. The caller must remove it, even after an error.
func startCluster(s settings, sys system, n *network) (*cluster, error) {
	c := &cluster{system: sys, network: n, dir: s.dir, nodes: map[host]*node{}}
	for _, id := range nodeHosts {
		d := disk(filepath.Join(s.dir, fmt.Sprintf("disk-%d", id)))
		if err := d.create(); err != nil {
			return c, err
		}
		c.nodes[id] = &node{disk: d, configFile: string(d) + ".properties", logFile: s.logFile(sys.name, fmt.Sprint("node-", id))}
	}
	if err := forEach(nodeHosts, c.format); err != nil {
		return c, err
	}
	if err := forEach(nodeHosts, c.start); err != nil {
		return c, err
	}
	return c, c.awaitHealthy(startTimeout)
}

func (c *cluster) format(id host) error {
	n := c.nodes[id]
	if err := os.WriteFile(n.configFile, []byte(nodeProperties(id, n.disk.path("data"))+c.system.properties), 0o600); err != nil {
		return err
	}
	if c.system.format == nil {
		return nil
	}
	return runCommands(slices.Concat(atNodePriority, c.network.on(id, c.system.format(n.configFile)...)))
}

// start starts a node unless it is running. It does not wait for the node to serve.
func (c *cluster) start(id host) (err error) {
	n := c.nodes[id]
	if !n.process.Running() {
		n.process, err = n.syncs.startProcess(command(slices.Concat(atNodePriority, c.network.on(id, c.system.serve(n.configFile)...))...), n.logFile)
	}
	return err
}

func (c *cluster) kill(id host) { c.nodes[id].process.Kill() }

// awaitHealthy waits until every node reports three brokers, and a leader and a full ISR for every partition.
// The timeout begins once all nodes accept connections.
func (c *cluster) awaitHealthy(timeout time.Duration) error {
	if err := c.await(startTimeout, checkListening); err != nil {
		return err
	}
	return c.await(timeout, checkHealthy)
}

// await retries a check until it passes for all nodes. It fails at once if a node has exited.
func (c *cluster) await(timeout time.Duration, check func(host) error) error {
	var exited error
	err := retry(timeout, func() error {
		for id, n := range c.nodes {
			if !n.process.Running() {
				exited = fmt.Errorf("node %d has exited, see %s", id, n.logFile)
				return nil
			}
		}
		return forEach(nodeHosts, check)
	})
	return errors.Join(exited, err)
}

func checkListening(id host) error {
	conn, err := net.DialTimeout("tcp", id.address(brokerPort), requestTimeout)
	if err != nil {
		return err
	}
	return conn.Close()
}

// remove kills the nodes and deletes their disks. It accepts a nil cluster.
func (c *cluster) remove() (err error) {
	if c == nil {
		return nil
	}
	for id, n := range c.nodes {
		c.kill(id)
		err = errors.Join(err, n.disk.remove())
	}
	return err
}

// forEach calls f for all hosts concurrently.
func forEach(hosts []host, f func(host) error) error {
	errs := make([]error, len(hosts))
	var calls sync.WaitGroup
	for i, h := range hosts {
		calls.Go(func() { errs[i] = f(h) })
	}
	calls.Wait()
	return errors.Join(errs...)
}

// nodesExcept returns the other two nodes.
func nodesExcept(id host) []host {
	return slices.DeleteFunc(slices.Clone(nodeHosts), func(h host) bool { return h == id })
}
