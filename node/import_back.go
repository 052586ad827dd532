package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
)

// stopDelay is how long a node keeps running after the last step of a rollback, so that the other nodes and the command
// also learn of that step.
const stopDelay = 2 * time.Second

// importRollback is this node's part of `streambus import back`, which returns an imported cluster to Kafka.
// operations.ImportBack explains the steps.
type importRollback struct {
	n      *Node
	origin func() (*controller.Image, error)

	mu      sync.Mutex
	current *rollbackStep // nil until the first metadata image
}

// rollbackStep is the work for one value of import.back.step. back and err may be read once done is closed.
type rollbackStep struct {
	name    string
	cancel  context.CancelFunc
	written atomic.Int64
	done    chan struct{}
	back    *disk.Back // nil if Kafka had no replica on this node
	err     error
}

// watchImportRollback makes a node of an imported cluster execute the rollback steps that appear in the metadata.
func (n *Node) watchImportRollback() *importRollback {
	w := &importRollback{n: n, origin: sync.OnceValues(func() (*controller.Image, error) { return kafkaimport.Origin(n.quorum.Image()) })}
	if n.quorum.Image().Config(controller.OriginConfig, "") != nil {
		n.quorum.Watch(func(next *controller.Image, _ controller.Changes) { w.begin(next.BackStep()) })
	}
	return w
}

// begin cancels the previous step, and runs the named one after that has ended.
func (w *importRollback) begin(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.current
	if before != nil && before.name == name || w.n.ctx.Err() != nil {
		return
	}
	if name != "" {
		w.n.log.Warn("writes are rejected until streambus import back completes or is run with --cancel", "step", name)
	}
	ctx, cancel := context.WithCancel(w.n.ctx)
	step := &rollbackStep{name: name, cancel: cancel, done: make(chan struct{})}
	w.current = step
	w.n.running.Go(func() {
		defer close(step.done)
		if before != nil {
			before.cancel()
			<-before.done
		}
		if step.err = w.do(ctx, step, before); step.err != nil && ctx.Err() == nil {
			w.n.log.Error("rollback to Kafka (import back) failed on this node", "step", name, "error", step.err)
		}
	})
}

// do executes a step. Staging, placing and stopping each require that this process has completed the preceding step, so
// a restart fails the rollback.
func (w *importRollback) do(ctx context.Context, step, before *rollbackStep) (err error) {
	n := w.n
	follows := func(name string) bool { return before != nil && before.name == name && before.err == nil }
	switch {
	case step.name == operations.BackStop && (follows(operations.BackPlace) || before != nil && !n.settings.broker):
		n.log.Info("import back complete, shutting down: Kafka can be started")
		if env.Sleep(ctx, n.o.Env.Clock, stopDelay) {
			n.cancel(errStopped)
		}
	case !n.settings.broker:
	case step.name == "" || step.name == operations.BackHold:
		if n.kafka.imported != nil {
			err = n.kafka.imported.DiscardStaged()
		}
	case step.name == operations.BackStage && follows(operations.BackHold):
		if step.back, err = w.plan(); err == nil && step.back != nil {
			err = step.back.Stage(ctx, func(bytes int64) { step.written.Add(bytes) })
		}
	case step.name == operations.BackPlace && follows(operations.BackStage):
		if step.back = before.back; step.back != nil {
			err = step.back.Place()
		}
	default:
		err = errors.New("the node was restarted during the rollback to Kafka (import back)")
	}
	return err
}

func (w *importRollback) plan() (*disk.Back, error) {
	origin, err := w.origin()
	if err != nil {
		return nil, err
	}
	image := w.n.quorum.Image()
	for t := range image.Topics() {
		if image.HasReferences(t) {
			return nil, fmt.Errorf("topic %s is diskless, and Kafka cannot read its records in the object store: "+
				"copy the records that you need, then delete the topic", t.Name)
		}
	}
	if imported := w.n.kafka.imported; imported != nil {
		return imported.PlanBack(origin, image, w.logOf)
	}
	if _, known := origin.Broker(w.n.settings.nodeID); known {
		return nil, errors.New("the node does not have Kafka's original directories")
	}
	return nil, nil
}

func (w *importRollback) logOf(id kafkaproto.TopicPartition) *log.Log {
	p, err := w.n.manager.Partition(id)
	if err != nil {
		return nil
	}
	l, _ := p.Dir().Engine.Log(id)
	return l
}

// handleRequest returns a operations.BackPlan for the request operations.AskPlan, and a operations.BackState for any other.
func (w *importRollback) handleRequest(request []byte) ([]byte, error) {
	origin, err := w.origin()
	if err != nil {
		return nil, err
	}
	if string(request) == operations.AskPlan {
		return w.describePlan(origin, w.n.quorum.Image())
	}
	w.mu.Lock()
	step := w.current
	w.mu.Unlock()
	if step == nil {
		return json.Marshal(operations.BackState{})
	}
	state := operations.BackState{Step: step.name, Written: step.written.Load()}
	select {
	case <-step.done:
		state.Done, state.Ends = true, w.logEnds(origin)
		if err = step.err; err == nil && step.back != nil {
			err = step.back.Unchanged()
		}
		if err != nil {
			state.Problem = err.Error()
		}
	default:
	}
	return json.Marshal(state)
}

func (w *importRollback) describePlan(origin, now *controller.Image) ([]byte, error) {
	plan := operations.BackPlan{Step: now.BackStep(), Commands: kafkaimport.Changes(origin, now)}
	back, err := w.plan()
	if err != nil {
		return nil, err
	} else if back != nil {
		plan.Bytes = back.Bytes
	}
	brokers := map[int32]bool{}
	for t := range now.Topics() {
		for _, p := range t.Partitions {
			id, replicas := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}, p.Replicas
			if original, known := origin.Partition(id); known {
				replicas = slices.Concat(replicas, original.Replicas)
			} else if l := w.logOf(id); l != nil && l.Ends().Next > l.Ends().Start {
				plan.NewPartitions = append(plan.NewPartitions, fmt.Sprintf("%s-%d", t.Name, p.ID))
			}
			for _, broker := range replicas {
				brokers[broker] = true
			}
		}
	}
	plan.Brokers = slices.Sorted(maps.Keys(brokers))
	return json.Marshal(plan)
}

// logEnds returns the end offset and last epoch of this node's replicas of the imported partitions.
func (w *importRollback) logEnds(origin *controller.Image) map[string]operations.LogEnd {
	all := map[string]operations.LogEnd{}
	for t := range origin.Topics() {
		for _, p := range t.Partitions {
			l := w.logOf(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID})
			if l == nil {
				continue
			}
			ends, epoch := l.Ends(), kafkaproto.NoLeaderEpoch
			if ends.Start < ends.Written {
				epoch = l.LastRecordEpoch()
			}
			all[fmt.Sprintf("%s-%d", t.Name, p.ID)] = operations.LogEnd{Offset: ends.Written, Epoch: epoch}
		}
	}
	return all
}
