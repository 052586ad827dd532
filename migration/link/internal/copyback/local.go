package copyback

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// Local is a kmsg.Requestor for this node's own broker, which serves tiered and diskless topics like any other. It serves one goroutine.
type Local struct {
	Dial func() (net.Conn, error) // may be nil
	nc   net.Conn
	conn *rawconn.Conn
}

// localVersions are the versions of its requests. Any other has version 0.
var localVersions = map[kmsg.Key]int16{kmsg.Fetch: 13, kmsg.ListOffsets: 7, kmsg.OffsetFetch: 8, kmsg.ListGroups: 5, kmsg.InitProducerID: 4}

// Request implements kmsg.Requestor.
func (l *Local) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if l.Dial == nil {
		return nil, errors.New("the link cannot connect to its own broker")
	}
	if l.nc == nil {
		nc, err := l.Dial()
		if err != nil {
			return nil, err
		}
		l.nc = nc
		l.conn = rawconn.New(nc, nc, rawconn.Options{ClientID: kafkaproto.LinkClient, MaxResponseBytes: extension.Link.MaxRequestBytes})
	}
	nc := l.nc
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
	req.SetVersion(localVersions[kmsg.Key(req.Key())])
	resp := req.ResponseKind()
	err := l.conn.RoundTrip(req, resp)
	if err != nil {
		l.Close()
		return nil, err
	}
	return resp, nil
}

// Close ends the connection. Another request opens a new one.
func (l *Local) Close() {
	if l.nc != nil {
		_ = l.nc.Close()
		l.nc = nil
	}
}

const maxScanBytes = 512 << 10

// scan passes the batches that have offsets in [from, to) to visit, as copying.BatchesOf does. to must not exceed the last stable offset.
func (c *Copier) scan(ctx context.Context, local *Local, id kafkaproto.TopicPartition, from, to int64, visit func(kafkaproto.Batch, bool) error) error {
	for bytes := int32(minReadBytes); from < to; bytes = min(2*bytes, maxScanBytes) {
		got, err := c.Node.FetchPartition(ctx, local, id, from, bytes, true)
		if err != nil {
			return err
		}
		if got.ErrorCode != 0 {
			return kafkaproto.ErrorForCode(got.ErrorCode)
		}
		before := from
		for batch, committed := range copying.BatchesOf(got) {
			if int64(batch.BaseOffset()) >= to {
				return nil
			}
			err := visit(batch, committed)
			if err != nil {
				return err
			}
			from = int64(batch.NextOffset())
		}
		if from <= before {
			return fmt.Errorf("offset %d is not readable yet", from)
		}
	}
	return nil
}
