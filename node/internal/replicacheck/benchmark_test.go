package replicacheck

import (
	"encoding/binary"
	"errors"
	"runtime"
	"runtime/metrics"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/replicacheck/compare"
)

// benchReplicas are three logs on disk. Responses of the second and third are encoded as for the network.
type benchReplicas struct {
	logs      []*log.Log
	compacted bool
	peakHeap  uint64
}

func (r *benchReplicas) End(bool) (kafkaproto.Offset, error) { return r.logs[0].Ends().Written, nil }

func (r *benchReplicas) Query(broker int32, q compare.Query, buffer []byte) (compare.Page, error) {
	r.peakHeap = max(r.peakHeap, liveHeap())
	page, err := scan(r.logs[broker], q, buffer)
	page.Compacted = r.compacted
	resp := replicaResponse{Page: page}
	if broker > 0 && err == nil {
		body, _ := resp.encode()
		err = resp.decode(body)
	}
	return resp.Page, err
}

func liveHeap() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// workload writes every key twice. With cleaned, the third replica lacks the first half, as after compaction.
type workload struct {
	name                     string
	megabytes                int
	recordBytes, batchLength int
	compacted, cleaned       bool
}

func (w workload) write(b *testing.B) *benchReplicas {
	e := env.System()
	dir, err := log.OpenDirectory(e, b.TempDir(), 1)
	if err != nil {
		b.Fatal(err)
	}
	engine, err := log.Open(log.Options{Directory: dir, Env: e, FlushPolicy: log.FlushNever})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = errors.Join(engine.Close(), dir.Close()) })
	topic := kafkaproto.TopicID{1}
	logs, err := engine.CreateLogs([]kafkaproto.TopicPartition{{Topic: topic}, {Topic: topic, Partition: 1}, {Topic: topic, Partition: 2}},
		log.LogConfig{RetentionTime: -1, RetentionBytes: -1})
	if err != nil {
		b.Fatal(err)
	}
	records := w.megabytes << 20 / w.recordBytes
	builder := kafkaproto.NewBuilder()
	record := kafkaproto.Record{Key: make([]byte, 16), Value: make([]byte, w.recordBytes-16)}
	written := make(chan error, 1)
	for offset := 0; offset < records; {
		first := offset
		var batches []byte
		for ; offset < records && len(batches) < 256<<10; offset++ {
			binary.BigEndian.PutUint64(record.Key, uint64(offset%(records/2)))
			if builder.Append(record); builder.Count() == w.batchLength {
				builder.BaseOffset = kafkaproto.Offset(offset + 1 - w.batchLength)
				batches, _ = builder.AppendBatch(batches)
				builder.Reset()
			}
		}
		for i, l := range logs {
			if len(batches) == 0 || w.cleaned && i == 2 && offset < records/2-w.batchLength {
				continue
			}
			if _, err = l.Append(log.Append{Data: batches, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }}); err == nil {
				err = <-written
			}
			if err != nil {
				b.Fatalf("offset %d: %v", first, err)
			}
		}
	}
	if err := engine.Flush(); err != nil {
		b.Fatal(err)
	}
	return &benchReplicas{logs: logs, compacted: w.compacted}
}

// BenchmarkCompare reports the CPU time per GB and replica, and the growth of the live heap. It has the memory of a node with 4 GiB.
func BenchmarkCompare(b *testing.B) {
	for _, w := range []workload{
		{"normal/1KB", 256, 1000, 16, false, false},
		{"normal/100B", 256, 100, 160, false, false},
		{"normal/100B-unbatched", 64, 100, 1, false, false},
		{"compacted-alike/100B", 256, 100, 160, true, false},
		{"compacted-unevenly/1KB", 256, 1000, 16, true, true},
		{"compacted-unevenly/100B-1M-keys", 200, 100, 160, true, true},
		{"compacted-unevenly/100B-5M-keys", 1000, 100, 160, true, true},
	} {
		b.Run(w.name, func(b *testing.B) {
			replicas := w.write(b)
			s := Service{o: Options{MemoryBytes: 4 << 30}}
			runtime.GC()
			heap, cpu := liveHeap(), env.UsedCPU()
			for b.Loop() {
				outcome, err := compare.Compare(replicas, compare.Options{Brokers: []int32{0, 1, 2}, MaxSuspects: s.maxSuspects(), Seed: 1})
				if err != nil || len(outcome.Differences) > 0 {
					b.Fatal(outcome, err)
				}
			}
			var bytes int64
			for _, l := range replicas.logs {
				bytes += l.Size()
			}
			b.ReportMetric((env.UsedCPU()-cpu).Seconds()/float64(b.N)/(float64(bytes)/1e9), "cpu-s/GB")
			b.ReportMetric(float64(max(replicas.peakHeap, heap)-heap)/1e6, "heap-MB")
		})
	}
}
