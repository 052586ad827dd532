package link

// A mirror appends across a compaction gap only if no tombstone or transaction marker that it needs can have expired in
// the gap.
//
// For example, the mirror has copied key A at offset 10, and is then disconnected. The source writes a tombstone for A
// at offset 50, compacts offset 10 away, and later removes the tombstone too. If the mirror simply continued at offset
// 60, it would keep A forever.
//
// The source keeps tombstones and markers for delete.retention.ms after it removes the records that they apply to. A
// mirror that was empty, or was verified against the source (package gapcheck), is therefore safe for that long;
// gapLease tracks this period. At any other gap the fetcher releases the mirror, and verify takes over.

import (
	"context"
	"strconv"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/link/internal/gapcheck"
)

const (
	maxClockSkew = time.Minute
	// maxLeaseFailures consecutive errors end a gapLease: delete.retention.ms may be lowered while the source is unreachable.
	maxLeaseFailures = 4
)

// gapLease is the period in which a mirror may cross gaps without verification. The zero value has expired.
type gapLease struct {
	since           time.Time
	retentionMillis int64                // delete.retention.ms at the start of the lease
	horizon         kafkaproto.Timestamp // earliest expiry of a needed tombstone or marker; see gapcheck.Check
}

// covers reports whether the lease is still valid. It lasts for half of the retention, because the source counts the
// retention from the start of a compaction pass. The lower of the old and the current retention applies, in case the
// config has changed. It also ends maxClockSkew before the horizon, which the source's clock determines.
func (g gapLease) covers(now time.Time, retentionMillis int64) bool {
	return now.Sub(g.since).Milliseconds() < min(g.retentionMillis, retentionMillis)/2 && now.Add(maxClockSkew).UnixMilli() < int64(g.horizon)
}

// deleteRetentionMillis returns the mirror's delete.retention.ms, which follows the source's.
func (c *copier) deleteRetentionMillis(m *mirror) int64 {
	const name = "delete.retention.ms"
	text := config.Canonical(c.Quorum.Image().Config(controller.TopicConfig, m.Topic), name)
	if text == "" {
		text, _ = c.Config.TopicDefault(name)
	}
	millis, _ := strconv.ParseInt(text, 10, 64) // validated when it was set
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
		return m.requestVerification()
	}
	return nil
}

// checkGap verifies that the mirror has missed no tombstone or marker, and then grants it the lease.
func (r remote) checkGap(ctx context.Context, start kafkaproto.Offset, lease gapLease) (err error) {
	c, m := r.copier, r.mirror
	open := map[kafkaproto.ProducerID]kafkaproto.Offset{}
	for _, producer := range m.OpenTransactions() {
		open[producer.ID] = producer.TxnStart
	}
	lease.horizon, err = gapcheck.Check(gapcheck.Input{
		Mirror:        m.readLocal,
		Source:        r.reader(ctx),
		Start:         start,
		End:           m.from,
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
	return nil
}

func (m *mirror) isAborted(b kafkaproto.Batch) (bool, error) {
	aborted, err := m.Aborted(b.BaseOffset(), b.NextOffset())
	return log.IsAborted(b, aborted), err
}
