package log

import (
	"cmp"
	"math"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/stored"
)

// Copies are grouped by the time at which they expire, so that all records of a sorted file become dead together.
//
// A retention class alone is not enough. Logs with equal retention roll their segments at different times, so a file
// that holds them all is partly dead again soon after it was written, and its records would be copied once for each log
// that expires before them.
//
// The time is an estimate. Finding the exact end of a segment takes a walk over the log's runs, and for the active
// segment it lies in the future. A wrong estimate only costs another copy.

// maxExpiryGroups limits the number of files into which a step is divided by expiry.
const maxExpiryGroups = 32

// expiryForecast estimates when the records of a log expire, assuming a steady rate. All values are in milliseconds.
type expiryForecast struct {
	first    float64 // time of the first segment's first batch
	segment  float64 // time that a segment spans
	retained float64 // from the end of a segment to its deletion; infinite if retention deletes nothing
}

var neverExpires = expiryForecast{retained: math.Inf(1)}

// newExpiryForecast returns the forecast for a log with the given size and time of its first batch.
func newExpiryForecast(c *LogConfig, size, first, now int64) expiryForecast {
	f := expiryForecast{first: float64(first), segment: math.Inf(1), retained: math.Inf(1)}
	timePerByte := float64(max(now-first, 1)) / float64(max(size, 1))
	if c.SegmentTime > 0 {
		f.segment = float64(c.SegmentTime.Milliseconds())
	}
	if c.SegmentBytes > 0 {
		f.segment = min(f.segment, float64(c.SegmentBytes)*timePerByte)
	}
	if c.RetentionTime >= 0 {
		f.retained = float64(c.RetentionTime.Milliseconds())
	}
	if c.RetentionBytes >= 0 {
		f.retained = min(f.retained, float64(c.RetentionBytes)*timePerByte)
	}
	return f
}

// remaining returns the remaining lifetime of a record with the timestamp t.
func (f expiryForecast) remaining(t, now int64) float64 {
	end := float64(now)
	if f.segment > 0 && !math.IsInf(f.segment, 1) {
		end = f.first + max(math.Ceil((float64(t)-f.first)/f.segment), 1)*f.segment
	}
	return max(end+f.retained-float64(now), 0)
}

func (c *rewriter) forecastExpiry(l *Log, now int64) (expiryForecast, error) {
	l.mu.Lock()
	cfg, start, sealed, prefix := l.cfg, l.start, l.sealed, l.rare().deletedPrefix
	l.mu.Unlock()
	if cfg.class() < catalog.ClassBySize {
		return neverExpires, nil
	}
	if prefix != nil {
		return newExpiryForecast(cfg, l.Size()+prefix.Bytes, stored.Millis(prefix.First), now), nil
	}
	first := now
	err := c.e.index.Entries(l.id, start, sealed, func(e *stored.Entry) (bool, error) {
		first = stored.Millis(e.MaxTime)
		return false, nil
	})
	return newExpiryForecast(cfg, l.Size(), first, now), c.e.handleIndexError(err)
}

// expiringRun holds the properties by which a run is grouped. Times are in milliseconds.
type expiringRun struct {
	class     catalog.RetentionClass
	bytes     int64
	remaining float64 // until it expires
}

// forecast sets the class and the remaining lifetime of each run. The runs are ordered by log and offset.
func (c *rewriter) forecast(runs []sourceRun, logs map[tp]sourceLog) (err error) {
	now, worker := c.e.env.Clock.Now().UnixMilli(), c.e.background.copying.NewWorker()
	var forecast expiryForecast
	for i := range runs {
		r := &runs[i]
		if i > 0 && r.Log == runs[i-1].Log {
			r.remaining = runs[i-1].remaining // a log is deleted in order, whatever its timestamps
		} else {
			forecast, err = c.forecastExpiry(logs[r.Log].log, now)
			worker.Yield()
		}
		if err != nil {
			return err
		}
		r.class = logs[r.Log].cfg.class()
		r.remaining = max(r.remaining, forecast.remaining(stored.Millis(r.MaxTime), now))
	}
	return nil
}

// setExpiryGroups groups the runs that go to settled files. It divides a log only into parts that are long runs themselves.
func (c *rewriter) setExpiryGroups(runs []sourceRun) {
	o := &c.e.opts
	var parts []expiringRun
	partOf := make([]int, len(runs))
	total := int64(0)
	unassigned := map[tp]int64{}
	for i := range runs {
		unassigned[runs[i].Log] += runs[i].Bytes
	}
	for i := range runs {
		r := &runs[i]
		if r.to.level > 0 {
			continue
		}
		if i == 0 || r.Log != runs[i-1].Log || min(parts[len(parts)-1].bytes, unassigned[r.Log]) >= o.fileLimits().LongBytes() {
			parts = append(parts, expiringRun{class: r.class})
		}
		partOf[i] = len(parts) - 1
		parts[partOf[i]].bytes += r.Bytes
		parts[partOf[i]].remaining = r.remaining
		unassigned[r.Log] -= r.Bytes
		total += r.Bytes
	}
	// A file is rewritten halfway to the deadline. Half of that time is left for the error of the estimate.
	slack := float64(o.ExpiryDelay.Milliseconds() + o.DeletionDeadline.Milliseconds()/4)
	groups := groupByExpiry(parts, slack, max(o.CompactRunBytes, total/maxExpiryGroups))
	for i := range runs {
		if runs[i].to.level == 0 {
			runs[i].to.group = groups[partOf[i]]
		}
	}
}

// groupByExpiry numbers the groups of each class in the order of their expiry. A group ends before a run that would keep an earlier
// one on the disk for more than slack, or more than twice its remaining time, but not before it has minBytes.
func groupByExpiry(runs []expiringRun, slack float64, minBytes int64) []int {
	order := make([]int, len(runs))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(runs[a].class, runs[b].class), cmp.Compare(runs[a].remaining, runs[b].remaining))
	})
	groups := make([]int, len(runs))
	group, bytes, limit := 0, int64(0), math.Inf(1)
	for n, i := range order {
		r := &runs[i]
		if n > 0 && (r.class != runs[order[n-1]].class || r.remaining > limit && bytes >= minBytes) {
			group++
			bytes = 0
			limit = math.Inf(1)
		}
		groups[i] = group
		bytes += r.bytes
		limit = min(limit, r.remaining+min(slack, r.remaining))
	}
	return groups
}
