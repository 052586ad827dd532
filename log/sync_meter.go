package log

import (
	"sync/atomic"

	"github.com/streambus/streambus/internal/system/env"
)

// SyncObserver is notified of each sync of the WAL, on the goroutine that runs it. Syncs do not overlap. The methods
// must not block.
type SyncObserver interface {
	// SyncBegan receives the bytes that were written since the previous sync began.
	SyncBegan(bytes int64)
	// SyncEnded is called after a failure too.
	SyncEnded()
}

// SyncMeter lets a caller measure how long the disk of an engine takes to sync.
type SyncMeter struct {
	e        *Engine
	observer atomic.Pointer[SyncObserver]
	probing  atomic.Bool // a probe waits for the writer
	written  int64       // counters.writtenBytes when the last sync began; only the goroutine that syncs uses it
}

// Observe replaces the observer, from the next sync on.
func (m *SyncMeter) Observe(o SyncObserver) { m.observer.Store(&o) }

// Probe queues an empty frame and a sync of it, without waiting for either. The frame is needed because a file system
// may skip the sync of an unchanged file. Probe does nothing if the engine accepts no writes.
func (m *SyncMeter) Probe() {
	if m.probing.Swap(true) {
		return
	}
	written := func(err error) {
		m.probing.Store(false)
		if err == nil {
			m.e.sync.request(position(m.e.write.publishedEnd.Load()))
		}
	}
	if err := m.e.queue.push(item{noSync: true, done: written}); err != nil {
		written(err)
	}
}

// syncAndMeasure syncs the files (syncer.sync), and notifies the observer before and after.
func (m *SyncMeter) syncAndMeasure(files []*file) error {
	before := m.written
	m.written = m.e.counts.writtenBytes.Load()
	if m.written > before {
		m.e.counts.written[causeSync].Add(env.BlockSize)
	}
	m.e.background.scheduler.WAL.Begin(m.written - before)
	defer m.e.background.scheduler.WAL.End()
	if o := m.observer.Load(); o != nil {
		(*o).SyncBegan(m.written - before)
		defer (*o).SyncEnded()
	}
	return m.e.sync.sync(files)
}
