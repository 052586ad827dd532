package uptimetest

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
)

// usage has a figure for each resource that must level off.
type usage map[string]int64

const (
	heapBytes       = "heap bytes"
	goroutines      = "goroutines"
	requestsPerHour = "store requests per hour"
	backupObjects   = "objects in backup/"
	walBytes        = "WAL bytes"
)

// limit returns the highest level figure for a baseline. The margins cover the phases of periodic jobs, and the sampling of the heap.
func limit(resource string, baseline int64) int64 {
	switch resource {
	case heapBytes, goroutines:
		return baseline + baseline/8
	case requestsPerHour, backupObjects:
		return baseline + baseline/4
	default:
		return baseline + baseline/2 + 10
	}
}

// measure returns the current usage of the cluster and its stores, except for the heap.
func measure(c *cluster, b *buckets) usage {
	u := usage{goroutines: int64(runtime.NumGoroutine())}
	for _, m := range c.members {
		u.addFiles(m.disk, "data")
	}
	for _, name := range b.store.Names("") {
		kind, _, _ := strings.Cut(kindOf(name), "/")
		u["objects in "+kind+"/"]++
	}
	u["objects in the warehouse"] = int64(len(b.warehouse.Names("")))
	return u
}

// kindOf returns the directories of a file or an object, without those that are ids or numbers.
func kindOf(name string) string {
	var kind []string
	for dir := range strings.SplitSeq(path.Dir(name), "/") {
		if len(dir) < 12 && !strings.ContainsAny(dir, "0123456789") {
			kind = append(kind, dir)
		}
	}
	return strings.Join(kind, "/") + "/"
}

// addFiles counts the files below a directory. It skips those that are removed meanwhile.
func (u usage) addFiles(disk *env.MemFS, dir string) {
	names, _ := disk.List(dir)
	for _, name := range names {
		name = path.Join(dir, name)
		info, err := disk.VFS().Stat(name)
		switch {
		case err != nil:
		case info.IsDir():
			u.addFiles(disk, name)
		default:
			u["files in "+kindOf(name)]++
			if path.Base(dir) == "wal" {
				u[walBytes] += info.Size()
			}
		}
	}
}

// raise sets each figure to the maximum of both.
func (u usage) raise(other usage) {
	for name, n := range other {
		u[name] = max(u[name], n)
	}
}

// heapSampleBytes is the runtime.MemProfileRate of the test.
const heapSampleBytes = 8192

// foreignHeap are the functions whose allocations do not count. The first three hold the disks and the stores of the test. Pebble's memtables
// and caches, and the quorum's caches of recent entries, have fixed limits that take longer to reach than the test runs.
var foreignHeap = []string{"/pebble/v2", "/objstore.(*Mem)", "/internal/system/env.(*mem", "/hashicorp/raft.(*LogCache)", "/quorum.(*recentBatches)", "/quorum.frame.bytes"}

// liveHeap estimates the live bytes by the function of the product that has allocated them.
func liveHeap() usage {
	for range 3 { // pools take two collections, and the profile lags by one
		runtime.GC()
	}
	var records []runtime.MemProfileRecord
	for n, ok := 0, false; !ok; {
		records = make([]runtime.MemProfileRecord, n+100)
		n, ok = runtime.MemProfile(records, false)
		records = records[:min(n, len(records))]
	}
	heap := usage{}
	for _, r := range records {
		if owner := ownerOf(r.Stack()); owner != "" && r.InUseObjects() > 0 {
			size := float64(r.InUseBytes() / r.InUseObjects())
			heap[owner] += int64(float64(r.InUseBytes()) / (1 - math.Exp(-size/heapSampleBytes)))
		}
	}
	return heap
}

// ownerOf returns the innermost function of this module on a stack, or "" if the allocation does not count.
func ownerOf(stack []uintptr) (owner string) {
	frames := runtime.CallersFrames(stack)
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if slices.ContainsFunc(foreignHeap, func(part string) bool { return strings.Contains(frame.Function, part) }) {
			return ""
		}
		if name, ok := strings.CutPrefix(frame.Function, "github.com/streambus/streambus/"); ok && owner == "" {
			owner = name
		}
	}
	if strings.Contains(owner, "/uptimetest.") {
		return ""
	}
	return owner
}

func (u usage) sum() (total int64) {
	for _, n := range u {
		total += n
	}
	return total
}

// growthSince lists the figures that have grown most.
func (u usage) growthSince(before usage) string {
	names := slices.SortedFunc(maps.Keys(u), func(a, b string) int { return cmp.Compare(u[b]-before[b], u[a]-before[a]) })
	var text strings.Builder
	for _, name := range names[:min(len(names), 12)] {
		fmt.Fprintf(&text, "\n%9d to %9d  %.120s", before[name], u[name], name)
	}
	return text.String()
}
