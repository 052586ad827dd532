package telemetry

import (
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// sizesBudget limits the time that a scrape spends on sizes, because each one is read from the index on disk. The remaining logs keep
// the size of an earlier scrape. The next scrape continues with them.
const sizesBudget = 20 * time.Millisecond

// logSizes serves the sizes of this node's logs, by partition and by directory.
type logSizes struct {
	partitions func() []storedLog // in the order of their ids
	budget     time.Duration

	mu    sync.Mutex
	known []sizedLog // the last result of measure
	next  int        // index of the partition to begin with
}

// storedLog has the methods of a partition that logSizes needs.
type storedLog interface {
	ID() kafkaproto.TopicPartition
	TopicName() string
	Dir() *partition.Dir
	Size() int64
}

var (
	partitionBytes = family{
		name: "streambus_partition_log_bytes", kind: "gauge", help: "Size of the local replica of a partition, in bytes of record batches.",
		labels: []string{"topic", "partition"},
	}
	directoryBytes = family{
		name: "streambus_directory_log_bytes", kind: "gauge", help: "Bytes of record batches in a data directory.",
		labels: []string{"directory"},
	}
	directoryFree = family{
		name: "streambus_directory_free_bytes", kind: "gauge", help: "Free disk space of a data directory, in bytes.",
		labels: []string{"directory"},
	}
	directoryDirect = family{
		name: "streambus_directory_direct_writes", kind: "gauge", help: "1 while the write-ahead log of a data directory is written with O_DIRECT.",
		labels: []string{"directory"},
	}
	directoryRing = family{
		name: "streambus_directory_ring_bytes", kind: "gauge", help: "Memory that holds the recent direct writes of a data directory.",
		labels: []string{"directory"},
	}
)

func (*logSizes) families() []*family {
	return []*family{&partitionBytes, &directoryBytes, &directoryFree, &directoryDirect, &directoryRing}
}

// sizedLog is a partition with the size of its log.
type sizedLog struct {
	storedLog
	bytes int64
}

func (c *logSizes) read() reading {
	logs, complete := c.measure()
	return sizesReading{logs, complete}
}

// sizesReading has the logs whose size is known.
type sizesReading struct {
	logs     []sizedLog
	complete bool // these are all logs
}

func (s sizesReading) countSeries(add func(string, int)) {
	for i := range s.logs {
		add(s.logs[i].TopicName(), 1)
	}
}

func (s sizesReading) write(dst []byte, own *selection) []byte {
	directories, disks := map[string]int64{}, map[string]log.DiskState{}
	for _, l := range s.logs {
		d := l.Dir()
		if _, seen := directories[d.Path]; !seen && d.Engine != nil {
			disks[d.Path] = d.Engine.Disk()
		}
		directories[d.Path] += l.bytes
	}
	perDisk := func(f *family, value func(log.DiskState) int64) {
		dst = f.header(dst)
		for _, path := range slices.Sorted(maps.Keys(disks)) {
			dst = f.sample(dst, value(disks[path]), path)
		}
	}
	perDisk(&directoryFree, func(d log.DiskState) int64 { return d.Free })
	perDisk(&directoryRing, func(d log.DiskState) int64 { return d.RingBytes })
	perDisk(&directoryDirect, func(d log.DiskState) int64 {
		if d.Direct {
			return 1
		}
		return 0
	})
	if s.complete {
		dst = directoryBytes.header(dst)
		for _, path := range slices.Sorted(maps.Keys(directories)) {
			dst = directoryBytes.sample(dst, directories[path], path)
		}
	}
	dst = partitionBytes.header(dst)
	others := int64(0)
	for _, l := range s.logs {
		if name := l.TopicName(); own.has(name) {
			dst = partitionBytes.sample(dst, l.bytes, name, strconv.Itoa(int(l.ID().Partition)))
		} else {
			others += l.bytes
		}
	}
	if len(own.summed) > 0 {
		dst = partitionBytes.sample(dst, others, otherTopics, "")
	}
	return dst
}

// measure returns the logs whose size is known, and whether these are all logs.
func (c *logSizes) measure() ([]sizedLog, bool) {
	all := c.partitions()
	c.mu.Lock()
	defer c.mu.Unlock()
	logs, known := make([]sizedLog, len(all)), c.known
	for i, p := range all {
		id := p.ID()
		for len(known) > 0 && known[0].ID().Compare(id) < 0 {
			known = known[1:]
		}
		if logs[i] = (sizedLog{p, -1}); len(known) > 0 && known[0].ID() == id {
			logs[i].bytes, known = known[0].bytes, known[1:]
		}
	}
	began, measured := time.Now(), 0
	for ; measured < len(all) && (measured == 0 || time.Since(began) < c.budget); measured++ {
		l := &logs[(c.next+measured)%len(all)]
		l.bytes = l.Size()
	}
	c.next += measured
	c.known = slices.DeleteFunc(logs, func(l sizedLog) bool { return l.bytes < 0 })
	return c.known, len(c.known) == len(all)
}
