package link

// Within one cluster, a leader epoch identifies a history, so a follower detects divergence from epochs alone
// (KIP-101). Between clusters that is not enough, because epochs repeat when the source is restored from a backup or a
// disk snapshot. For example:
//
//  1. The mirror has copied offsets 0-99, all in epoch 5.
//  2. The source returns to a snapshot that ends at offset 80, and writes new records at 80-119, again in epoch 5.
//  3. The mirror fetches offset 100 with last epoch 5. The source reports no divergence, although offsets 80-99 differ.
//
// So whenever a mirror joins a fetch session, its first fetch overlaps its own log: it starts at offset 99 in the
// example. The mirror appends nothing until the overlapping batches match. This costs no extra request. A fetch session
// ends with the source's process, so the result holds for as long as the session does. If the comparison fails or is
// inconclusive, verify.go takes over.
//
// The comparison does not detect a difference before an identical last batch, except in the last transactions (see
// restoreMargin).

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/gapcheck"
)

var errComparing = errors.New("comparing the log with the source's")

// A restore aborts the transactions that committed just before its restore point, by rewriting their markers in place.
// The logs can then differ before an identical last batch. A restore also makes the leader epochs jump, so after such a
// jump the overlap includes the transactions of the last restoreMargin. It is limited to maxOverlap offsets, and the
// search for markers gives up after maxMarkerSearch bytes without one.
const (
	restoreMargin   = 5 * time.Second
	maxOverlap      = 100_000  // offsets
	maxMarkerSearch = 32 << 20 // bytes
)

// overlap is the part of a mirror's log that has yet to be compared with the source. It starts at from, and is empty
// unless pending is set.
type overlap struct {
	pending bool
	from    kafkaproto.Offset
	// probing is set while the source's high watermark is below the mirror's log end offset. The next fetch then starts
	// at the log end offset. A diverged source responds with a diverging epoch, whereas a new leader whose high
	// watermark merely lags does not.
	probing bool
}

// beginComparison sets the overlap to the last record, or to the last transactions if the source's leader epoch has
// jumped. An empty log has nothing to compare.
func (m *mirror) beginComparison() error {
	ends, err := m.Ends()
	m.overlap = overlap{pending: ends.Start < ends.Next, from: ends.Next - 1}
	if err == nil && m.overlap.pending && m.sourceEpoch-int32(m.lastEpoch) >= controller.MirrorEpochGap/2 {
		var recent kafkaproto.Offset
		recent, err = m.RecentTransactions(restoreMargin)
		m.overlap.from = min(m.overlap.from, max(recent, ends.Next-maxOverlap))
	}
	return err
}

// recentMarkers returns the offset of the first marker that a restore to the offset end may have rewritten, or end if
// there is none. These markers must be compared before the log is truncated to end. Afterwards beginComparison could
// not find them, because it relies on the producer state, which a truncation does not roll back.
func (m *mirror) recentMarkers(start, end kafkaproto.Offset) (kafkaproto.Offset, error) {
	return gapcheck.RecentMarkers(m.readLocal, max(start, end-maxOverlap), end, restoreMargin, maxMarkerSearch)
}

func (m *mirror) fetchOffset() kafkaproto.Offset {
	if m.overlap.pending && !m.overlap.probing {
		return m.overlap.from
	}
	return m.from
}

// compareOverlap compares the batches of a fetch response with the log. The overlap may take several responses. It
// requests verification if the records conflict, or if the overlap ends without a match of its last batch, which
// compaction at the source may or may not explain.
func (m *mirror) compareOverlap(resp *kmsg.FetchResponseTopicPartition) error {
	probed := m.overlap.probing
	m.overlap.probing = kafkaproto.Offset(resp.HighWatermark) < m.from
	end := min(gapcheck.End(resp.RecordBatches), m.from)
	if probed || end <= m.overlap.from {
		return nil
	}
	fetched := func(kafkaproto.Offset) ([]byte, kafkaproto.Offset, error) { return resp.RecordBatches, end, nil }
	result, err := gapcheck.Compare(m.readLocal, fetched, m.overlap.from, end)
	switch {
	case err != nil:
		return err
	case result.Conflict, end == m.from && result.Matched < end:
		return m.requestVerification()
	}
	m.overlap.from = end
	m.overlap.pending = end < m.from
	return nil
}

// startsLate reports whether the source has offsets below the mirror's log start offset.
func (m *mirror) startsLate() bool {
	ends, err := m.Ends()
	return err != nil || m.sourceStart < ends.Start
}

// compareStarts records the source's log start offset and, if it has changed, compares it with the mirror's.
func (r remote) compareStarts(ctx context.Context, sourceStart kafkaproto.Offset) error {
	m := r.mirror
	if sourceStart == m.sourceStart {
		return nil
	}
	m.sourceStart = sourceStart
	missing, err := r.describeMissing(ctx)
	if err != nil {
		return err
	}
	r.copier.mu.Lock()
	defer r.copier.mu.Unlock()
	m.missing = missing
	return nil
}

// describeMissing describes the records below the mirror's log start offset that the source still retains within
// retention.ms, or returns "". This happens if this cluster deleted records while it accepted writes, and the other
// cluster was then promoted. Such records block a switchover but not the copying, because the source may be about to
// delete them too.
func (r remote) describeMissing(ctx context.Context) (string, error) {
	m := r.mirror
	ends, err := m.Ends()
	if err != nil || m.sourceStart >= ends.Start || kafkaproto.InternalTopic(m.Topic) { // coordinators delete only obsolete records
		return "", err
	}
	configs, err := r.configs(ctx)
	if err != nil {
		return "", err
	}
	first := m.sourceStart
	if retention := configs.millis("retention.ms"); retention >= 0 && configs.hasPolicy("delete") {
		first, err = r.listOffset(ctx, max(0, r.copier.now().UnixMilli()-retention))
	}
	if err != nil || first < 0 || first >= ends.Start {
		return "", err
	}
	return fmt.Sprintf("offsets %d to %d were deleted here, but not at the source", first, ends.Start-1), nil
}

// topicConfigs holds a value for each of contentConfigs.
type topicConfigs map[string]string

func (c topicConfigs) hasPolicy(name string) bool { return strings.Contains(c["cleanup.policy"], name) }

func (c topicConfigs) millis(name string) int64 {
	millis, _ := strconv.ParseInt(strings.TrimSpace(c[name]), 10, 64) // copiedConfigs has validated it
	return millis
}

// copyAgain returns the remedy for a mirror that cannot converge to its source, for use in error messages.
func copyAgain(topic string) string {
	return fmt.Sprintf("run `streambus link recopy %s` to copy it again, which discards the records of all its partitions here", topic)
}
