package diskless

// A WAL object holds a little of many partitions, so their batches must be collected while the cache still has it. The leaders of a node
// do that in rounds of a quarter of the cache. After a round, a partition with enough records uploads them to tiered storage. The others
// share merged objects: WAL objects in which each partition has one contiguous piece (pieces.go).
//
// Small pieces are merged again with later ones, like the digits of a binary counter. All partitions do that in the same rounds, so
// one download of a merged object serves them all.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

const (
	// minRoundBytes keeps a small cache from causing a stream of tiny pieces.
	minRoundBytes = 64 << 20
	// maxRoundObjects ends a round of many small WAL objects before the cache's limit on files is reached.
	maxRoundObjects = 50_000
	// mergeUploads limits the merged objects that are being built or uploaded.
	mergeUploads = 4
	// mergeBackoff is the pause after a failed merge.
	mergeBackoff = 30 * time.Second
)

// merger counts the rounds of a node, and writes its merged objects.
type merger struct {
	s          *Service
	roundBytes int64
	round      atomic.Uint64
	merged     atomic.Uint64 // the last round that was merged completely
	progress   atomic.Int64
	merges     uint64 // owned by run

	mu      sync.Mutex
	objects map[objectID]bool // referenced in the current round
	bytes   int64
	leaders map[kafkaproto.TopicPartition]*pieces
	running bool
}

// add notes that a leader has appended a reference to an object.
func (m *merger) add(object extent) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects[object.wal] {
		return
	}
	m.objects[object.wal] = true
	if m.bytes += int64(object.size); m.bytes < m.roundBytes && len(m.objects) < maxRoundObjects {
		return
	}
	m.objects = map[objectID]bool{}
	m.bytes = 0
	m.round.Add(1)
	if !m.running {
		m.running = true
		m.s.spawn(m.run)
	}
}

// piecesOf returns nil unless this node leads the partition.
func (m *merger) piecesOf(id kafkaproto.TopicPartition) *pieces {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaders[id]
}

// run merges until it has caught up with the rounds.
func (m *merger) run() {
	ctx := m.s.uploader.ctx
	newTask := func() *jobs.Task { return jobs.NewTask(func() { m.progress.Add(1) }) }
	for task := newTask(); ; {
		m.mu.Lock()
		round := m.round.Load()
		if m.running = round != m.merged.Load() && ctx.Err() == nil; !m.running {
			m.mu.Unlock()
			return
		}
		leaders := maps.Clone(m.leaders)
		m.mu.Unlock()
		if m.merge(task.Attempt(ctx), leaders) != nil {
			env.Sleep(ctx, m.s.o.Env.Clock, mergeBackoff)
			continue
		}
		m.merged.Store(round)
		m.progress.Add(1)
		task = newTask()
	}
}

// ReportJobs is a jobs.Source for package node.
func (s *Service) ReportJobs(report func(jobs.Sample)) {
	merged := s.merger.merged.Load() // before the round, which is never lower
	report(jobs.Sample{Job: jobs.DisklessMerge, Progress: s.merger.progress.Load(), Backlog: int64(s.merger.round.Load() - merged)})
}

// mergeInput is a range of a log that becomes a piece.
type mergeInput struct {
	pieces      *pieces
	log         *log.Log
	first, next kafkaproto.Offset
	bytes       int64 // at most
}

// merge stops when the store fails, which the upload or download has reported. The next call covers the remaining batches.
func (m *merger) merge(ctx context.Context, leaders map[kafkaproto.TopicPartition]*pieces) error {
	m.merges++
	// This limit keeps the work of merging pieces again below that of a round.
	smallBytes := m.roundBytes / int64(max(len(leaders), 1))
	var small, large []mergeInput // apart, so that later merges do not download the large pieces
	for _, id := range slices.SortedFunc(maps.Keys(leaders), kafkaproto.TopicPartition.Compare) {
		switch in := leaders[id].nextInput(m.merges&(m.merges-1), smallBytes); {
		case in.bytes > smallBytes:
			large = append(large, in)
		case in.bytes > 0:
			small = append(small, in)
		}
	}
	objectBytes := min(2*int64(m.s.o.UploadBytes), m.s.segments.bytes/2)
	uploads, ctx := errgroup.WithContext(ctx)
	uploads.SetLimit(mergeUploads)
	for _, inputs := range [][]mergeInput{small, large} {
		for len(inputs) > 0 && ctx.Err() == nil {
			count, bytes := 0, int64(len(objectHeader))
			for ; count < len(inputs) && bytes < objectBytes; count++ {
				bytes += inputs[count].bytes
			}
			shared := inputs[:count]
			inputs = inputs[count:]
			uploads.Go(func() error { return m.writeObject(ctx, shared, bytes) })
		}
	}
	return uploads.Wait()
}

// writeObject uploads one merged object, and gives the partitions their pieces.
func (m *merger) writeObject(ctx context.Context, inputs []mergeInput, bytes int64) error {
	release, err := m.s.segments.acquire(ctx, bytes+bytes/4)
	if err != nil {
		return err
	}
	defer release()
	data := append(make([]byte, 0, bytes+emptyIndexBytes), objectHeader...)
	written := make([]piece, len(inputs))
	reads := objstore.NewTransfers(ctx, bytes/4) // quiet partitions may each need other WAL objects
	for i, in := range inputs {
		var batches []byte
		reads.GoInOrder(in.bytes, func(ctx context.Context) (err error) {
			batches, err = m.readBatches(ctx, in)
			if err == nil || errors.Is(err, ErrUnavailable) && !isLost(err) {
				return err
			}
			m.s.ReadFailed(in.log.ID(), err) // the upload to tiered storage reports a fault of one partition
			return nil
		}, func() error {
			written[i] = piece{first: in.first, next: in.next, from: uint32(len(data)), size: uint32(len(batches)), merge: m.merges}
			data = append(data, batches...)
			jobs.AddProgress(ctx, 1)
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	if len(data) == len(objectHeader) {
		return nil
	}
	data = appendIndex(data, nil, m.s.o.Env.Clock.Now())
	id, err := m.s.uploader.upload(data, true) // no producer waits for it
	if err != nil {
		return err
	}
	for i, p := range written {
		if p.object = (extent{wal: id, size: uint32(len(data))}); p.size > 0 {
			inputs[i].pieces.add(p)
		}
	}
	m.progress.Add(1)
	return nil
}

// readBatches returns the referenced batches of a range, exactly as their WAL objects have them.
func (m *merger) readBatches(ctx context.Context, in mergeInput) ([]byte, error) {
	data := make([]byte, 0, in.bytes)
	for from := max(in.first, in.log.Ends().Local); from < in.next; {
		batches, next, err := ReadReferences(in.log.Read, log.ReadRequest{From: from, UpTo: in.next, MaxBytes: segmentStepBytes, MinOneBatch: true})
		if err != nil || next <= from {
			return nil, cmp.Or(err, errTruncated)
		}
		from = next
		if data, _, err = m.s.await(ctx, data, in.pieces.redirect(in.log, batches, forMerge), forMerge); err != nil {
			return nil, err
		}
	}
	return data, nil
}
