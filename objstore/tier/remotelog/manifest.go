package remotelog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// ErrStoreBehind reports that the store lacks records that were uploaded: it is unmounted, is a different store, or has
// lost the manifest.
var ErrStoreBehind = errors.New("the object store lacks records that were uploaded")

// readManifest executes tier.ReadManifest. It never passes on a manifest that is behind the log's recorded tiered end
// offset. The machine would accept it, or treat a missing one as an empty log, and could continue after a gap. The read
// fails and is retried instead, so uploads resume when the store is back.
func (l *Lead) readManifest() (tier.Input, error) {
	data, version, err := l.c.get(l.ctx, l.id, tier.ManifestName)
	if err != nil {
		return nil, err
	}
	if stale, err := l.c.stale(l.ctx); err != nil {
		return nil, err
	} else if stale {
		return nil, l.serveReadOnly()
	}
	l.readOnly.Store(false)
	lg := l.src.Log()
	uploaded, _ := log.Carry(lg).Tiered()
	if data == nil && uploaded.End > uploaded.Start {
		if data, version, err = l.createManifest(uploaded.End); err != nil {
			return nil, err
		}
	}
	local := localOf(lg)
	if err := l.checkStored(data, local, uploaded.End); err != nil {
		l.unavailable.Store(&err)
		l.src.Arrived()
		return nil, err
	}
	if data == nil {
		if err := l.confirmAbsent(); err != nil {
			return nil, err
		}
		if l.c.o.InheritsManifests && log.Carry(lg).HasReferences() && local.OnDisk < local.End { // the parent may have tiered them
			if data, version, err = l.inheritManifest(); err != nil {
				return nil, err
			}
		}
	}
	if l.unavailable.Swap(nil) != nil {
		return nil, ErrMoved // uploads that were in flight may have gone to the wrong store
	}
	if waiting, ok := l.src.(WaitingSource); ok {
		local.Uncommitted = waiting.Uncommitted()
	}
	l.logEnd.Store(int64(local.End))
	return tier.ManifestRead{Data: data, Version: string(version), Local: local}, nil
}

// checkStored returns ErrStoreBehind unless a manifest covers the records that the log has recorded as uploaded. data
// is the encoded manifest, or nil if there is none.
//
// Records below the log start offset, of either the log or the manifest, were deleted and need no object. Neither do
// offsets beyond the log end offset. For example, if the log has recorded 300 as its tiered end offset, a manifest that
// ends at 200 is rejected, unless the exception below applies and offsets 200-299 are still on disk.
func (l *Lead) checkStored(data []byte, local tier.Local, uploaded kafkaproto.Offset) error {
	stored := local.Start
	if data != nil {
		m, err := tier.DecodeManifest(data)
		if err != nil {
			return fmt.Errorf("%s: %w", l.path(tier.ManifestName), err)
		}
		stored = max(stored, m.Start, m.Next())
		if m.Next() == 0 || m.Epoch > epochBelow(local, uploaded) {
			// An empty manifest, or one from a later epoch than the last uploaded record, may be short for a valid
			// reason. While this replica was offline, tiering may have been disabled, or an unclean leader may have
			// truncated the manifest. Only the records that are no longer on disk must then be covered.
			uploaded = min(uploaded, local.OnDisk)
		}
	}
	if stored >= min(uploaded, local.End) {
		return nil
	}
	return fmt.Errorf("%w: %s in %s does not cover offsets %d to %d; check remote.log.storage.url and that the store is mounted",
		ErrStoreBehind, l.path(tier.ManifestName), l.c.o.Store, stored, uploaded-1)
}

// epochBelow returns the leader epoch of the last record below an offset.
func epochBelow(local tier.Local, end kafkaproto.Offset) kafkaproto.LeaderEpoch {
	epoch := kafkaproto.NoLeaderEpoch
	for _, e := range local.Epochs {
		if e.Start < end {
			epoch = e.Epoch
		}
	}
	return epoch
}

// createManifest recreates a missing manifest from memory, from the parent timeline, or from the seed that a restore
// has left. It returns nil if no candidate reaches the tiered end offset uploaded, or if the store lacks the last
// object too.
func (l *Lead) createManifest(uploaded kafkaproto.Offset) ([]byte, objstore.Version, error) {
	m := l.view.Load()
	if m == nil && l.c.o.InheritsManifests {
		return l.inheritManifest()
	}
	if m == nil && l.c.o.DataDir != "" {
		seed, err := l.c.o.Env.FS.ReadFile(timeline.SeedPath(l.c.o.DataDir, l.id))
		if err == nil {
			m, err = tier.DecodeManifest(seed)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, objstore.Absent, fmt.Errorf("restored manifest: %w", err)
		}
	}
	if m == nil || m.Next() < uploaded {
		return nil, objstore.Absent, nil
	}
	last, err := l.c.object(l.ctx, l.id, m, m.Next()-1)
	if err == nil {
		_, err = l.c.read(l.ctx, l.id, last.Name, 0, 1, io.Discard)
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, objstore.Absent, nil
	}
	if err != nil {
		return nil, objstore.Absent, err
	}
	data := m.Encode()
	version, err := l.c.o.Store.Put(l.ctx, l.path(tier.ManifestName), bytes.NewReader(data), objstore.Absent)
	return data, version, err
}

// Err returns the reason why the log's tiered records are unavailable, or nil.
func (l *Lead) Err() error {
	if err := l.unavailable.Load(); err != nil {
		return *err
	}
	return nil
}

// Manifest returns the manifest that readers use, or nil before it has been read. The caller must not modify it.
func (l *Lead) Manifest() *tier.Manifest { return l.view.Load() }
