package sim

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/streambus/streambus/kafkaproto"
)

// checkReplicas checks what a read_committed consumer would get from each running replica. At the end of the run no replica may have
// an open transaction.
func (w *cleanupWriter) checkReplicas(final bool) {
	if w.s.check.part(w.id).waived != "" {
		return
	}
	for _, n := range w.s.nodes[1:] {
		if l := n.process; l != nil && l.serving && !l.closed {
			if err := w.checkReplica(l, final); err != nil {
				w.s.check.fail("%s at node %d: %v", w.s.name(w.id), n.id, err)
			}
		}
	}
}

func (w *cleanupWriter) checkReplica(l *process, final bool) error {
	p, err := l.manager.Partition(w.id)
	log, ok := l.engineOf(w.id).Log(w.id)
	if err != nil || !ok {
		return nil // not a replica
	}
	start := log.Ends().Start
	high := p.Status().HighWatermark
	stable := log.LastStable(high)
	switch {
	case start > w.deletedTo && !w.plan.retention:
		return fmt.Errorf("the log starts at %d, but records were deleted only below %d", start, w.deletedTo)
	case final && (stable != high || high < w.end):
		return fmt.Errorf("last stable offset %d and high watermark %d, with %d acknowledged and no transaction open", stable, high, w.end)
	}
	var f fetchedCommitted
	if f.aborted, err = log.Aborted(start, stable); err == nil {
		err = readBatches(l.engineOf(w.id), w.id, start, stable, func(b kafkaproto.Batch) error {
			f.records = append(f.records, b...)
			return nil
		})
	}
	if err != nil && !final {
		return nil // the disk may have failed
	}
	if err != nil {
		return err
	}
	return w.checkVisible(f, start, stable, final)
}

// checkVisible checks that only committed records are visible, and that every acknowledged one is, unless compaction has replaced it.
func (w *cleanupWriter) checkVisible(f fetchedCommitted, start, stable kafkaproto.Offset, final bool) error {
	var records []record
	readTo, err := committedRecords(f, start, func(r record) { records = append(records, r) })
	if err != nil {
		return err
	}
	if final {
		readTo = stable // earlier, the stable offset may be inside a batch, which a read leaves out
	}
	visible := map[kafkaproto.Offset]string{}
	for _, r := range records {
		if i, err := strconv.Atoi(r.value); err != nil || i >= len(w.records) || !w.records[i].committed() {
			return fmt.Errorf("record %q at offset %d is visible but not committed", r.value, r.offset)
		}
		visible[r.offset] = r.value
	}
	replaced := map[string]bool{}
	for _, r := range slices.Backward(w.records) {
		if !r.committed() {
			continue
		}
		switch value, ok := visible[r.offset]; {
		case r.offset < 0 || r.offset >= readTo || value == r.value:
		case r.offset < start:
			w.s.check.deleted++
		case !ok && w.plan.compact && replaced[r.key]:
			w.s.check.compacted++
		default:
			return fmt.Errorf("committed record %q at offset %d is missing", r.value, r.offset)
		}
		replaced[r.key] = true
	}
	return nil
}
