package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// row is one fault. Its victim is the node that is the active controller, the group's coordinator and the leader of two partitions.
type row struct {
	name  string
	title string
	// inject starts the fault. It may return a fault with an error, so that it is lifted.
	inject func(c *cluster, victim host) (fault, error)
	// minObservation is how long the fault is observed even if service is steady. It exceeds the timeouts that the fault may trigger.
	minObservation time.Duration
	roundTrip      time.Duration // injected between nodes
	tolerance      time.Duration // by which StreamBus may be worse than Kafka; zero: defaultTolerance
	standbyVictim  bool          // the victim is not the active controller
	losesVictim    bool          // the victim's disk must not be needed to find the records
}

// fault is a fault in place. Lifting any fault also heals the network and starts the stopped nodes.
type fault struct {
	verify func() error // proves, at the end of the observation, that the fault is in effect; nil if inject has proved it
	undo   func()       // may be nil
}

const (
	baseMaxGap       = time.Second
	defaultTolerance = 2 * time.Second
	syncDelay        = 3 * time.Second
	spinnersPerCore  = 8
)

// allRows ends with the power cut, after which a cluster may be unfit for another row.
var allRows = []row{
	{name: "killed", title: "Leader killed", inject: killLeader, minObservation: 15 * time.Second},
	{name: "silent", title: "Leader silent", inject: silenceLeader, minObservation: 15 * time.Second},
	{name: "isolated", title: "Leader isolated from the other nodes", inject: isolateLeader, minObservation: 15 * time.Second},
	{name: "quorum", title: "Quorum lost", inject: loseQuorum, minObservation: 35 * time.Second},
	latencyRow("latency-350ms", "Round-trip time of 350 ms", 350*time.Millisecond),
	latencyRow("latency-1s", "Round-trip time of 1 s", time.Second),
	slowDiskRow("slow-disk", "One slow disk", true),
	slowDiskRow("slow-controller", "One slow disk, on the active controller", false),
	{name: "cpu", title: "CPU starvation", inject: starveCPU, minObservation: 20 * time.Second},
	{name: "rolling-restart", title: "Rolling restart", inject: restartInTurn},
	{name: "power-cut", title: "Power cut, one machine lost", inject: cutPower, losesVictim: true},
}

// maxGap is the longest time between successes that is not an outage. A write can take two round trips: one for a fetch in flight,
// and one for the fetch that replicates it.
func (r row) maxGap() time.Duration { return baseMaxGap + 2*r.roundTrip }

func (r row) toleranceSeconds() float64 { return cmp.Or(r.tolerance, defaultTolerance).Seconds() }

// killLeader kills the process. Its host refuses connections.
func killLeader(c *cluster, victim host) (fault, error) {
	c.kill(victim)
	return fault{verify: func() error { return c.network.expect(clientHost, victim, brokerPort, portRefused, 0) }}, nil
}

// silenceLeader is the failure of a machine: its connections are neither closed nor refused.
func silenceLeader(c *cluster, victim host) (fault, error) {
	f := silence(c, victim)
	c.kill(victim)
	return f, nil
}

func silence(c *cluster, victim host) fault {
	c.network.impair(impairment{drop: func(f flow) bool { return f.involves(victim) }})
	return fault{verify: func() error {
		return forEach(append(nodesExcept(victim), clientHost), func(from host) error {
			return c.network.expect(from, victim, brokerPort, portSilent, 0)
		})
	}}
}

// isolateLeader cuts a node off from the other nodes, but not from the clients.
func isolateLeader(c *cluster, victim host) (fault, error) {
	c.network.impair(impairment{drop: func(f flow) bool { return f.betweenNodes() && f.involves(victim) }})
	return fault{verify: func() error {
		return forEach(nodesExcept(victim), func(from host) error {
			return c.network.expect(from, victim, brokerPort, portSilent, 0)
		})
	}}, nil
}

// loseQuorum drops the traffic of the controller port. Both systems replicate over the broker port.
func loseQuorum(c *cluster, victim host) (fault, error) {
	c.network.impair(impairment{drop: func(f flow) bool { return f.usesPort(controllerPort) }})
	return fault{verify: func() error {
		if createTopic(victim, "without-quorum") == nil {
			return errors.New("the cluster has created a topic")
		}
		return forEach(nodesExcept(victim), func(from host) error {
			return errors.Join(
				c.network.expect(from, victim, controllerPort, portSilent, 0),
				c.network.expect(from, victim, brokerPort, portOpen, 0))
		})
	}}, nil
}

func latencyRow(name, title string, roundTrip time.Duration) row {
	inject := func(c *cluster, victim host) (fault, error) {
		c.network.impair(impairment{roundTrip: roundTrip})
		return fault{verify: func() error {
			return forEach(nodesExcept(victim), func(from host) error {
				return c.network.expect(from, victim, brokerPort, portOpen, roundTrip)
			})
		}}, nil
	}
	return row{name: name, title: title, inject: inject, minObservation: 20 * time.Second, roundTrip: roundTrip}
}

// slowDiskRow has a larger tolerance, because Kafka acknowledges writes without syncing them. Kafka does sync its metadata log, so a
// slow disk on its active controller causes a long outage. A row with only that victim would be too easy to meet.
func slowDiskRow(name, title string, standbyVictim bool) row {
	return row{name: name, title: title, inject: slowDownDisk, minObservation: 25 * time.Second, tolerance: 15 * time.Second, standbyVictim: standbyVictim}
}

// slowDownDisk delays each sync of one node.
func slowDownDisk(c *cluster, victim host) (fault, error) {
	gate := &c.nodes[victim].syncs
	gate.delayed.Store(0)
	gate.delay.Store(int64(syncDelay))
	return fault{
		verify: func() error {
			if gate.delayed.Load() == 0 {
				return errors.New("no sync was delayed")
			}
			return nil
		},
		undo: func() { gate.delay.Store(0) },
	}, nil
}

func spinnerCount() int { return spinnersPerCore * runtime.NumCPU() }

// starveCPU runs busy threads at the priority of the nodes.
func starveCPU(c *cluster, _ host) (fault, error) {
	cmd, err := selfCommand(roleSpin, atNodePriority)
	if err != nil {
		return fault{}, err
	}
	spinner, err := launcher.Start(cmd, filepath.Join(c.dir, "spin.log"))
	return fault{undo: spinner.Kill, verify: func() error {
		return retry(2*time.Second, func() error {
			if n := runnableThreads(spinner.PID()); n < spinnerCount() {
				return fmt.Errorf("%d busy threads, want %d", n, spinnerCount())
			}
			return nil
		})
	}}, err
}

// spin is the main function of the process that starves the nodes. It never returns.
func spin() {
	runtime.GOMAXPROCS(spinnerCount() + 1)
	for range spinnerCount() {
		go func() {
			for {
				runtime.KeepAlive(spinnersPerCore)
			}
		}()
	}
	select {}
}

func runnableThreads(pid int) (n int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	for _, file := range files {
		if status, err := os.ReadFile(file); err == nil && bytes.Contains(status, []byte("State:\tR")) {
			n++
		}
	}
	return n
}

// restartInTurn stops each node with SIGTERM, starts it, and waits for full ISRs.
func restartInTurn(c *cluster, victim host) (fault, error) {
	for _, id := range append([]host{victim}, nodesExcept(victim)...) {
		ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
		err := c.nodes[id].process.Stop(ctx, syscall.SIGTERM)
		cancel()
		if err == nil {
			err = c.start(id)
		}
		if err == nil {
			err = c.awaitHealthy(startTimeout)
		}
		if err != nil {
			return fault{}, fmt.Errorf("restart node %d: %w", id, err)
		}
	}
	return fault{}, nil
}

// cutPower silences all nodes at the same instant and discards their unsynced data. All but the victim start again at once.
func cutPower(c *cluster, victim host) (fault, error) {
	c.network.impair(impairment{drop: func(flow) bool { return true }})
	err := forEach(nodeHosts, func(id host) error {
		c.kill(id)
		return c.nodes[id].disk.losePower()
	})
	if err != nil {
		return fault{}, err
	}
	f := silence(c, victim)
	return f, forEach(nodesExcept(victim), c.start)
}
