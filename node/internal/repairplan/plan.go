// Package repairplan decides whether startup may repair a corrupt log directory from other brokers, without the
// operator. It changes nothing: package node opens the directory according to the plan, and package log enforces its
// limits. Start with Decide.
package repairplan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// Plan is the decision for one directory.
type Plan struct {
	// Blocker names a partition that requires the directory to stay unmodified and offline. It is empty if the repair
	// may proceed.
	Blocker string
	// OnlyReplicas are the partitions that may be in the directory, and have no other broker in their ISR or ELR.
	OnlyReplicas []kafkaproto.TopicPartition
}

// Decide plans the repair of a directory of broker self, for which log.Open has returned the error corruption.
// elsewhere reports the replicas that are known to be in another directory.
//
// A partition is repairable if another broker is in its ISR or ELR, because that broker has every committed record.
// Otherwise this broker has its only complete replica, which blocks the repair if the error names it.
//
// If the error does not name all affected logs, the only replicas are merely in doubt, and can stay offline
// individually. They still block the repair in two cases:
//
//   - No partition could be repaired, as on a single node, so accepting the corruption gains nothing.
//   - One of them has out-of-sync replicas. The controller compares those with this broker's log after an unclean
//     startup.
func Decide(image *controller.Image, self int32, corruption error, elsewhere func(kafkaproto.TopicPartition) bool) (plan Plan) {
	named, unknown := log.CorruptLogs(corruption)
	other := func(id int32) bool { return id != self }
	repairable := false
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			switch {
			case !slices.Contains(p.Replicas, self) || elsewhere(id):
			case slices.ContainsFunc(p.ISR, other) || slices.ContainsFunc(p.ELR, other):
				repairable = true
			case slices.Contains(named, id) || unknown && len(p.Replicas) > 1:
				return Plan{Blocker: name(image, id)}
			default:
				plan.OnlyReplicas = append(plan.OnlyReplicas, id)
			}
		}
	}
	if unknown && !repairable && len(plan.OnlyReplicas) > 0 {
		return Plan{Blocker: name(image, plan.OnlyReplicas[0])}
	}
	return plan
}

// OnlyCopy returns a function that reports whether nothing but broker self can serve a partition's records. Even a replica that is out of
// sync or offline may have the ones that self has lost, and so may tiered storage.
func OnlyCopy(image *controller.Image, self int32) func(kafkaproto.TopicPartition) bool {
	return func(id kafkaproto.TopicPartition) bool {
		p, ok := image.Partition(id)
		if !ok || !slices.Equal(p.Replicas, []int32{self}) {
			return false
		}
		t, _ := image.TopicByID(id.Topic)
		configs := image.Config(controller.TopicConfig, t.Name)
		return !config.IsDiskless(configs) && config.Canonical(configs, "remote.storage.enable") != "true"
	}
}

// Elsewhere returns a function that reports whether a replica is in an open directory other than this. A quarantined
// log does not count, nor does the incomplete copy of a move. If both directories have the log, only a completed move
// proves which one is the replica: the other may be left over from a move, or be in a replaced directory that has
// returned.
func Elsewhere(dirs []partition.Dir, this *log.Directory) func(kafkaproto.TopicPartition) bool {
	inThis := map[kafkaproto.TopicPartition]bool{}
	inOther := map[kafkaproto.TopicPartition]bool{}
	movedAway := map[kafkaproto.TopicPartition]bool{}
	for _, d := range dirs {
		if d.Directory == nil {
			continue
		}
		found := inOther
		if d.Directory == this {
			found = inThis
		} else if d.Engine == nil {
			continue
		}
		moves, err := d.Directory.Moves()
		if err != nil && d.Directory != this {
			continue // any of its logs may be a copy
		}
		if d.Engine != nil {
			for _, id := range d.Engine.Logs() {
				found[id] = found[id] || moves[id] != log.MoveFuture
			}
		}
		for id, move := range moves {
			if move == log.MoveTaken && d.Directory == this {
				inThis[id] = true // known even if the engine is not open
			} else if move == log.MoveTaken {
				movedAway[id] = true
			}
		}
	}
	return func(id kafkaproto.TopicPartition) bool { return inOther[id] && (!inThis[id] || movedAway[id]) }
}

// maxNames bounds the length of a log line.
const maxNames = 20

// Names lists up to maxNames partitions, for a log message.
func Names(image *controller.Image, ids []kafkaproto.TopicPartition) string {
	var names []string
	for _, id := range ids[:min(len(ids), maxNames)] {
		names = append(names, name(image, id))
	}
	return strings.Join(names, ", ")
}

func name(image *controller.Image, id kafkaproto.TopicPartition) string {
	t, ok := image.TopicByID(id.Topic)
	if !ok {
		return id.String()
	}
	return fmt.Sprintf("%s-%d (topic id %s)", t.Name, id.Partition, t.ID)
}
