package main

// The kinds of background work. Their sizes are multiples of a WAL file, which has its default size unless the plan is small.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/test/bench/internal/paced"
)

const (
	// clientRate is the bytes per second of the bulk producer and of the consumer that catches up.
	clientRate = 50e6
	// sortRunBytes is the data per partition from which StreamBus sorts WAL files.
	sortRunBytes = 256 << 10
)

func interferenceRows() []row {
	rows := []row{steadyAlone}
	for _, w := range works() {
		rows = append(rows, interferenceRow(w))
	}
	return rows
}

func works() []work {
	return []work{{
		name: "sort", title: "sorting of small batches",
		// The second file completes a sorting step. A further quarter of a file makes its seal urgent.
		prepare: writeSmallFiles(1.7), trigger: writeSmallFiles(0.65),
		observe: fromMetrics("streambus_log_compacted_bytes_total", "streambus_log_sort_backlog_bytes"),
	}, {
		name: "reclaim", title: "reclamation of one of two topics, in batches of 16 KB", cold: true,
		prepare: fillMixed(16), trigger: configure("retention.ms", "1"),
		observe: fromMetrics("streambus_log_compacted_bytes_total", "streambus_log_reclaim_backlog_bytes"),
	}, {
		name: "remnants", title: "clearing the remnants of erased batches of 250 KB at their deadline", cold: true,
		enable:  []string{"log.deletion.deadline.ms=24000"},
		prepare: fillMixed(250),
		observe: func(s *scene, ctx context.Context) (float64, bool, error) {
			read, _, err := s.bytesRead(ctx)
			return read * 250 / 8, false, err // in bytes of batches: each has two blocks of 4 KiB to read
		},
		trigger: sequence(configure("retention.ms", "1"), func(_ *scene, ctx context.Context) error { return pause(ctx, 11*time.Second) }),
	}, {
		name: "compact", title: "compaction by key", cold: true,
		prepare: withOldFiles(2, (*scene).fillOldWithKeys), trigger: configure("max.compaction.lag.ms", "1000", "cleanup.policy", "compact"),
		observe: fromMetrics("streambus_log_cleaned_bytes_total", "streambus_log_cleaner_backlog_bytes"),
	}, {
		name: "seal", title: "rotation, sealing and indexing of a file of small batches",
		prepare: writeSmallFiles(0.8), trigger: (*scene).almostFillFile, observe: (*scene).sealedBytes,
	}, {
		name: "remove", title: "removal of a deleted topic's files", properties: []string{"log.wal.recycle.bytes=0"},
		prepare: withOldFiles(6, (*scene).fillOld), observe: (*scene).freedBytes,
		trigger: func(s *scene, ctx context.Context) error { return bench.DeleteTopic(ctx, s.b.target(oldTopic, 0)) },
	}, {
		name: "scrub", title: "scrubbing", cold: true, enable: []string{"log.scrub.bytes.per.second=4194304"},
		prepare: withOldFiles(1.1, (*scene).fillOld), observe: fromMetrics("streambus_log_scrubbed_bytes_total", ""),
	}, {
		name: "tier", title: "uploads to tiered storage", cold: true,
		prepare: withOldFiles(3, (*scene).fillOld), trigger: configure("remote.storage.enable", "true"),
		observe: fromMetrics("streambus_tier_uploaded_bytes_total", ""),
	}, {
		name: "backup", title: "a full backup", cold: true, enable: []string{"backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000"},
		prepare: withOldFiles(3, (*scene).fillOld), observe: (*scene).bytesRead,
	}, {
		// A check skips partitions with one replica, and reads only what is not in the page cache from the disk.
		name: "verify", title: "a replica check", properties: []string{"replica.verify.interval.ms=500"},
		prepare: sequence(withOldFiles(0.25, (*scene).fillOld), func(s *scene, ctx context.Context) error { return s.restartCold(ctx) }, (*scene).joinNode),
		trigger: sequence((*scene).replicate, func(s *scene, _ context.Context) error { return emptyCache(s.b.place.dir) }),
		observe: (*scene).bytesRead,
	}, {
		name: "bulk", title: "a bulk producer at 50 MB/s",
		prepare: withOldFiles(0.5, (*scene).fillOld), // so that the baseline has direct writes too
		client:  (*scene).produceBulk, observe: fromMetrics("streambus_log_appended_bytes_total", ""),
	}, {
		name: "catch-up", title: "a consumer that catches up from the disk at 50 MB/s", cold: true,
		prepare: (*scene).fillBacklog, observe: (*scene).bytesRead,
		client: func(s *scene, ctx context.Context) error {
			return paced.Topic{Broker: s.b.place.address(0), Name: oldTopic}.CatchUp(ctx, clientRate)
		},
	}}
}

// walFileBytes is log.wal.file.bytes of the interference rows.
func (p plan) walFileBytes() int64 { return min(max(p.size/14, 1<<20), defaultWALFileBytes) }

const defaultWALFileBytes = 128 << 20

func (p plan) walFiles(n float64) int64 { return int64(n * float64(p.walFileBytes())) }

// largeBatches are batches of 250 KB.
var largeBatches = bench.ProduceOptions{BatchRecords: 250, RecordSize: 1000, Acks: -1}

// writeSmallFiles writes batches of 2 KB, to so many partitions that it takes two files to start a sorting step.
func writeSmallFiles(files float64) func(*scene, context.Context) error {
	return func(s *scene, ctx context.Context) error {
		const overhead = 1.07 // of record, batch and frame headers
		o := bench.ProduceOptions{BatchRecords: 4, RecordSize: 500, Connections: 4, InFlight: 64, Acks: -1}
		_, err := s.b.load(ctx, oldTopic, int32(s.plan.walFiles(1.5)/sortRunBytes), write(o, s.plan.walFiles(files/overhead)))
		return err
	}
}

func sequence(steps ...func(*scene, context.Context) error) func(*scene, context.Context) error {
	return func(s *scene, ctx context.Context) error {
		for _, step := range steps {
			if err := step(s, ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func withOldFiles(files float64, fill func(*scene, context.Context) error) func(*scene, context.Context) error {
	return func(s *scene, ctx context.Context) error {
		s.old = s.plan.walFiles(files)
		return fill(s, ctx)
	}
}

// fillMixed writes four files, in which batches of oldTopic and of another topic alternate.
func fillMixed(batchKB int) func(*scene, context.Context) error {
	return func(s *scene, ctx context.Context) error {
		const partitions = 4 // so that the batches in flight are not merged
		var errs [2]error
		var producers sync.WaitGroup
		for i, topic := range []string{oldTopic, "retained"} {
			o := bench.ProduceOptions{BatchRecords: batchKB, RecordSize: 1000, Connections: 1, InFlight: partitions, Acks: -1}
			producers.Go(func() { _, errs[i] = s.b.load(ctx, topic, partitions, write(o, s.plan.walFiles(2))) })
		}
		producers.Wait()
		return errors.Join(errs[:]...)
	}
}

// fillBacklog writes more than the consumer reads in a window.
func (s *scene) fillBacklog(ctx context.Context) error {
	s.old = int64(clientRate * (s.duration + time.Second).Seconds())
	return s.fillOld(ctx)
}

// configure sets configs of oldTopic, given as names and values in turn.
func configure(pairs ...string) func(*scene, context.Context) error {
	return func(s *scene, ctx context.Context) (err error) {
		for i := 0; i < len(pairs) && err == nil; i += 2 {
			err = s.configureOld(ctx, pairs[i], pairs[i+1])
		}
		return err
	}
}

// almostFillFile leaves so little of the active WAL file that the steady producer fills it within three seconds.
func (s *scene) almostFillFile(ctx context.Context) error {
	const rest = 2 << 20
	for before := 0.0; ; {
		unsealed, err := s.b.metric(ctx, "streambus_log_unsealed_bytes")
		gap := s.plan.walFileBytes() - int64(unsealed) - rest
		if err != nil || gap <= rest/2 {
			return err
		}
		if unsealed < before {
			return fmt.Errorf("the WAL file was sealed too early, after %.0f bytes", before)
		}
		before = unsealed
		o := bench.ProduceOptions{BatchRecords: 16, RecordSize: 1000, Acks: -1}
		if _, err := s.b.load(ctx, oldTopic, 0, write(o, max(gap*9/10, 1))); err != nil {
			return err
		}
	}
}

func (s *scene) produceBulk(ctx context.Context) error {
	o := largeBatches
	o.Target = s.b.target(oldTopic, 1)
	o.Rate = clientRate / float64(o.RecordSize)
	o.Duration = time.Hour
	r, err := bench.Produce(ctx, o)
	if err == nil && r.Errors > 0 {
		err = errors.New(r.FirstError)
	}
	return err
}

// fromMetrics observes a counter of bytes and, unless it is empty, a gauge of the backlog.
func fromMetrics(counter, backlog string) func(*scene, context.Context) (float64, bool, error) {
	return func(s *scene, ctx context.Context) (float64, bool, error) {
		v, err := s.b.metrics(ctx, counter, cmp.Or(backlog, counter))
		return v[counter], v[backlog] > 0, err
	}
}

func (s *scene) sealedBytes(ctx context.Context) (float64, bool, error) {
	const sealed, unsealed = "streambus_log_sealed_files_total", "streambus_log_unsealed_bytes"
	v, err := s.b.metrics(ctx, sealed, unsealed)
	file := float64(s.plan.walFileBytes())
	return v[sealed] * file, v[unsealed] > file, err
}

// freedBytes observes the decrease of the broker's disk use, including files that are unlinked and still open.
func (s *scene) freedBytes(context.Context) (float64, bool, error) {
	used, err := diskBytes(s.b.place.dir)
	open, globErr := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.b.PID()))
	for _, name := range open {
		var st syscall.Stat_t
		if syscall.Stat(name, &st) == nil && st.Nlink == 0 { // a descriptor may have been closed
			used += st.Blocks * 512
		}
	}
	return -float64(used), false, cmp.Or(err, globErr)
}

// bytesRead observes the broker's reads that reach the disk.
func (s *scene) bytesRead(context.Context) (float64, bool, error) {
	bytes, err := diskReadBytes([]int{s.b.PID()})
	return float64(bytes), false, err
}
