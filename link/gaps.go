package link

// A mirror appends across a compaction gap only if no tombstone or transaction marker that it needs can have expired in the gap.
//
// The source keeps both for delete.retention.ms after it removes the records that they apply to. So a mirror that was empty, or was
// verified against the source (package gapcheck), is safe for that long. With any other gap the fetcher releases the mirror, and verify
// takes over. None of this is stored: a mirror that fails verification appends nothing, so every later leader finds the same gap.
//
// Such a mirror stops; it is not truncated and copied again. It is a consistent older state, and all that is left if the source is lost.
// Truncation would also miss an offline follower, whose offsets and leader epochs match the new copy.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/link/internal/gapcheck"
	"github.com/streambus/streambus/log"
)

var errVerifying = errors.New("the source compacted records before they were mirrored; verifying that no tombstone or transaction marker was missed")

const (
	maxVerifications = 2       // concurrent, per link and broker
	maxVerifiedKeys  = 1 << 19 // about 20 MB per verification
	maxClockSkew     = time.Minute
	// maxLeaseFailures consecutive errors end a gapLease: delete.retention.ms may be lowered while the source is unreachable.
	maxLeaseFailures = 4
	// A failed verification is repeated, because the keys may have been written again. The backoff is a multiple of its duration.
	minVerifyBackoff    = 30 * time.Second
	verifyBackoffFactor = 50
)

// gapLease is the period in which a mirror may cross gaps without verification. The zero value has expired.
type gapLease struct {
	since           time.Time
	retentionMillis int64                // delete.retention.ms at that time
	horizon         kafkaproto.Timestamp // from gapcheck.Check
}

// covers uses half of the retention, because the source counts it from the start of a compaction pass.
func (g gapLease) covers(now time.Time, retentionMillis int64) bool {
	return now.Sub(g.since).Milliseconds() < min(g.retentionMillis, retentionMillis)/2 && now.Add(maxClockSkew).UnixMilli() < int64(g.horizon)
}

// deleteRetentionMillis returns the mirror's delete.retention.ms, which follows the source's.
func (c *copier) deleteRetentionMillis(m *mirror) int64 {
	const name = "delete.retention.ms"
	text, ok := c.Quorum.Image().Config(controller.TopicConfig, m.Topic)[name]
	if !ok {
		text, _ = c.Config.TopicDefault(name)
	}
	millis, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64) // validated when it was set
	return millis
}

// admitGaps returns errVerifying if fetched batches must not be appended yet.
func (c *copier) admitGaps(m *mirror, batches []byte, sentAt time.Time) error {
	ends, err := m.Ends()
	switch {
	case err != nil:
		return err
	case ends.Start == ends.Next:
		m.lease = gapLease{sentAt, c.deleteRetentionMillis(m), gapcheck.NoHorizon}
	case gapcheck.HasGap(batches, m.from) && !m.lease.covers(c.now(), c.deleteRetentionMillis(m)):
		m.atGap = true
		return errVerifying
	}
	return nil
}

// verify owns a mirror that is at a gap, and returns it to the copier.
func (c *copier) verify(ctx context.Context, m *mirror, leader kmsg.Requestor) {
	select {
	case c.verifications <- struct{}{}:
		defer func() { <-c.verifications }()
	case <-ctx.Done():
		return
	}
	began := c.now()
	err := c.crossGap(ctx, m, leader)
	expired := errors.Is(err, gapcheck.ErrExpired)
	if expired {
		err = stopped{fmt.Errorf("%w: to copy the topic again, delete %s in this cluster while all its brokers are running, which loses the records that the source no longer has", err, m.Topic)}
	}
	if err != nil {
		c.failed(m, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if expired {
		m.retryAt = c.now().Add(max(minVerifyBackoff, verifyBackoffFactor*c.now().Sub(began)))
	} else if err == nil {
		m.failures = 0
	}
	m.verifying = false
	signal(c.wake)
}

// crossGap fetches the batches after the gap, verifies the mirror, and appends them. In this order, whatever the verification finds in
// their range is in them, so the copy advances however short the retention is.
func (c *copier) crossGap(ctx context.Context, m *mirror, leader kmsg.Requestor) error {
	lease := gapLease{since: c.now(), retentionMillis: c.deleteRetentionMillis(m)}
	next, err := c.fetchAt(ctx, m, leader, m.from, m.lastEpoch)
	if err != nil {
		return err
	}
	if next.ErrorCode != 0 || !gapcheck.HasGap(next.RecordBatches, m.from) {
		m.atGap = false // the fetcher handles errors and divergence
		return nil
	}
	ends, err := m.Ends()
	if err != nil {
		return err
	}
	open := map[kafkaproto.ProducerID]kafkaproto.Offset{}
	for _, producer := range m.OpenTransactions() {
		open[producer.ID] = producer.TxnStart
	}
	lease.horizon, err = gapcheck.Check(gapcheck.Input{
		Mirror:        m.readLocal,
		Source:        c.sourceReader(ctx, m, leader),
		Start:         max(ends.Local, kafkaproto.Offset(next.LogStartOffset)),
		End:           ends.Next,
		Aborted:       m.isAborted,
		Open:          open,
		RetainedSince: kafkaproto.Timestamp(c.now().UnixMilli() - lease.retentionMillis),
		MaxKeys:       maxVerifiedKeys,
	})
	if err != nil {
		return err
	}
	c.Logger.Info("mirror verified against its compacted source", "link", c.opened.Name, "partition", m.String(), "offset", m.from,
		"took", c.now().Sub(lease.since), "delete_retention_ms", lease.retentionMillis)
	m.lease = lease
	m.atGap = false
	_, err = m.Append(next.RecordBatches, m.from)
	return err
}

// readLocal is a gapcheck.Reader.
func (m *mirror) readLocal(from kafkaproto.Offset) ([]byte, kafkaproto.Offset, error) {
	read, err := m.P.ReadLog(m.Epoch, from, partitionBytes, nil)
	if err != nil {
		return nil, 0, err
	}
	defer read.Release()
	batches, err := read.AppendVerified(nil)
	return batches, m.from, err
}

func (m *mirror) isAborted(b kafkaproto.Batch) (bool, error) {
	aborted, err := m.Aborted(b.BaseOffset(), b.NextOffset())
	return inTransactions(b, aborted), err
}

func inTransactions(b kafkaproto.Batch, aborted []log.AbortedTxn) bool {
	return b.IsTransactional() && slices.ContainsFunc(aborted, func(a log.AbortedTxn) bool {
		return a.Producer == b.ProducerID() && a.First <= b.LastOffset() && b.BaseOffset() <= a.Last
	})
}

func (c *copier) sourceReader(ctx context.Context, m *mirror, leader kmsg.Requestor) gapcheck.Reader {
	return func(from kafkaproto.Offset) ([]byte, kafkaproto.Offset, error) {
		p, err := c.fetchAt(ctx, m, leader, from, kafkaproto.NoLeaderEpoch)
		if err != nil {
			return nil, 0, err
		}
		return p.RecordBatches, kafkaproto.Offset(p.HighWatermark), c.sourceError(p.ErrorCode, "Read", "--topic "+c.sourceName(m.Topic))
	}
}

// fetchAt reads one partition without a fetch session, within the link's bandwidth and the source's quota.
func (c *copier) fetchAt(ctx context.Context, m *mirror, leader kmsg.Requestor, from kafkaproto.Offset, lastEpoch kafkaproto.LeaderEpoch) (*kmsg.FetchResponseTopicPartition, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = m.Partition
	p.CurrentLeaderEpoch = m.sourceEpoch
	p.FetchOffset = int64(from)
	p.LastFetchedEpoch = int32(lastEpoch)
	p.PartitionMaxBytes = fetchBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = c.maxFetchBytes()
	req.SessionEpoch = -1
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: m.sourceID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	for {
		if _, err := m.Ends(); err != nil { // leadership has moved
			return nil, err
		}
		sentAt := c.now()
		resp, err := req.RequestWith(ctx, leader)
		switch {
		case err != nil:
			return nil, err
		case resp.ErrorCode != 0:
			return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
		case len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1:
			got := &resp.Topics[0].Partitions[0]
			env.Sleep(ctx, c.Env.Clock, c.pace(len(got.RecordBatches), sentAt))
			return got, nil
		case resp.ThrottleMillis == 0:
			return nil, errors.New("the source's fetch response lacks the partition")
		}
		env.Sleep(ctx, c.Env.Clock, time.Duration(resp.ThrottleMillis)*time.Millisecond)
	}
}
