package fleet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/system/env"
)

// partitionsPerProducer is the number of consecutive partitions that a producer of Tail writes to.
const partitionsPerProducer = 12

type producer struct {
	topic     Topic
	conn      *rawconn.Conn
	id        int64
	random    *rand.Rand // has a fixed seed, so that all brokers get the same load
	first     int32      // partition
	sequences []int32    // by partition
	pending   []kmsg.ProduceRequestTopicPartition
	buffer    []byte // of the pending batches
	latencies []time.Duration
}

func (t Topic) newProducers(ctx context.Context, n int) (all []*producer, err error) {
	all = make([]*producer, n)
	for i := range all {
		if all[i], err = t.newProducer(ctx, uint64(i)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (t Topic) newProducer(ctx context.Context, seed uint64) (*producer, error) {
	conn, err := t.dial(ctx)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 4
	resp := kmsg.NewPtrInitProducerIDResponse()
	for {
		if err := conn.RoundTrip(req, resp); err != nil {
			return nil, fmt.Errorf("get a producer id: %w", err)
		}
		switch err := kerr.ErrorForCode(resp.ErrorCode); {
		case err == nil:
			random := rand.New(rand.NewPCG(seed, 1))
			return &producer{
				topic: t, conn: conn, id: resp.ProducerID, random: random, first: random.Int32N(t.Partitions), sequences: make([]int32, t.Partitions),
			}, nil
		case !kerr.IsRetriable(err):
			return nil, fmt.Errorf("get a producer id: %w", err)
		}
		env.Sleep(ctx, env.System().Clock, 10*time.Millisecond) // the broker is allocating a block of ids
	}
}

func (p *producer) nextPartition() int32 {
	return (p.first + p.random.Int32N(partitionsPerProducer)) % p.topic.Partitions
}

func (p *producer) send(partition int32, records int, s stamp) error {
	p.add(partition, records, s)
	return p.flush()
}

// add adds a batch to the next request.
func (p *producer) add(partition int32, records int, s stamp) {
	start := len(p.buffer)
	p.buffer = appendBatch(p.buffer, p.id, p.sequences[partition], records, s)
	p.sequences[partition] += int32(records)
	p.pending = append(p.pending, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: p.buffer[start:]})
}

// flush sends the pending batches with acks=all and waits for the response.
func (p *producer) flush() error {
	req := kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{{Topic: p.topic.Name, Partitions: p.pending}}}
	var resp kmsg.ProduceResponse
	if err := p.conn.RoundTrip(&req, &resp); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	p.pending = p.pending[:0]
	p.buffer = p.buffer[:0]
	for _, topic := range resp.Topics {
		for _, partition := range topic.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return fmt.Errorf("produce to partition %d: %w", partition.Partition, err)
			}
		}
	}
	return nil
}
