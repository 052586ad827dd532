package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/disk/pebbledb"
)

// store implements raft.LogStore and raft.StableStore on one Pebble instance. docs/format/raft.md specifies the keys
// and values. Every write is synced before it returns. Any error other than a missing key is fatal: it is reported, and all
// later reads and writes return it.
type store struct {
	db *pebbledb.Handle
	// synced receives the duration of each durable write. It may be nil.
	synced func(time.Duration)
	// truncating is called with the first index of a suffix that is about to be deleted. It may be nil.
	truncating func(from uint64)
	// configured is called after an entry with a Raft configuration was stored. It may be nil.
	configured func()

	mu          sync.Mutex
	first, last uint64 // indexes of the log; 0 if it is empty
}

// Key prefixes. A log entry's key is 'l' and its index, and a Raft variable's key is 's' and its name.
const (
	logPrefix    = 'l'
	stablePrefix = 's'
)

// errNotFound must have exactly this text, because Raft compares it.
var errNotFound = errors.New("not found")

const (
	// Pebble keeps up to storeMemTables+1 files of its own WAL for reuse, each a little larger than a memtable.
	storeMemTable  = 256 << 10
	storeMemTables = 8
	storeCache     = 1 << 20
	storeFiles     = 64
)

// storeFormat is pinned instead of FormatNewest, so that a Pebble upgrade does not create directories that the previous
// release cannot open. It may be raised only when the previous release supports the new format.
const storeFormat = pebble.FormatWALSyncChunks

func openStore(dir string, fs *fullFS, f *fatal) (*store, error) {
	return openStoreWith(dir, storeOptions(fs), f)
}

func storeOptions(fs *fullFS) *pebble.Options {
	return &pebble.Options{
		FS:                          fs,
		CacheSize:                   storeCache,
		MemTableSize:                storeMemTable,
		MemTableStopWritesThreshold: storeMemTables,
		MaxOpenFiles:                storeFiles,
		FormatMajorVersion:          storeFormat,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 1 },
	}
}

func openStoreWith(dir string, opts *pebble.Options, f *fatal) (*store, error) {
	db, err := pebbledb.Open(dir, opts, pebbledb.Owner{Logger: f.log, OnFailure: func(cause error) error {
		err := fmt.Errorf("raft store: %w", withRemedy(cause))
		f.report(err)
		return err
	}})
	if err != nil {
		return nil, fmt.Errorf("raft store %s: %w", dir, withRemedy(err))
	}
	s := &store{db: db}
	if err := s.loadBounds(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func withRemedy(err error) error {
	if !errors.Is(err, pebbledb.ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w. Check the disk, and move raft/ out of its directory. If a majority of the voters is intact, start once with --join and "+
		"--set unsafe.allow.empty.metadata=true. Otherwise see docs/recovery.md", err)
}

func (s *store) close() error { return s.db.Close() }

// loadBounds keeps the old bounds if it fails, so that the log does not look empty.
func (s *store) loadBounds() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var first, last uint64
	bounds := &pebble.IterOptions{LowerBound: []byte{logPrefix}, UpperBound: []byte{logPrefix + 1}}
	err := pebbledb.Iterate(s.db, bounds, func(it *pebble.Iterator) error {
		if it.First() {
			first = binary.BigEndian.Uint64(it.Key()[1:])
		}
		if it.Error() == nil && it.Last() { // Last would reset the error
			last = binary.BigEndian.Uint64(it.Key()[1:])
		}
		return it.Error()
	})
	if err == nil {
		s.first, s.last = first, last
	}
	return err
}

// empty reports whether the store has no keys at all.
func (s *store) empty() (empty bool, err error) {
	err = pebbledb.Iterate(s.db, nil, func(it *pebble.Iterator) error {
		empty = !it.First()
		return it.Error()
	})
	return empty, s.failOn(err)
}

// bootstrap writes the initial configuration of a new quorum atomically. raft.BootstrapCluster does the same in two
// steps, and a crash between them would leave a directory that has a term but no members, and never gets any.
func (s *store) bootstrap(c raft.Configuration) error {
	entry := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
	// An existing term is kept, because a node that has waited to join may have voted in it.
	term, err := s.GetUint64([]byte("CurrentTerm"))
	if err != nil && !errors.Is(err, errNotFound) {
		return err
	}
	err = commitBatch(s, func(b *pebble.Batch) error {
		return errors.Join(
			b.Set(stableKey([]byte("CurrentTerm")), binary.BigEndian.AppendUint64(nil, max(term, 1)), nil),
			b.Set(logKey(1), encodeLog(nil, entry), nil),
		)
	})
	if err != nil {
		return err
	}
	return s.failOn(s.loadBounds())
}

// commitBatch is not a method, for the reason given at pebbledb.Handle.
func commitBatch(s *store, fill func(*pebble.Batch) error) error {
	start := time.Now()
	err := pebbledb.Use(s.db, func(db *pebble.DB) error {
		b := db.NewBatch()
		err := fill(b)
		if err == nil {
			err = b.Commit(pebble.Sync)
		}
		return errors.Join(err, b.Close())
	})
	if err == nil && s.synced != nil {
		s.synced(time.Since(start))
	}
	return s.failOn(err)
}

// failOn fails the store if there is an error. A call after close is no failure: Raft's Shutdown does not wait for its metrics goroutine,
// which reads the log.
func (s *store) failOn(err error) error {
	if err == nil || errors.Is(err, pebble.ErrClosed) {
		return err
	}
	return s.db.Fail(err)
}

func logKey(index uint64) []byte { return binary.BigEndian.AppendUint64([]byte{logPrefix}, index) }

func stableKey(name []byte) []byte { return append([]byte{stablePrefix}, name...) }

// FirstIndex implements raft.LogStore.
func (s *store) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, nil
}

// LastIndex implements raft.LogStore.
func (s *store) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, nil
}

// GetLog implements raft.LogStore.
func (s *store) GetLog(index uint64, l *raft.Log) error {
	v, err := s.db.Get(logKey(index))
	if err != nil {
		return s.failOn(err)
	}
	if v == nil {
		return raft.ErrLogNotFound
	}
	return s.failOn(decodeLog(v, index, l))
}

// StoreLog implements raft.LogStore.
func (s *store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	err := commitBatch(s, func(b *pebble.Batch) error {
		var buf []byte
		for _, l := range logs {
			buf = encodeLog(buf[:0], l)
			if err := b.Set(logKey(l.Index), buf, nil); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if s.configured != nil && slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }) {
		s.configured()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.first == 0 {
		s.first = logs[0].Index
	}
	s.last = max(s.last, logs[len(logs)-1].Index)
	return nil
}

// DeleteRange implements raft.LogStore. Raft deletes a prefix after a snapshot, and truncates a suffix that conflicts
// with a new leader's log.
func (s *store) DeleteRange(low, high uint64) error {
	if last, _ := s.LastIndex(); high >= last && s.truncating != nil {
		s.truncating(low)
	}
	// The commit runs without the lock, so that a stalled disk does not block LastIndex.
	if err := commitBatch(s, func(b *pebble.Batch) error { return b.DeleteRange(logKey(low), logKey(high+1), nil) }); err != nil {
		return err
	}
	return s.failOn(s.loadBounds())
}

// Set implements raft.StableStore.
func (s *store) Set(key, value []byte) error {
	return commitBatch(s, func(b *pebble.Batch) error { return b.Set(stableKey(key), value, nil) })
}

// Get implements raft.StableStore. It returns errNotFound for a missing key.
func (s *store) Get(key []byte) ([]byte, error) {
	v, err := s.db.Get(stableKey(key))
	if err == nil && v == nil {
		return nil, errNotFound
	}
	return v, s.failOn(err)
}

// SetUint64 implements raft.StableStore. It skips the write if the value is unchanged, as the term that Raft stores at
// every start is.
func (s *store) SetUint64(key []byte, value uint64) error {
	if old, err := s.GetUint64(key); err == nil && old == value {
		return nil
	}
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (s *store) GetUint64(key []byte) (uint64, error) {
	v, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, s.failOn(fmt.Errorf("variable %q has %d bytes", key, len(v)))
	}
	return binary.BigEndian.Uint64(v), nil
}

const logVersion = 1

func encodeLog(dst []byte, l *raft.Log) []byte {
	dst = append(dst, logVersion, byte(l.Type))
	dst = binary.AppendUvarint(dst, l.Term)
	var at int64
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UnixNano()
	}
	dst = binary.AppendVarint(dst, at)
	dst = binary.AppendUvarint(dst, uint64(len(l.Extensions)))
	dst = append(dst, l.Extensions...)
	return append(dst, l.Data...)
}

// decodeLog decodes an entry into l. It does not retain v.
func decodeLog(v []byte, index uint64, l *raft.Log) error {
	errCorrupt := fmt.Errorf("entry %d is corrupt or has an unsupported version", index)
	if len(v) < 2 || v[0] != logVersion {
		return errCorrupt
	}
	*l = raft.Log{Index: index, Type: raft.LogType(v[1])}
	v = v[2:]
	term, n := binary.Uvarint(v)
	if n <= 0 {
		return errCorrupt
	}
	v = v[n:]
	at, n := binary.Varint(v)
	if n <= 0 {
		return errCorrupt
	}
	v = v[n:]
	ext, n := binary.Uvarint(v)
	if n <= 0 || ext > uint64(len(v)-n) {
		return errCorrupt
	}
	v = v[n:]
	l.Term = term
	if at != 0 {
		l.AppendedAt = time.Unix(0, at)
	}
	if ext > 0 {
		l.Extensions = append([]byte(nil), v[:ext]...)
	}
	l.Data = append([]byte(nil), v[ext:]...)
	return nil
}
