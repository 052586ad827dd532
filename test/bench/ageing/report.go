package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	maxAgeing     = 1.25 // operations of the last pass, as a ratio to those of the second
	maxOperations = 20   // per MB, from largeBatchKB on
	largeBatchKB  = 16
	maxDiskUse    = 1.15
	maxColdReads  = 16 // per MB
	maxColdBytes  = 1.15
	minFreed      = 0.9
)

// maxBytes limits the bytes written and read per byte produced, by the batch size in KB.
var maxBytes = map[int]float64{16: 2.5, 64: 2.5, 250: 1.25}

// cost is the device's traffic for some bytes of record batches.
type cost struct {
	traffic
	bytes int64
}

func (c cost) perByte(n int64) float64 { return float64(n) / float64(c.bytes) }
func (c cost) perMB(n int64) float64   { return c.perByte(n) * 1e6 }

func (c cost) String() string {
	return fmt.Sprintf("%d MB; per MB %.1f reads and %.1f writes; per byte %.2f read and %.2f written",
		c.bytes/1e6, c.perMB(c.reads), c.perMB(c.writes), c.perByte(c.readBytes), c.perByte(c.writtenBytes))
}

// p99 returns milliseconds. There must be a latency.
func p99(latencies []time.Duration) float64 {
	return slices.Sorted(slices.Values(latencies))[len(latencies)*99/100].Seconds() * 1000
}

// shares lists the parts as ratios to a whole, without those that would print as zero.
func shares(parts map[string]int64, whole int64) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		share := float64(parts[name]) / float64(whole)
		if share >= 0.0005 {
			list = append(list, fmt.Sprintf("%s %.3f", cmp.Or(name, "other"), share))
		}
	}
	return strings.Join(list, ", ")
}

// operations returns the reads and writes per MB produced, less those that acknowledgements have forced.
func (p pass) operations() float64 { return p.perMB(p.reads + p.writes - p.forced) }

// result has at least three passes.
type result struct {
	row
	passes                    []pass
	replay, rebuild, deletion cost
	freed                     float64 // share of the deleted bytes
}

func (r result) last() pass      { return r.passes[len(r.passes)-1] }
func (r result) ageing() float64 { return r.last().operations() / r.passes[1].operations() }

// diskUse returns the highest ratio of a pass's peak disk use to its peak of retained bytes.
func (r result) diskUse() (peak, withoutSpares float64) {
	for _, p := range r.passes {
		peak = max(peak, float64(p.peakUsed)/float64(p.peakRetained))
		withoutSpares = max(withoutSpares, float64(p.peakWithoutSpares)/float64(p.peakRetained))
	}
	return peak, withoutSpares
}

// check returns the limits that StreamBus has missed.
func (r result) check() error {
	if r.system != streambusName {
		return nil
	}
	var missed []error
	atMost := func(figure string, value, limit float64) {
		if value > limit {
			missed = append(missed, fmt.Errorf("%s: %.2f (limit %v)", figure, value, limit))
		}
	}
	p := r.last()
	atMost("operations of the last pass, as a ratio to the second", r.ageing(), maxAgeing)
	if r.batchKB >= largeBatchKB {
		atMost("operations per MB without syncs", p.operations(), maxOperations)
		atMost("bytes written and read per byte", p.perByte(p.writtenBytes+p.readBytes), maxBytes[r.batchKB])
	}
	peak, _ := r.diskUse()
	atMost("peak disk use", peak, maxDiskUse)
	atMost("reads per MB replayed", r.replay.perMB(r.replay.reads), maxColdReads)
	atMost("bytes read per byte replayed", r.replay.perByte(r.replay.readBytes), maxColdBytes)
	atMost("reads per MB rebuilt", r.rebuild.perMB(r.rebuild.reads), maxColdReads)
	atMost("bytes read per byte rebuilt", r.rebuild.perByte(r.rebuild.readBytes), maxColdBytes)
	atMost("share of the deleted bytes that stays on the disk", 1-r.freed, 1-minFreed)
	return errors.Join(missed...)
}

// header returns the head of a Markdown table, whose rows start with their name and system.
func header(figures ...string) string {
	return "| Row | System | " + strings.Join(figures, " | ") + " |\n|---|---|" + strings.Repeat("--:|", len(figures)) + "\n"
}

func table(results []result) string {
	var b strings.Builder
	b.WriteString(header("Bytes written", "Bytes read", "Operations per MB (without syncs)", "Ageing", "Peak disk use (without spares)",
		"Replay: reads per MB", "Replay: bytes", "Rebuild: reads per MB", "Rebuild: bytes", "Freed in a minute (bytes written)", "Produce p99, ms"))
	for _, r := range results {
		p := r.last()
		peak, withoutSpares := r.diskUse()
		fmt.Fprintf(&b, "| %s | %s | %.2f | %.2f | %.1f (%.1f) | %.2f | %.2f (%.2f) ", r.name(), r.system,
			p.perByte(p.writtenBytes), p.perByte(p.readBytes), p.perMB(p.reads+p.writes), p.operations(), r.ageing(), peak, withoutSpares)
		for _, c := range []cost{r.replay, r.rebuild} {
			fmt.Fprintf(&b, "| %.1f | %.2f ", c.perMB(c.reads), c.perByte(c.readBytes))
		}
		fmt.Fprintf(&b, "| %d%% (%.2f) | %.0f |\n", int(100*r.freed), r.deletion.perByte(r.deletion.writtenBytes), p.p99)
	}
	return b.String()
}
