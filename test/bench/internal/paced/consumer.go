package paced

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/system/env"
)

// fetchBytes is the Java consumer's max.partition.fetch.bytes.
const fetchBytes = 1 << 20

// CatchUp reads partition 0 from offset 0 at a fixed rate, until ctx ends or it reaches the high watermark.
func (t Topic) CatchUp(ctx context.Context, bytesPerSecond float64) error {
	socket, err := net.Dial("tcp", t.Broker)
	if err != nil {
		return err
	}
	defer socket.Close()
	conn := rawconn.New(socket, socket, rawconn.Options{ClientID: "paced", MaxResponseBytes: 16 * fetchBytes, ReuseBuffer: true})
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = fetchBytes
	req := kmsg.NewPtrFetchRequest()
	req.Version = 11
	for due := time.Now(); ctx.Err() == nil; {
		req.Topics = []kmsg.FetchRequestTopic{{Topic: t.Name, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		var resp kmsg.FetchResponse
		if err := errors.Join(socket.SetDeadline(time.Now().Add(drainTimeout)), conn.RoundTrip(req, &resp)); err != nil {
			return fmt.Errorf("fetch from %s: %w", t.Name, err)
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return fmt.Errorf("fetch from %s: the response is not for one partition", t.Name)
		}
		got := resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
			return fmt.Errorf("fetch from %s: %w", t.Name, err)
		}
		next, bytes := wholeBatches(got.RecordBatches)
		if partition.FetchOffset = max(partition.FetchOffset, next); partition.FetchOffset >= got.HighWatermark {
			break
		}
		due = due.Add(time.Duration(float64(bytes) / bytesPerSecond * float64(time.Second)))
		env.Sleep(ctx, env.System().Clock, time.Until(due))
	}
	return nil
}

// wholeBatches returns the offset after the complete batches in b, and their size.
func wholeBatches(b []byte) (next int64, bytes int) {
	const lengthAt, lengthEnd, lastDeltaAt, headerBytes = 8, 12, 23, 61
	for len(b) >= headerBytes {
		size := lengthEnd + int(binary.BigEndian.Uint32(b[lengthAt:]))
		if size > len(b) {
			break
		}
		next = int64(binary.BigEndian.Uint64(b)) + int64(binary.BigEndian.Uint32(b[lastDeltaAt:])) + 1
		bytes += size
		b = b[size:]
	}
	return next, bytes
}
