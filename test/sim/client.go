package sim

import (
	"errors"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// client is the part that producers and group members share: it has metadata from some broker, and sends requests with a timeout.
type client struct {
	s     *Sim
	name  string
	image *controller.Image // nil: none yet
	// epochs are the latest leader epochs that the client knows. Metadata with an earlier one is ignored, as by all clients since KIP-320: it
	// comes from a broker that is cut off.
	epochs     map[kafkaproto.TopicPartition]kafkaproto.LeaderEpoch
	refreshing bool // a request for metadata is on its way
}

// requestTimeout is how long a client waits for a response before it closes the connection.
const requestTimeout = 4 * time.Second

func (c *client) dice() dice { return dice{c.s, streamClient, hashName(c.name)} }

func hashName(name string) int32 {
	h := uint32(2166136261)
	for i := range len(name) {
		h = (h ^ uint32(name[i])) * 16777619
	}
	return int32(h & 0x7fffffff)
}

// call sends a request. After the timeout it closes the connection, so that an undelivered message is never delivered.
func (c *client) call(to int32, lane string, timeout time.Duration, handle func(l *process, reply func(any)), done func(any, error)) {
	var timer *event
	r := c.s.call(clientHost, to, c.name+lane, handle, func(v any, err error) {
		if timer != nil {
			c.s.cancel(timer)
		}
		done(v, err)
	})
	timer = c.s.later(timeout, "client timeout", func() { r.finish(nil, errNet) })
}

// refresh requests metadata from any broker. done is called when the response has arrived, or the request has failed.
func (c *client) refresh(done func()) {
	if c.refreshing {
		done()
		return
	}
	c.refreshing = true
	to := int32(1 + c.dice().below(len(c.s.nodes)-1))
	c.call(to, "/meta", time.Second, func(l *process, reply func(any)) { reply(l.image) }, func(v any, err error) {
		c.refreshing = false
		if img, ok := v.(*controller.Image); ok && err == nil && (c.image == nil || img.NumTopics() > 0) {
			c.image = img
		}
		done()
	})
}

// leader is the partition's leader and its epoch as the client knows them; 0 if it knows none.
func (c *client) leader(id kafkaproto.TopicPartition) (int32, kafkaproto.LeaderEpoch) {
	if c.image == nil {
		return 0, 0
	}
	p, ok := c.image.Partition(id)
	if !ok || p.Leader < 0 || p.LeaderEpoch < c.epochs[id] {
		return 0, 0
	}
	c.learnEpoch(id, p.LeaderEpoch)
	return p.Leader, p.LeaderEpoch
}

// replica returns the node that a consumer reads from: the leader or, in some seeds, any replica, also one that no leader would name.
func (c *client) replica(id kafkaproto.TopicPartition, leader int32) int32 {
	if p, ok := c.image.Partition(id); ok && c.s.plan.operated() {
		return p.Replicas[c.dice().below(len(p.Replicas))]
	}
	return leader
}

// learnEpoch notes a leader epoch, such as that of a committed offset. A leader of an earlier epoch may not have the records that were read.
func (c *client) learnEpoch(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) {
	if c.epochs == nil {
		c.epochs = map[kafkaproto.TopicPartition]kafkaproto.LeaderEpoch{}
	}
	c.epochs[id] = max(c.epochs[id], epoch)
}

// The brokers' side.

// produce appends what a client has sent.
func (l *process) produce(id kafkaproto.TopicPartition, records []byte, first string, acks int16, reply func(any)) {
	p, err := l.manager.Partition(id)
	if err != nil {
		reply(partition.AppendResult{Err: err})
		return
	}
	l.s.check.part(id).losses.noteRequest(acks)
	go p.Append(partition.AppendRequest{
		Records: records, Acks: acks, Timeout: 3 * time.Second, Client: true, Version: 13, CurrentLeaderEpoch: -1,
		Done: func(r partition.AppendResult) {
			reply(r)
			if r.Err == nil {
				ack := leaderAck{kafkaproto.Batch(records).PartitionLeaderEpoch(), r.BaseOffset, first}
				l.s.later(0, "acknowledged", func() {
					h := l.s.check.part(id)
					if acks == replication.AcksLeader {
						h.planned.acks = append(h.planned.acks, ack)
					}
					if l.alive { // the syncs of a dead process succeed, and have no effect
						h.losses.noteAck(ack.offset, ack.value)
					}
				})
			}
			if r.Err == nil && acks == replication.AcksAll {
				l.s.after(0, &event{owner: l.n, process: l, what: "acknowledged", do: func() { l.s.acknowledged(l, id, r.BaseOffset) }})
			}
		},
	})
}

// acknowledged is called when a broker has just acknowledged records. That is the worst moment for a power failure, and the best one to check
// whether they are on the disks.
func (s *Sim) acknowledged(l *process, id kafkaproto.TopicPartition, base kafkaproto.Offset) {
	if s.check.part(id).rules.policy == always && (dice{s, streamCheck, 1}).below(250) == 0 {
		s.check.compareDisks(map[kafkaproto.TopicPartition]kafkaproto.Offset{id: base + 1})
	}
	if fault := s.armed.atAck; fault != nil {
		s.armed.atAck = nil
		fault(l.n)
	}
}

// fetched is the response to a consumer's fetch.
type fetched struct {
	err     error
	records []byte
	high    kafkaproto.Offset
	start   kafkaproto.Offset
}

// read reads for a consumer, which believes only the leader that its offset is out of range.
func (l *process) read(p *partition.Partition, r partition.ReadRequest) partition.ReadResult {
	r.AnyReplica = l.s.plan.operated()
	r.Polling = true
	res := p.Read(r)
	if res.LeaderID != l.n.id && errors.Is(res.Err, kafkaproto.ErrOffsetOutOfRange) {
		res.Err = kafkaproto.ErrNotLeaderOrFollower
	}
	return res
}

// consume reads for a consumer.
func (l *process) consume(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch, from kafkaproto.Offset, reply func(any)) {
	p, err := l.manager.Partition(id)
	if err != nil {
		reply(fetched{err: err})
		return
	}
	res := l.read(p, partition.ReadRequest{
		Offset: from, MaxBytes: 64 << 10, MinOneBatch: true, CurrentLeaderEpoch: epoch, LastFetchedEpoch: -1, ReplicaID: -1, FlushedEnd: -1,
	})
	if res.Err != nil {
		reply(fetched{err: res.Err})
		return
	}
	out := fetched{high: res.HighWatermark, start: res.LogStart}
	out.records, out.err = readSpans(res.Read)
	reply(out)
}

// listed is the response to ListOffsets for the latest offset.
type listed struct {
	err    error
	offset kafkaproto.Offset
	epoch  kafkaproto.LeaderEpoch // of the leader that responds
}

func (l *process) latest(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch, committed bool, reply func(any)) {
	p, err := l.manager.Partition(id)
	if err != nil {
		reply(listed{err: err})
		return
	}
	r, err := p.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, ReadCommitted: committed, CurrentLeaderEpoch: epoch})
	reply(listed{err, r.Offset, r.LeaderEpoch})
	if fault := l.s.armed.atStable; fault != nil && committed && err == nil {
		if st := p.Status(); st.Written > st.HighWatermark {
			l.s.armed.atStable = nil
			fault(l.n)
		}
	}
}

// coordinate gives a group's request to the coordinator on this node.
func (l *process) coordinate(shard int32, input any, reply func(any)) {
	go l.host.Submit(shard, input, func(v any, err error) { reply(callResult{v, err}) })
}

// record is one record as it lies in a log.
type record struct {
	offset   kafkaproto.Offset
	epoch    kafkaproto.LeaderEpoch
	value    string
	producer kafkaproto.ProducerID
}

// eachBatch calls a function for each batch. It checks their checksums.
func eachBatch(data []byte, each func(kafkaproto.Batch) error) error {
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err == nil {
			err = b.CheckCRC()
		}
		if err == nil {
			err = each(b)
		}
		if err != nil {
			return err
		}
		data = rest
	}
	return nil
}

// recordsOf calls a function for each record of a batch.
func recordsOf(b kafkaproto.Batch, each func(record)) error {
	return kafkaproto.Records(b, func(r kafkaproto.Record) error {
		each(record{r.Offset, b.PartitionLeaderEpoch(), string(r.Value), b.ProducerID()})
		return nil
	})
}

// readBatches reads a replica's log of a partition from an offset up to another, as its engine has it. The first batch may begin before.
func readBatches(e *log.Engine, id kafkaproto.TopicPartition, from, upTo kafkaproto.Offset, each func(kafkaproto.Batch) error) error {
	l, ok := e.Log(id)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	upTo = min(upTo, l.Ends().Written)
	for at := max(from, l.Ends().Local); at < upTo; {
		read, err := l.Read(log.ReadRequest{From: at, UpTo: upTo, MaxBytes: 1 << 20, MinOneBatch: true})
		if err != nil {
			return err
		}
		next := read.Next
		data, err := readSpans(read)
		if err == nil && (len(data) == 0 || next <= at) {
			return nil
		}
		if err == nil {
			err = eachBatch(data, each)
		}
		if err != nil {
			return err
		}
		at = next
	}
	return nil
}

// readLog is readBatches for the records.
func readLog(e *log.Engine, id kafkaproto.TopicPartition, from, upTo kafkaproto.Offset, each func(record)) error {
	return readBatches(e, id, from, upTo, func(b kafkaproto.Batch) error {
		return recordsOf(b, func(r record) {
			if r.offset >= from && r.offset < upTo {
				each(r)
			}
		})
	})
}
