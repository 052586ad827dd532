package main

// `make bench-cluster`: a cluster of many processes goes through the steps of an operator's day under a checked load.
// This file has the steps, many_nodes_cluster.go the processes, many_nodes_load.go the load and its verification, and
// many_nodes_report.go the figures.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	rackCount         = 5
	voterCount        = 3
	replicationFactor = 3
	topicsPerRequest  = 10
	stepTimeout       = 15 * time.Minute
)

// manyNodesPlan sizes a run.
type manyNodesPlan struct {
	partitionsPerNode int           // each has three replicas
	settle, sample    time.Duration // the pause before a measurement, and its length
}

var fullManyNodesPlan = manyNodesPlan{partitionsPerNode: 100, settle: 10 * time.Second, sample: 10 * time.Second}

// manyNodesRun is the run at one size.
type manyNodesRun struct {
	manyNodesPlan
	cluster *nodeCluster
	load    *checkedLoad
	figures figures
}

// manyNodes runs the steps at each of the comma-separated sizes. It writes the table even if a run fails.
func (s settings) manyNodes(ctx context.Context, sizes string, plan manyNodesPlan) error {
	var counts []int
	for size := range strings.SplitSeq(sizes, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n < rackCount {
			return fmt.Errorf("-nodes: %q is not a number of at least %d", size, rackCount)
		}
		counts = append(counts, n)
	}
	if s.streambus == "" {
		return errors.New("-nodes needs -streambus")
	}
	var columns []figures
	var err error
	for _, n := range counts {
		r := &manyNodesRun{manyNodesPlan: plan, cluster: &nodeCluster{s: s}}
		r.figures.add("Nodes", "%d", n)
		err = r.run(ctx, n)
		columns = append(columns, r.figures)
		if err != nil {
			err = fmt.Errorf("%d nodes: %w", n, err)
			break
		}
	}
	return errors.Join(err, s.write(func(w io.Writer) error { return writeFigures(w, columns) }))
}

func (r *manyNodesRun) run(ctx context.Context, n int) (err error) {
	c := r.cluster
	defer func() { err = errors.Join(err, c.close()) }()
	if err := c.place(n); err != nil {
		return err
	}
	if r.load, err = newCheckedLoad(c.nodes[:voterCount]); err != nil {
		return err
	}
	defer r.load.close()
	for _, step := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"bootstrap", r.bootstrap}, {"joining", r.join}, {"topics", r.createTopics}, {"costs", r.measureCosts},
		{"failover", r.failover}, {"rack loss", r.loseRack}, {"drain", r.drain}, {"rolling restart", r.rollingRestart},
		{"verification", r.verify},
	} {
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, stepTimeout)
		err := step.run(limited)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Fprintf(c.s.log, "%d nodes: %s took %.1f s\n", n, step.name, time.Since(began).Seconds())
	}
	return nil
}

// timed adds the duration of some work to the figures.
func (r *manyNodesRun) timed(name string, work func() error) error {
	began := time.Now()
	err := work()
	if err == nil {
		r.figures.add(name, "%.1f s", time.Since(began).Seconds())
	}
	return err
}

// addSlowestWrite waits for the writes in flight, and adds the longest latency since the last call to the figures.
func (r *manyNodesRun) addSlowestWrite(ctx context.Context, step string) error {
	slowest, err := r.load.takeSlowest(ctx)
	if err == nil {
		r.figures.add(step+": slowest write", "%.2f s", slowest.Seconds())
	}
	return err
}

// bootstrap starts the voters, and the load on a small topic.
func (r *manyNodesRun) bootstrap(ctx context.Context) error {
	c := r.cluster
	if err := c.start(ctx, c.nodes[:voterCount]); err != nil {
		return err
	}
	if err := c.await(ctx, c.nodes[0], hasBrokers(voterCount)); err != nil {
		return err
	}
	if err := r.addTopics(ctx, voterCount, "first"); err != nil {
		return err
	}
	r.load.start(backgroundWrites)
	return nil
}

func (r *manyNodesRun) join(ctx context.Context) error {
	c := r.cluster
	err := r.timed("Joining", func() error {
		if err := c.start(ctx, c.nodes[voterCount:]); err != nil {
			return err
		}
		return c.await(ctx, c.nodes[0], hasBrokers(len(c.nodes)))
	})
	if err != nil {
		return err
	}
	return r.addSlowestWrite(ctx, "Joining")
}

func (r *manyNodesRun) createTopics(ctx context.Context) error {
	var topics []string
	for i := range r.cluster.nodes {
		topics = append(topics, fmt.Sprint("topic-", i))
	}
	r.figures.add("Partitions", "%d", len(topics)*r.partitionsPerNode)
	return r.timed("Creating and writing to each", func() error { return r.addTopics(ctx, r.partitionsPerNode, topics...) })
}

// addTopics creates topics, writes a record to each partition, and adds them to the load.
func (r *manyNodesRun) addTopics(ctx context.Context, partitions int, topics ...string) error {
	admin := kadm.NewClient(r.load.client)
	admin.SetTimeoutMillis(int32(stepTimeout.Milliseconds()))
	configs := map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}
	for some := range slices.Chunk(topics, topicsPerRequest) {
		create := func(*kmsg.MetadataResponse) error { // repeated if the active controller changes
			created, err := admin.CreateTopics(ctx, int32(partitions), replicationFactor, configs, some...)
			for _, topic := range created {
				if !errors.Is(topic.Err, kerr.TopicAlreadyExists) {
					err = errors.Join(err, topic.Err)
				}
			}
			return err
		}
		if err := r.cluster.await(ctx, r.cluster.nodes[0], create); err != nil {
			return err
		}
		if err := r.load.addTopics(ctx, partitions, some); err != nil {
			return err
		}
	}
	return r.cluster.await(ctx, r.cluster.nodes[0], hasFullISRs)
}

// measureCosts measures the nodes without any load, and then with it.
func (r *manyNodesRun) measureCosts(ctx context.Context) error {
	r.load.stop()
	if err := pause(ctx, r.settle); err != nil {
		return err
	}
	if err := r.addCosts(ctx, "Idle"); err != nil {
		return err
	}
	if _, err := r.load.takeSlowest(ctx); err != nil {
		return err
	}
	r.load.start(measuredWritesPerNode * len(r.cluster.nodes))
	if err := r.addCosts(ctx, "Load"); err != nil {
		return err
	}
	r.load.start(backgroundWrites)
	return r.addSlowestWrite(ctx, "Load")
}

// failover kills the active controller, which is also a broker.
func (r *manyNodesRun) failover(ctx context.Context) error {
	active, err := r.cluster.activeController(ctx)
	if err != nil {
		return err
	}
	return r.crash(ctx, "Failover", []*running{active})
}

// loseRack kills all nodes of a rack, among them the active controller.
func (r *manyNodesRun) loseRack(ctx context.Context) error {
	active, err := r.cluster.activeController(ctx)
	if err != nil {
		return err
	}
	return r.crash(ctx, "Rack loss", r.cluster.rack(rackOf(active)))
}

// crash kills nodes of one rack, starts them again once others lead their partitions, and returns the leaderships.
func (r *manyNodesRun) crash(ctx context.Context, step string, victims []*running) error {
	c := r.cluster
	witness := c.outside(victims)
	if err := r.timed(step+": new leaders", func() error { return c.stop(ctx, victims, syscall.SIGKILL) }); err != nil {
		return err
	}
	if err := r.addSlowestWrite(ctx, step); err != nil { // before the restart, so the writes must succeed without the victims
		return err
	}
	if err := r.timed(step+": restart to full ISRs", func() error { return c.restart(ctx, victims) }); err != nil {
		return err
	}
	elected := func(m *kmsg.MetadataResponse) error {
		unmet := leadAsPreferred(victims)(m)
		if unmet == nil {
			return nil
		}
		_, err := request(ctx, witness, kmsg.NewPtrElectLeadersRequest())
		return errors.Join(unmet, err)
	}
	if err := c.await(ctx, witness, elected); err != nil {
		return err
	}
	_, err := r.load.takeSlowest(ctx)
	return err
}

// drain moves all replicas off the last node with `streambus cluster drain`.
func (r *manyNodesRun) drain(ctx context.Context) error {
	c := r.cluster
	node := c.nodes[len(c.nodes)-1]
	err := r.timed("Drain", func() error {
		cmd := exec.CommandContext(ctx, c.s.streambus, "cluster", "drain", strconv.Itoa(node.place.nodeID),
			"--concurrent", "100", "--bootstrap", c.nodes[0].place.address(0))
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out[max(0, len(out)-2000):])
		}
		return c.await(ctx, c.nodes[0], hasNoReplicas(node), hasFullISRs)
	})
	if err != nil {
		return err
	}
	return r.addSlowestWrite(ctx, "Drain")
}

// rollingRestart restarts one rack at a time, each with a controlled shutdown.
func (r *manyNodesRun) rollingRestart(ctx context.Context) error {
	c := r.cluster
	err := r.timed("Rolling restart", func() error {
		for rack := range rackCount {
			if err := c.stop(ctx, c.rack(rack), syscall.SIGTERM); err != nil {
				return err
			}
			if err := c.restart(ctx, c.rack(rack)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.addSlowestWrite(ctx, "Rolling restart")
}

func (r *manyNodesRun) verify(ctx context.Context) error {
	r.load.stop()
	if _, err := r.load.takeSlowest(ctx); err != nil {
		return err
	}
	stored, err := r.load.readAll(ctx)
	if err != nil {
		return err
	}
	lost := lostRecords(r.load.acknowledged, stored)
	r.figures.add("Acknowledged records", "%d", len(r.load.acknowledged))
	r.figures.add("Lost records", "%d", len(lost))
	if len(lost) > 0 {
		return fmt.Errorf("%d acknowledged records are lost, among them %+v", len(lost), lost[0])
	}
	return nil
}
