package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// directoryFaults are the failures of single log directories in a run.
//
// Some fall among the random faults. Those directories return intact at the node's next start, so no record may be lost. The last
// failure comes after the cluster has recovered, and an operator deals with it (run). The other fields describe that one.
type directoryFaults struct {
	random int
	node   int32
	// laggards stop before the failure, and return after it. If they are all other brokers, the failed replicas are alone in their ISRs.
	laggards []int32
	elect    bool // the operator requests unclean elections before restarting the node
	kill     bool // the restart is not a controlled one
	empty    bool // the disk is replaced
	accept   bool // the node then starts with unsafe.accept.corruption
}

// addDirectoryFaults also gives the plan dedicated controllers, so that the quorum survives the laggards.
func (p *plan) addDirectoryFaults(d *planDice) {
	brokers := d.shuffled(1, p.nodes)
	f := &directoryFaults{random: d.below(3), node: brokers[0], laggards: brokers[1:], elect: d.percent(40), kill: d.percent(50), empty: d.percent(60)}
	if d.percent(35) {
		f.laggards = f.laggards[:d.below(len(f.laggards))]
	}
	f.accept = f.empty && d.percent(60)
	p.faults.directories = f
}

func (f *directoryFaults) String() string { return fmt.Sprintf("%+v", *f) }

// failRandomDirectory fails a directory, and restarts its node later.
func (s *Sim) failRandomDirectory() {
	d := dice{s, streamDirectories, 0}
	n := s.nodes[1+d.below(s.plan.nodes)]
	if !n.running() {
		return
	}
	l := n.process
	l.failSecondDir()
	s.later(d.between(100*time.Millisecond, 8*time.Second), "repair", func() {
		if l.alive {
			s.check.crashed(false)
			n.kill(false)
			s.later(d.latency(20*time.Millisecond, 3*time.Second), "restart", n.start)
		}
	})
}

func (l *process) failSecondDir() {
	l.s.note("fault", "the second directory of node %d fails", l.n.id)
	l.s.check.faults++
	l.s.check.crashed(false) // like a crash, it takes replicas out of the ELR
	l.n.disk.failSecondDir()
}

// directoryTime is enough for a broker to report a failed directory or to register, and for a comparison of logs.
const directoryTime = 2 * sessionTime

// run fails a directory of a healthy cluster, and follows the manual. The workload and all other checks continue.
//
//   - A replica in a failed directory does not stay the leader.
//   - An unclean election then gives the partition a leader, because all other replicas run.
//   - No remedy loses a committed record that a running replica has: neither an election nor an empty disk, whatever unsafe.* says.
//   - A directory that returns intact needs no remedy, and loses nothing.
func (f *directoryFaults) run(s *Sim) {
	n := s.node(f.node)
	if !s.awaitAllInSync() {
		return
	}
	ids := f.fail(s, n)
	operator := &liveness{s: s}
	if f.elect {
		for _, id := range ids {
			if p := s.known(id); p != nil && p.Leader == n.id && !s.check.failed() {
				s.check.fail("%s: node %d still leads, although its replica's directory has failed", s.name(id), n.id)
			}
		}
	}
	survivors := survivingRecords(s, ids, n)
	if f.elect {
		operator.electUnclean()
	}
	f.restart(s, n, ids)
	if f.empty {
		s.runUntil(s.now()+directoryTime, nil)
		survivors.check(s)
		operator.electUnclean()
	}
	if s.awaitAllInSync() {
		survivors.check(s)
	}
}

// fail returns the partitions in the failed directory, when all brokers run again.
func (f *directoryFaults) fail(s *Sim, n *node) []kafkaproto.TopicPartition {
	d := dice{s, streamDirectories, 1}
	for _, id := range f.laggards {
		s.node(id).shutDown()
		s.runUntil(s.now()+settleTime, func() bool { return s.node(id).process == nil })
		s.runUntil(s.now()+d.between(0, time.Second), nil) // so that their logs differ
	}
	l := n.process
	l.failSecondDir()
	s.runUntil(s.now()+settleTime, func() bool { return l.dirs[1].Failed() != nil }) // only a write reveals it
	for _, id := range f.laggards {
		s.node(id).start()
	}
	s.runUntil(s.now()+settleTime, s.allServe)
	s.runUntil(s.now()+directoryTime, nil)
	if l.dirs[1].Failed() == nil {
		return nil
	}
	return l.secondDirPartitions()
}

func (f *directoryFaults) restart(s *Sim, n *node, ids []kafkaproto.TopicPartition) {
	if s.check.failed() {
		return
	}
	if f.kill {
		s.check.crashed(false)
		n.kill(false)
	}
	n.shutDown()
	if !s.runUntil(s.now()+settleTime, func() bool { return n.process == nil }) && !s.check.failed() {
		s.check.fail("node %d does not stop after its directory has failed", n.id)
	}
	if f.empty && !s.check.failed() {
		s.note("operator", "replaces the second disk of node %d, and accepts the loss: %v", n.id, f.accept)
		n.replaceSecondDir()
		n.acceptsLoss = f.accept
		for _, id := range s.check.all() {
			// Without a leader among the other replicas, the lost one may have had committed records that they lack.
			if p := s.known(id); (ids == nil || slices.Contains(ids, id)) && p.Leader == controller.NoLeader {
				s.check.part(id).forced = f.accept
				s.check.waive(s.check.part(id), "its last leader has lost its disk")
			}
		}
	}
	n.start()
}

// survivors are the committed records that running replicas had before an operator's remedy.
type survivors []survivingLog

type survivingLog struct {
	id      kafkaproto.TopicPartition
	node    int32
	records []record
}

func survivingRecords(s *Sim, ids []kafkaproto.TopicPartition, failed *node) (all survivors) {
	for _, id := range ids {
		h, p := s.check.part(id), s.known(id)
		if h.waived != "" || p == nil {
			continue // after an earlier loss, no log need contain the others
		}
		for _, r := range p.Replicas {
			if n := s.node(r); n != failed && n.running() {
				records, _ := promisedRecords(h, n.process)
				all = append(all, survivingLog{id, r, records})
				s.check.survived += len(records)
			}
		}
	}
	return all
}

// check compares the records with the log of each leader that serves.
func (all survivors) check(s *Sim) {
	for _, was := range all {
		p := s.known(was.id)
		if p == nil || p.Leader == controller.NoLeader || !s.node(p.Leader).running() || s.check.failed() {
			continue
		}
		leader := s.node(p.Leader).process
		if _, ok := leader.engineOf(was.id).Log(was.id); !ok {
			continue
		}
		kept, start := promisedRecords(s.check.part(was.id), leader)
		if i := slices.IndexFunc(was.records, func(r record) bool { return r.offset >= start && !slices.Contains(kept, r) }); i >= 0 {
			s.check.fail("%s: after a directory failure, node %d leads without the committed record at offset %d, which the running node %d had",
				s.name(was.id), p.Leader, was.records[i].offset, was.node)
		}
	}
}
