package main

import (
	"errors"
	"fmt"
	"strings"
)

const (
	maxAgeing     = 1.25 // operations of the last pass, as a ratio to those of the second
	maxOperations = 20   // per MB, from largeBatchKB on
	largeBatchKB  = 16
)

// maxDiskUse is the limit of result.diskUse, by the batch size in KB.
var maxDiskUse = map[int]float64{16: 1.3, 250: 1.15}

func (p pass) perByte(n int64) float64 { return float64(n) / float64(p.produced) }
func (p pass) perMB(n int64) float64   { return p.perByte(n) * 1e6 }

// operations returns the reads and writes per MB produced, less those that acknowledgements have forced.
func (p pass) operations() float64 { return p.perMB(p.reads + p.writes - p.forced) }

func (p pass) diskUse() float64 { return float64(p.peakUsed) / float64(p.peakRetained) }

func (p pass) String() string {
	return fmt.Sprintf("per MB %.1f reads and %.1f writes, of which %.1f forced; per byte %.2f written and %.2f read; disk use %.2f, %.0f%% full",
		p.perMB(p.reads), p.perMB(p.writes), p.perMB(p.forced), p.perByte(p.writtenBytes), p.perByte(p.readBytes), p.diskUse(), 100*p.meanFull)
}

// result has at least two passes.
type result struct {
	row
	passes []pass
}

func (r result) last() pass      { return r.passes[len(r.passes)-1] }
func (r result) ageing() float64 { return r.last().operations() / r.passes[1].operations() }

// diskUse returns the highest ratio of a pass's peak disk use to its peak of retained bytes.
func (r result) diskUse() (peak float64) {
	for _, p := range r.passes {
		peak = max(peak, p.diskUse())
	}
	return peak
}

// check returns the limits that StreamBus has missed.
func (r result) check() error {
	if r.system != streambusName {
		return nil
	}
	var missed []error
	if r.ageing() > maxAgeing {
		missed = append(missed, fmt.Errorf("the last pass takes %.2f times the operations of the second (limit %v)", r.ageing(), maxAgeing))
	}
	if n := r.last().operations(); r.batchKB >= largeBatchKB && n > maxOperations {
		missed = append(missed, fmt.Errorf("the last pass takes %.1f operations per MB (limit %d)", n, maxOperations))
	}
	if limit, ok := maxDiskUse[r.batchKB]; ok && r.diskUse() > limit {
		missed = append(missed, fmt.Errorf("the peak disk use is %.2f times the retained bytes (limit %v)", r.diskUse(), limit))
	}
	return errors.Join(missed...)
}

func table(results []result) string {
	var b strings.Builder
	b.WriteString("| Row | System | Operations per MB, second pass | Last pass | Ratio | Bytes written | Bytes read | Peak disk use |\n")
	b.WriteString("|---|---|--:|--:|--:|--:|--:|--:|\n")
	for _, r := range results {
		p := r.last()
		fmt.Fprintf(&b, "| %s | %s | %.1f | %.1f | %.2f | %.2f | %.2f | %.2f |\n", r.name(), r.system,
			r.passes[1].operations(), p.operations(), r.ageing(), p.perByte(p.writtenBytes), p.perByte(p.readBytes), r.diskUse())
	}
	return b.String()
}
