package link

// Leader epochs do not identify a history: they repeat after a restore, or when a disk snapshot of the source is put back. So whenever a
// mirror joins a fetch session, its first fetch overlaps its log, and it appends nothing until the overlap matches. That costs no extra
// request. A session ends with the source's process, so the result holds as long as the session does. verify.go resolves any doubt.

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
	"github.com/streambus/streambus/link/internal/gapcheck"
)

var errComparing = errors.New("comparing the log with the source's")

// A restore aborts the transactions that committed just before its point, by rewriting their markers in place. After a jump of the
// source's leader epoch, the overlap therefore includes the last transactions.
const (
	restoreMargin   = 5 * time.Second
	maxOverlap      = 100_000  // offsets
	maxMarkerSearch = 32 << 20 // bytes
)

// overlap is the part of a mirror's log that has yet to be compared with the source.
type overlap struct {
	pending bool
	from    kafkaproto.Offset
	// probing: the source's high watermark is below the mirror's end. A fetch there tells a divergence from a new leader that lags.
	probing bool
}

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

// recentMarkers returns the first of the markers that a restore to the offset end may have rewritten, or end. They are compared before the
// log is truncated there: the producer state, on which beginComparison relies, does not go back in time with the log.
func (m *mirror) recentMarkers(start, end kafkaproto.Offset) (kafkaproto.Offset, error) {
	return gapcheck.RecentMarkers(m.readLocal, max(start, end-maxOverlap), end, restoreMargin, maxMarkerSearch)
}

func (m *mirror) fetchOffset() kafkaproto.Offset {
	if m.overlap.pending && !m.overlap.probing {
		return m.overlap.from
	}
	return m.from
}

// compareOverlap compares the batches of a fetch response with the log. The overlap may take several responses.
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

// compareStarts records the source's log start offset, and compares it with the mirror's if it is new.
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

// describeMissing describes the records below the mirror's log start offset that the source still retains, or returns "". They block a
// switch but not the copy, because the source may be about to delete them too.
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

// topicConfigs has a value for each of contentConfigs.
type topicConfigs map[string]string

func (c topicConfigs) hasPolicy(name string) bool { return strings.Contains(c["cleanup.policy"], name) }

func (c topicConfigs) millis(name string) int64 {
	millis, _ := strconv.ParseInt(strings.TrimSpace(c[name]), 10, 64) // copiedConfigs has validated it
	return millis
}

// copyAgain is the remedy for a mirror that cannot converge to its source.
func copyAgain(topic string) string {
	return fmt.Sprintf("delete %s in this cluster to copy it again, which discards the records of all its partitions here", topic)
}
