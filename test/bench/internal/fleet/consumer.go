package fleet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
)

// The Java consumer's defaults.
const (
	fetchMaxBytes     = 50 << 20
	partitionMaxBytes = 1 << 20
	fetchMaxWaitMs    = 500
)

type consumer struct {
	topic      string
	conn       *rawconn.Conn
	offsets    map[int32]int64 // next offset of each assigned partition
	changed    []int32         // partitions whose offsets the fetch session does not know yet
	unfinished int             // partitions whose end marker has not arrived
	bytes      int64
	latencies  []time.Duration
}

// newConsumers connects n consumers. Each groupSize of them divide the partitions among themselves.
func (t Topic) newConsumers(ctx context.Context, n, groupSize int) (all []*consumer, err error) {
	for i := range n {
		c := &consumer{topic: t.Name, offsets: map[int32]int64{}}
		for p := int32(i % groupSize); p < t.Partitions; p += int32(groupSize) {
			c.changed = append(c.changed, p)
			c.offsets[p] = 0
			c.unfinished++
		}
		if c.conn, err = t.dial(ctx); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// readToEnd fetches up to the end markers. It then closes its session, which would otherwise occupy the broker's session cache.
func (c *consumer) readToEnd() error {
	req, resp := kmsg.NewPtrFetchRequest(), kmsg.NewPtrFetchResponse()
	req.Version = 12
	req.MinBytes = 1
	req.MaxBytes = fetchMaxBytes
	req.MaxWaitMillis = fetchMaxWaitMs
	for req.SessionEpoch = 0; c.unfinished > 0; req.SessionEpoch++ {
		req.Topics = c.takeChanged()
		if err := errors.Join(c.conn.RoundTrip(req, resp), kerr.ErrorForCode(resp.ErrorCode)); err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		if req.SessionID = resp.SessionID; req.SessionID == 0 {
			return errors.New("the broker created no fetch session")
		}
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				if err := errors.Join(kerr.ErrorForCode(p.ErrorCode), c.read(p.Partition, p.RecordBatches)); err != nil {
					return fmt.Errorf("fetch from partition %d: %w", p.Partition, err)
				}
			}
		}
	}
	req.SessionEpoch = -1
	req.MaxWaitMillis = 0
	req.Topics = nil
	return c.conn.RoundTrip(req, resp)
}

func (c *consumer) takeChanged() []kmsg.FetchRequestTopic {
	if len(c.changed) == 0 {
		return nil
	}
	topic := kmsg.FetchRequestTopic{Topic: c.topic}
	for _, p := range c.changed {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition = p
		partition.FetchOffset = c.offsets[p]
		partition.PartitionMaxBytes = partitionMaxBytes
		topic.Partitions = append(topic.Partitions, partition)
	}
	c.changed = c.changed[:0]
	return []kmsg.FetchRequestTopic{topic}
}

// read verifies the complete batches of a response. A broker may truncate the last one.
func (c *consumer) read(partition int32, data []byte) error {
	next := c.offsets[partition]
	for header := new(kmsg.RecordBatch); header.ReadFrom(data) == nil; {
		batch := data[:lengthEnd+header.Length]
		data = data[len(batch):]
		if header.FirstOffset != next || uint32(header.CRC) != checksum(batch) {
			return fmt.Errorf("the batch at offset %d is missing or corrupt", next)
		}
		next += int64(header.NumRecords)
		c.bytes += int64(len(batch))
		switch s := stamp(binary.BigEndian.Uint64(stampField(batch))); {
		case header.ProducerID < 0 || s == untimed: // other loads write no stamps, and no producer ids
		case s == endMarker:
			c.unfinished--
		default:
			c.latencies = append(c.latencies, time.Since(origin)-time.Duration(s))
		}
	}
	if next > c.offsets[partition] {
		c.offsets[partition] = next
		c.changed = append(c.changed, partition)
	}
	return nil
}
