package link

// This file has the checks that may read a whole partition. They run outside the fetchers, before the mirror's log is
// changed. Their results are not stored: a mirror that fails one keeps its log unchanged, so every later leader finds
// the same fault.
//
// Such a mirror stops, rather than being emptied and copied again. Its log is a consistent state, and the only copy
// left if the source is lost. Emptying it would also miss an offline follower, whose offsets and leader epochs would
// match the new copy.
//
// Two kinds of divergence are not detected, besides the one that compare.go describes:
//
//   - Superseded values that an isolated cluster compacted under a config of its own, in a partition that it did not
//     write to.
//   - Keys that only a follower has compacted away, in a pass over a large partition that was interrupted before it
//     reached the abandoned records.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/internal/gapcheck"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

var errVerifying = errors.New("the log differs from the source's; verifying that compaction explains it")

const (
	maxVerifications = 2       // concurrent, per link and broker
	maxVerifiedKeys  = 1 << 19 // about 20 MB per verification
	// A failed verification is retried, because the keys may have been written again. The backoff is a multiple of its
	// duration.
	minVerifyBackoff    = 30 * time.Second
	verifyBackoffFactor = 50
)

// requestVerification marks the mirror for verification, and returns the error with which its fetcher releases it.
func (m *mirror) requestVerification() error {
	m.unverified = true
	return errVerifying
}

// runVerification verifies a mirror, which it owns meanwhile, and then returns it to the copier.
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
		err = copying.Stopped(fmt.Errorf("%w: %s", err, copyAgain(m.Topic)))
	}
	if err != nil {
		c.retryLater(m, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if copying.IsStopped(err) {
		m.retryAt = c.now().Add(max(minVerifyBackoff, verifyBackoffFactor*c.now().Sub(began)))
	} else if err == nil {
		m.failures = 0
		m.unverified = false
	}
	m.verifying = false
	copying.Signal(c.wake)
}

// verify checks a mirror whose overlap did not match, or that has reached a compaction gap without a lease:
//
//  1. It fetches the next batches. A diverging epoch is left to rollBack.
//  2. It compares the logs backwards until it finds a common batch. Different records at the same offset stop the
//     mirror.
//  3. If the mirror's last batches have no match, compaction must explain that. The mirror must have every record in
//     that range that the source still needs.
//  4. In that case, or if the next batches have a gap, the mirror must not have missed a tombstone or marker.
//  5. It appends the batches of step 1.
//
// The fetch comes first so that any tombstone or marker that the checks find in the range of those batches is also in
// the batches. The mirror therefore advances, however short delete.retention.ms is.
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
	if result.Matched < m.from { // the last batches were compacted, so their keys must agree instead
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

// compareBackwards compares the logs below end. It widens the range until that includes a common batch, or begins at
// start.
func (r remote) compareBackwards(ctx context.Context, start, end kafkaproto.Offset) (gapcheck.Comparison, error) {
	for width := max(1, end-r.mirror.overlap.from); ; width *= 16 {
		from := max(start, end-width)
		result, err := gapcheck.Compare(r.localReader(ctx), r.reader(ctx), from, end)
		if err != nil || result.Matched > from || from == start {
			return result, err
		}
	}
}

// checkComplete verifies that the mirror has every record in [from, to) that the source still needs.
func (r remote) checkComplete(ctx context.Context, from, to kafkaproto.Offset, compactableUntil kafkaproto.Timestamp) error {
	return gapcheck.CheckComplete(gapcheck.Prefix{
		Mirror: r.localReader(ctx), Source: r.reader(ctx), Start: from, End: to, CompactableUntil: compactableUntil, MaxKeys: maxVerifiedKeys,
	})
}

// diverges reports whether a fetch response has a diverging epoch (KIP-595).
func diverges(resp *kmsg.FetchResponseTopicPartition) bool {
	return resp.DivergingEpoch.Epoch >= 0 && resp.DivergingEpoch.EndOffset >= 0
}

var (
	errEpochsRepeat   = errors.New("its leader epochs repeat, as after a restore or a return to a disk snapshot")
	errDeletedLocally = errors.New("this cluster has deleted or tiered records that the copy would need")
)

// rollBack handles a fetch response with a diverging epoch, which means that the mirror has records that the source
// lacks. It saves them in TOPIC.lost and truncates the mirror, but only if the remaining log is a complete prefix of
// the source's. Otherwise it stops the mirror. After a truncation it returns errTruncated.
//
// For example, this cluster wrote offsets 0-119 in epoch 5, and the other cluster was promoted after it had copied
// 0-99. The source now responds that epoch 5 ends at 100, so the divergence offset, at, is 100. Offsets 100-119 are the
// abandoned records.
//
// Each of these conditions rules out a truncation:
//
//   - m.sourceEpoch <= m.lastEpoch: the source's next records may have the same epoch as the abandoned ones. A follower
//     that misses the truncation could not distinguish them by offset and epoch.
//   - at >= ends.Next: the source reports a divergence, but the epochs identify no records to truncate, so they do not
//     describe the same history.
//   - at < max(ends.Local, m.TieredEnd()): some abandoned records were uploaded to tiered storage or deleted locally,
//     and a truncation of the local log cannot undo that.
//   - mayReopen: the truncation would remove all local records, and leave only tiered ones.
//     Mirror.Cut does not check in that case whether it reopens a transaction whose records are tiered.
//   - An internal topic with sourceStart < ends.Start: this cluster's coordinator deleted records that were obsolete in
//     the abandoned history, but the source still has them.
//
// The epochs alone are not trusted if there is such an obstacle, if the log was compacted, or if a restore may have
// rewritten markers before at. rollBack then compares the records first. That can take long, so a fetcher requests
// verification, which calls rollBack again on its own goroutine.
//
// A compacted log needs one more check. If key A was written at offsets 50 and 110, compaction may have removed offset
// 50, and truncating 110 would leave no value for A, although the source has one. checkPrefix detects that. Compaction
// is paused throughout, so that the result still holds at the truncation.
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
	mayReopen, reopenErr := m.mayReopenTiered(ends, at)
	var obstacle error
	switch err = errors.Join(err, endsErr, markersErr, reopenErr); {
	case err != nil:
		return err
	case m.sourceEpoch <= int32(m.lastEpoch), at >= ends.Next:
		obstacle = errEpochsRepeat
	case at < max(ends.Local, m.TieredEnd()), mayReopen, kafkaproto.InternalTopic(m.Topic) && sourceStart < ends.Start:
		obstacle = errDeletedLocally
	}
	if obstacle != nil || compacted || recent < at {
		if !m.unverified {
			return m.requestVerification()
		}
		m.overlap.from = min(m.overlap.from, recent)
		// The records may differ before the epochs do.
		switch result, err := r.compareBackwards(ctx, max(ends.Start, sourceStart), at); {
		case err != nil:
			return err
		case result.Conflict:
			return r.stopAt(ctx, result.Matched, errEpochsRepeat)
		case obstacle != nil:
			return r.stopAt(ctx, at, obstacle)
		}
	}
	savedRecords, err := r.saveLostFrom(ctx, at)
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
	case savedRecords > 0:
		r.copier.recordTruncation(m, fmt.Sprintf("the source lacks offsets %d to %d; their %d records are in %s", at, ends.Next-1, savedRecords, m.Topic+lostSuffix))
	}
	return errTruncated
}

// checkPrefix verifies that compaction has removed no record in [from, to) because an abandoned record superseded it.
// cleaned is the offset that compaction had reached. If that changes during the check, the result is void.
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

// stopAt stops a mirror that diverges at an offset and cannot be truncated there. It first saves the diverging records,
// which the remedy would destroy.
func (r remote) stopAt(ctx context.Context, at kafkaproto.Offset, reason error) error {
	topic := r.mirror.Topic
	savedRecords, err := r.saveLostFrom(ctx, at)
	if err != nil {
		return err
	}
	saved := ""
	if savedRecords > 0 {
		saved = fmt.Sprintf(" (%d records are saved in %s)", savedRecords, topic+lostSuffix)
	}
	return copying.Stopped(fmt.Errorf("the source has another history from offset %d on%s, and %w: %s", at, saved, reason, copyAgain(topic)))
}
