package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// service is a kind of request that a partition's leader handles.
type service uint8

const (
	serviceFetch        service = iota
	serviceOffsetFetch          // of __consumer_offsets
	serviceProduceOne           // acks=1
	serviceProduceAll           // acks=all, and a fetch of the record
	serviceOffsetCommit         // of __consumer_offsets
	serviceInitProducer         // of __transaction_state
)

func (v service) String() string {
	return [...]string{"fetch", "OffsetFetch", "produce with acks=1", "produce with acks=all", "OffsetCommit", "InitProducerId"}[v]
}

// replicated reports whether the response waits for the ISR.
func (v service) replicated() bool { return v >= serviceProduceAll }

// probeTimeout is longer than the liveness phase, so that no timeout rescues a request that hangs.
const probeTimeout = 10 * time.Minute

// probe is a request of the liveness phase or of a rejection. Unlike a client's, it goes to every broker that takes itself for the leader, and has no retries.
type probe struct {
	id      kafkaproto.TopicPartition
	service service
	to      *process
	sent    time.Duration
}

// prober has at most one probe in flight for each partition, service and process.
type prober struct {
	client
	allAcks, oneAck *producer // identify the records to the checkers
	records         int
	inFlight        []*probe
	done            func(*probe, error)
}

func (r *prober) init(s *Sim, done func(*probe, error)) {
	add := func(acks int16) *producer {
		p := &producer{client: client{s: s, name: "probe"}, id: len(s.producers) + 1, acks: acks}
		s.producers = append(s.producers, p)
		return p
	}
	*r = prober{client: client{s: s, name: "probe"}, allAcks: add(replication.AcksAll), oneAck: add(replication.AcksLeader), done: done}
}

// services returns those that are probed on a partition.
func (r *prober) services(id kafkaproto.TopicPartition) []service {
	switch {
	case id.Topic == r.s.offsets:
		return []service{serviceOffsetCommit}
	case id.Topic == r.s.transactions:
		return []service{serviceInitProducer}
	case r.s.check.part(id).ours:
		return []service{serviceFetch, serviceProduceOne, serviceProduceAll}
	}
	return []service{serviceFetch}
}

// probeAll sends the probes that are not in flight.
func (r *prober) probeAll() {
	for _, id := range r.s.check.all() {
		for _, n := range r.s.nodes[1:] {
			if !n.running() {
				continue
			}
			if p, ok := n.process.image.Partition(id); !ok || p.Leader != n.id {
				continue
			}
			for _, v := range r.services(id) {
				if !slices.ContainsFunc(r.inFlight, func(p *probe) bool { return p.id == id && p.service == v && p.to == n.process }) {
					r.send(&probe{id, v, n.process, r.s.now()})
				}
			}
		}
	}
}

func (r *prober) send(p *probe) {
	r.inFlight = append(r.inFlight, p)
	done := func(_ any, err error) {
		r.inFlight = slices.DeleteFunc(r.inFlight, func(other *probe) bool { return other == p })
		r.done(p, err)
	}
	shard := int32(p.id.Partition)
	switch p.service {
	case serviceFetch:
		r.fetch(p, kafkaproto.NoOffset, done)
	case serviceOffsetFetch:
		in := groups.OffsetFetch{Group: keyOf(shard, r.s.plan.groupShards), Topics: []groups.OffsetFetchTopic{{Topic: inputTopic, Partitions: []kafkaproto.PartitionID{0}}}}
		r.request(p, func(l *process, reply func(any, error)) { l.host.Submit(shard, in, reply) }, done)
	case serviceProduceOne:
		r.produce(p, r.oneAck, done)
	case serviceProduceAll:
		r.produce(p, r.allAcks, done)
	case serviceOffsetCommit:
		in := groups.OffsetCommit{Group: keyOf(shard, r.s.plan.groupShards), Generation: -1, Retention: -1, Offsets: []groups.CommitOffset{
			{Topic: inputTopic, Offset: kafkaproto.Offset(p.sent.Milliseconds()), LeaderEpoch: kafkaproto.NoLeaderEpoch},
		}}
		r.request(p, func(l *process, reply func(any, error)) {
			l.host.Submit(shard, in, func(v any, err error) {
				if rows, ok := v.([]groups.OffsetCommitResult); ok && err == nil {
					err = rows[0].Err
				}
				reply(nil, err)
			})
		}, done)
	case serviceInitProducer:
		r.s.producerIDs++
		in := txns.InitProducerID{
			TransactionalID: keyOf(shard, r.s.plan.transactionShards), Timeout: time.Minute, Producer: machine.NoProducer, NewID: r.s.producerIDs,
		}
		r.request(p, func(l *process, reply func(any, error)) { l.txns.Submit(shard, in, reply) }, done)
	}
}

// keyOf returns a group id or transactional id that belongs to a coordinator partition.
func keyOf(shard int32, shards int) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("probe", i); kafkaproto.CoordinatorPartition(key, int32(shards)) == shard {
			return key
		}
	}
}

// request runs handle on a goroutine of the probe's process.
func (r *prober) request(p *probe, handle func(l *process, reply func(any, error)), done func(any, error)) {
	r.call(p.to.n.id, "", probeTimeout, func(l *process, reply func(any)) {
		go handle(l, func(v any, err error) { reply(callResult{v, err}) })
	}, func(v any, err error) {
		a, _ := v.(callResult)
		done(a.value, cmp.Or(err, a.err))
	})
}

func (r *prober) produce(p *probe, as *producer, done func(any, error)) {
	r.records++
	values := []string{fmt.Sprintf("p%d/%d/%d/", as.id, p.id.Partition, r.records)}
	records, err := (&partitionQueue{p: as}).build(&outBatch{values: values})
	if err != nil {
		r.s.check.fail("%s: %v", r.name, err)
		return
	}
	r.s.check.sending(p.id, values)
	r.s.check.part(p.id).losses.noteRequest(as.acks)
	r.request(p, func(l *process, reply func(any, error)) {
		part, err := l.manager.Partition(p.id)
		if err != nil {
			reply(nil, err)
			return
		}
		part.Append(partition.AppendRequest{
			Records: records, Acks: as.acks, Timeout: probeTimeout, Client: true, Version: 13, CurrentLeaderEpoch: -1,
			Done: func(res partition.AppendResult) {
				reply(res.BaseOffset, res.Err)
				r.s.later(0, "acknowledged", func() {
					if res.Err == nil && l.alive {
						r.s.check.part(p.id).losses.noteAck(res.BaseOffset, values[0])
					}
				})
			},
		})
	}, func(v any, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		offset := v.(kafkaproto.Offset)
		r.s.check.acked(p.id, as, offset, values)
		if as == r.allAcks {
			r.fetch(p, offset, done)
		} else {
			done(nil, nil)
		}
	})
}

var errNotVisible = errors.New("the acknowledged record is not visible")

// fetch reads an acknowledged record or, with NoOffset, from the high watermark.
func (r *prober) fetch(p *probe, offset kafkaproto.Offset, done func(any, error)) {
	r.request(p, func(l *process, reply func(any, error)) {
		from := offset
		if part, err := l.manager.Partition(p.id); err == nil && from == kafkaproto.NoOffset {
			from = part.Status().HighWatermark
		}
		l.consume(p.id, kafkaproto.NoLeaderEpoch, from, func(v any) {
			f := v.(fetched)
			if f.err == nil && offset != kafkaproto.NoOffset && len(f.records) == 0 {
				f.err = errNotVisible
			}
			reply(nil, f.err)
		})
	}, done)
}
