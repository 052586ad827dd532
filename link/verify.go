package link

// Checks that may read a whole partition. They run outside the fetchers, before the mirror's log is changed. Their results are not stored:
// a mirror that fails one keeps its log as it is, so every later leader finds the same fault.
//
// Such a mirror stops; it is not emptied and copied again. It is a consistent state, and all that is left if the source is lost.
// Truncation would also miss an offline follower, whose offsets and leader epochs match the new copy.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/link/internal/gapcheck"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

var errVerifying = errors.New("the log differs from the source's; verifying that compaction explains it")

const (
	maxVerifications = 2       // concurrent, per link and broker
	maxVerifiedKeys  = 1 << 19 // about 20 MB per verification
	// A failed verification is repeated, because the keys may have been written again. The backoff is a multiple of its duration.
	minVerifyBackoff    = 30 * time.Second
	verifyBackoffFactor = 50
)

// requestVerification returns the error with which a fetcher releases the mirror.
func (m *mirror) requestVerification() error {
	m.unverified = true
	return errVerifying
}

// runVerification owns the mirror, and returns it to the copier.
func (r remote) runVerification(ctx context.Context) {
	c, m := r.copier, r.mirror
	select {
	case c.verifications <- struct{}{}:
		defer func() { <-c.verifications }()
	case <-ctx.Done():
		return
	}
	began := c.now()
	err := r.verify(ctx)
	if errors.Is(err, gapcheck.ErrExpired) || errors.Is(err, gapcheck.ErrIncomplete) {
		err = stopped{fmt.Errorf("%w: %s", err, copyAgain(m.Topic))}
	}
	if err != nil {
		c.failed(m, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.As(err, &stopped{}) {
		m.retryAt = c.now().Add(max(minVerifyBackoff, verifyBackoffFactor*c.now().Sub(began)))
	} else if err == nil {
		m.failures = 0
		m.unverified = false
	}
	m.verifying = false
	signal(c.wake)
}

// verify fetches the next batches, verifies the mirror, and appends them. In this order, whatever the verification finds in their range is
// in them, so the copy advances however short delete.retention.ms is.
func (r remote) verify(ctx context.Context) error {
	c, m := r.copier, r.mirror
	lease := gapLease{since: c.now(), retentionMillis: c.deleteRetentionMillis(m)}
	next, err := r.fetch(ctx, m.from, m.lastEpoch)
	switch {
	case err != nil:
		return err
	case next.ErrorCode != 0:
		return nil // the fetcher handles it
	case diverges(next):
		return r.rollBack(ctx, next)
	case kafkaproto.Offset(next.HighWatermark) < m.from:
		return kafkaproto.ErrOffsetNotAvailable
	}
	ends, err := m.Ends()
	if err != nil {
		return err
	}
	start := max(ends.Start, kafkaproto.Offset(next.LogStartOffset))
	result, err := r.compareBackwards(ctx, start, m.from)
	if err != nil {
		return err
	}
	if result.Conflict {
		return r.stopAt(ctx, result.Matched, errEpochsRepeat)
	}
	if result.Matched < m.from { // the last batches are compacted, so their keys must agree instead
		err = r.checkComplete(ctx, result.Matched, m.from, math.MaxInt64)
	}
	if err == nil && (result.Matched < m.from || gapcheck.HasGap(next.RecordBatches, m.from)) {
		err = r.checkGap(ctx, max(start, ends.Local), lease)
	}
	if err == nil {
		_, err = m.Append(next.RecordBatches, m.from)
	}
	m.verified = err == nil
	return err
}

// compareBackwards widens the overlap before end until it includes a common batch, or begins at start.
func (r remote) compareBackwards(ctx context.Context, start, end kafkaproto.Offset) (gapcheck.Comparison, error) {
	for width := max(1, end-r.mirror.overlap.from); ; width *= 16 {
		from := max(start, end-width)
		result, err := gapcheck.Compare(r.localReader(ctx), r.reader(ctx), from, end)
		if err != nil || result.Matched > from || from == start {
			return result, err
		}
	}
}

func (r remote) checkComplete(ctx context.Context, from, to kafkaproto.Offset, compactableUntil kafkaproto.Timestamp) error {
	return gapcheck.CheckComplete(gapcheck.Prefix{
		Mirror: r.localReader(ctx), Source: r.reader(ctx), Start: from, End: to, CompactableUntil: compactableUntil, MaxKeys: maxVerifiedKeys,
	})
}

func diverges(resp *kmsg.FetchResponseTopicPartition) bool {
	return resp.DivergingEpoch.Epoch >= 0 && resp.DivergingEpoch.EndOffset >= 0
}

var (
	errEpochsRepeat = errors.New("its leader epochs repeat, as after a restore or a return to a disk snapshot")
	errDeletedHere  = errors.New("this cluster has deleted or tiered records that the copy would need")
)

// rollBack handles a response with a diverging epoch. It truncates the mirror if the rest is a complete prefix of the source.
func (r remote) rollBack(ctx context.Context, resp *kmsg.FetchResponseTopicPartition) error {
	m := r.mirror
	resume, err := m.PauseCompaction()
	if err != nil {
		return err
	}
	defer resume()
	at := m.CommonEnd(replication.EpochEnd{Epoch: kafkaproto.LeaderEpoch(resp.DivergingEpoch.Epoch), End: kafkaproto.Offset(resp.DivergingEpoch.EndOffset)})
	sourceStart := kafkaproto.Offset(resp.LogStartOffset)
	ends, endsErr := m.Ends()
	compacted, cleaned, err := m.Compaction()
	recent, markersErr := m.recentMarkers(ends.Local, at)
	var obstacle error
	switch err = errors.Join(err, endsErr, markersErr); {
	case err != nil:
		return err
	case m.sourceEpoch <= int32(m.lastEpoch), at >= ends.Next: // followers could not tell the source's next records from the truncated ones
		obstacle = errEpochsRepeat
	case at < max(ends.Local, m.TieredEnd()), at == ends.Local && ends.Start < at, kafkaproto.InternalTopic(m.Topic) && sourceStart < ends.Start:
		obstacle = errDeletedHere
	}
	if obstacle != nil || compacted || recent < at {
		if !m.unverified {
			return m.requestVerification()
		}
		m.overlap.from = min(m.overlap.from, recent)
		switch result, err := r.compareBackwards(ctx, max(ends.Start, sourceStart), at); { // the content may differ before the epochs do
		case err != nil:
			return err
		case result.Conflict:
			return r.stopAt(ctx, result.Matched, errEpochsRepeat)
		case obstacle != nil:
			return r.stopAt(ctx, at, obstacle)
		}
	}
	kept, err := r.keepFrom(ctx, at)
	if err == nil && compacted {
		err = r.checkPrefix(ctx, max(ends.Local, sourceStart), at, cleaned)
	}
	if err == nil {
		err = m.Cut(at)
	}
	switch {
	case errors.Is(err, gapcheck.ErrIncomplete), errors.Is(err, partition.ErrCutTiered):
		return r.stopAt(ctx, at, err)
	case err != nil:
		return err
	case kept > 0:
		r.copier.note(m, fmt.Sprintf("the source lacks offsets %d to %d; their %d records are in %s", at, ends.Next-1, kept, m.Topic+lostSuffix))
	}
	return errTruncated
}

// checkPrefix verifies that compaction, which had reached the offset cleaned, has removed nothing in favour of the abandoned records.
func (r remote) checkPrefix(ctx context.Context, from, to, cleaned kafkaproto.Offset) error {
	configs, err := r.configs(ctx)
	if err != nil {
		return err
	}
	compactableUntil := int64(math.MaxInt64)
	if lag := configs.millis("min.compaction.lag.ms"); !configs.hasPolicy("compact") {
		compactableUntil = math.MinInt64
	} else if lag > 0 {
		compactableUntil = r.copier.now().UnixMilli() - lag
	}
	if err := r.checkComplete(ctx, from, to, kafkaproto.Timestamp(compactableUntil)); err != nil {
		return err
	}
	_, now, err := r.mirror.Compaction()
	if err == nil && now != cleaned { // the log has moved to another directory
		return errVerifying
	}
	return err
}

// stopAt stops a mirror that cannot be truncated where it diverges. It first saves the records that the remedy would destroy.
func (r remote) stopAt(ctx context.Context, at kafkaproto.Offset, reason error) error {
	topic := r.mirror.Topic
	kept, err := r.keepFrom(ctx, at)
	if err != nil {
		return err
	}
	saved := ""
	if kept > 0 {
		saved = fmt.Sprintf(" (%d records are saved in %s)", kept, topic+lostSuffix)
	}
	return stopped{fmt.Errorf("the source has another history from offset %d on%s, and %w: %s", at, saved, reason, copyAgain(topic))}
}
