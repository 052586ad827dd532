package kafkatools

import (
	"fmt"
	"io"
	"time"
)

// perfMB is the "MB" of Kafka's performance tools.
const perfMB = 1 << 20

// latencyWindow sums the acknowledged records of a period.
type latencyWindow struct {
	start          time.Time
	records, bytes int64
	sum, max       time.Duration
}

// stats returns records per second, MB per second, and the mean and maximum latency in milliseconds.
func (w latencyWindow) stats(now time.Time) []any {
	seconds := max(now.Sub(w.start), time.Microsecond).Seconds()
	return []any{float64(w.records) / seconds, float64(w.bytes) / perfMB / seconds, w.sum.Seconds() * 1000 / float64(max(w.records, 1)), w.max.Seconds() * 1000}
}

// latencyReport prints the progress lines and the summary of kafka-producer-perf-test.
type latencyReport struct {
	out           io.Writer
	label         string
	interval      time.Duration
	quiet         bool // no progress lines
	total, window latencyWindow
	last          time.Time       // of the latest acknowledgement
	histogram     map[int64]int64 // records by latency in milliseconds
}

func newLatencyReport(out io.Writer, label string, interval time.Duration) *latencyReport {
	start := latencyWindow{start: time.Now()}
	return &latencyReport{out: out, label: label, interval: interval, total: start, window: start, histogram: map[int64]int64{}}
}

func (r *latencyReport) add(now time.Time, latency time.Duration, size int) {
	for _, w := range []*latencyWindow{&r.total, &r.window} {
		w.records++
		w.bytes += int64(size)
		w.sum += latency
		w.max = max(w.max, latency)
	}
	r.histogram[latency.Milliseconds()]++
	r.last = now
	if r.quiet || now.Sub(r.window.start) < r.interval {
		return
	}
	if r.label != "" && r.window.records == r.total.records {
		fmt.Fprintln(r.out, "In steady state.")
	}
	fmt.Fprintf(r.out, "%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.\n",
		append([]any{r.window.records}, r.window.stats(now)...)...)
	r.window = latencyWindow{start: now}
}

func (r *latencyReport) percentile(fraction float64) int64 {
	rank := int64(fraction * float64(r.total.records))
	for _, latency := range sortedKeys(r.histogram) {
		if rank -= r.histogram[latency]; rank < 0 {
			return latency
		}
	}
	return 0
}

func (r *latencyReport) printTotal() {
	values := append([]any{r.total.records, r.label}, r.total.stats(r.last)...)
	fmt.Fprintf(r.out, "%d%s records sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, %d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.\n",
		append(values, r.percentile(0.5), r.percentile(0.95), r.percentile(0.99), r.percentile(0.999))...)
}
