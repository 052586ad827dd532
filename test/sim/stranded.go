package sim

import (
	"fmt"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// strandedTopic has one partition, whose leader is made to acknowledge records that no follower has (strand). check_losses.go checks it.
const strandedTopic = "stranded"

type strandedPlan struct {
	replicas, minISR int
	acks             int16
	retention        bool
}

func makeStrandedPlan(d *planDice) *strandedPlan {
	p := &strandedPlan{replicas: 2, minISR: 2, acks: replication.AcksLeader, retention: d.percent(50)}
	if d.percent(25) {
		p.replicas = 3
	}
	if d.percent(20) {
		p.acks = replication.AcksAll
	}
	return p
}

// strandedWriter is that topic's only client. It sends one record at a time, and none twice.
type strandedWriter struct {
	client
	plan    strandedPlan
	id      kafkaproto.TopicPartition
	records int
	idle    bool
	calm    bool // the faults have ended
}

func (s *Sim) isStranded(id kafkaproto.TopicPartition) bool {
	return s.stranded != nil && s.stranded.id == id
}

func (s *Sim) addStrandedTopic(c *controller.CreateTopics) {
	p := *s.plan.stranded
	s.stranded = &strandedWriter{client: client{s: s, name: strandedTopic}, plan: p, id: kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{15: byte(len(c.IDs) + 1)}}}
	configs := cleanupPlan{retention: p.retention}.configs()
	configs["min.insync.replicas"] = new(fmt.Sprint(p.minISR))
	replicas := []controller.Assignment{{Brokers: []int32{1, 2, 3}[:p.replicas]}}
	c.Topics = append(c.Topics, controller.CreateTopic{Name: strandedTopic, NumPartitions: -1, ReplicationFactor: -1, Assignments: replicas, Configs: configs})
	c.IDs = append(c.IDs, s.stranded.id.Topic)
}

func (w *strandedWriter) next() {
	if !w.s.stopping {
		w.s.later(w.dice().between(50*time.Millisecond, 300*time.Millisecond), "stranded writer", w.write)
	}
}

func (w *strandedWriter) write() {
	to, _ := w.leader(w.id)
	if to == 0 || w.idle {
		w.refresh(w.next)
		return
	}
	w.records++
	value := fmt.Sprintf("p0/0/%d/", w.records)
	b := kafkaproto.NewBuilder()
	b.Append(kafkaproto.Record{Timestamp: kafkaproto.Timestamp(startOfTime*1000 + w.s.now().Milliseconds()), Value: []byte(value)})
	batch, err := b.Batch()
	if err != nil {
		w.s.check.fail("%s: %v", w.name, err)
		return
	}
	w.call(to, produceLane, requestTimeout, func(l *process, reply func(any)) { l.produce(w.id, batch, value, w.plan.acks, reply) }, func(v any, err error) {
		r, ok := v.(partition.AppendResult)
		if err != nil || !ok || r.Err != nil {
			w.refresh(w.next)
			return
		}
		w.s.note(w.name, "%s acks=%d at %d", value, w.plan.acks, r.BaseOffset)
		w.s.check.part(w.id).acked[r.BaseOffset] = ackedRecord{value, w.plan.acks}
		w.next()
	})
}

// stranding is a sequence of faults: the followers go down, then the leader, and the followers return first.
type stranding struct {
	pause bool // the followers are paused instead of stopped
	kill  bool // the leader is killed instead of stopped
	idle  bool // there are no writes in between
	late  bool // the leader returns after leader.election.return.wait.ms
}

func randomStranding(d dice) stranding {
	return stranding{pause: d.percent(40), kill: d.percent(40), idle: d.percent(30), late: d.percent(50)}
}

func (w *strandedWriter) strand(f stranding) {
	s := w.s
	p := s.known(w.id)
	leader := s.node(p.Leader)
	if leader == nil {
		return
	}
	s.note("fault", "the leader of %s is stranded: %+v", w.name, f)
	w.idle = f.idle
	alone := s.plan.session() + 2*time.Second
	away := time.Second
	if f.late {
		away += s.plan.defaults().ReturnWait + 2*s.plan.session()
	}
	for _, r := range p.Replicas {
		switch n := s.node(r); {
		case n == leader:
		case f.pause:
			s.pauseFor(n, alone+time.Second)
		default:
			n.stopFor(alone + time.Second)
		}
	}
	s.later(alone, "the leader goes down", func() {
		w.idle = false
		if w.calm {
			return
		}
		if f.kill && leader.process != nil {
			s.check.crashed(false)
			leader.kill(false)
		}
		leader.stopFor(time.Second + away)
	})
}
