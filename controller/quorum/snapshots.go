package quorum

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/system/env"
)

// snapshots is the raft.SnapshotStore. It keeps the newest snapshot as one file, DIR/raft/snapshots/TERM-INDEX.snap,
// which gets that name only once it is complete and durable. One is enough, because the log entries after an older one
// have been deleted. docs/format/raft.md specifies the layout.
//
// Two snapshots can be in progress at once: a lagging follower takes its own while it receives the leader's. Neither
// may remove the other's unfinished file, and the older one must not replace the newer one, up to which Raft has
// deleted the log.
type snapshots struct {
	fs    vfs.FS
	dir   string
	fatal *fatal
	taken func(bytes int64, took time.Duration)

	mu         sync.Mutex // guards the fields below, and the set of complete files
	begun      int        // number of snapshots that were begun
	last       string     // ID of the last completed snapshot
	begunAtEnd int        // the value of begun when it was completed
}

var errSnapshotOvertaken = errors.New("a newer snapshot was completed meanwhile")

const (
	snapshotMagic          = "SBSNAP01"
	snapshotSuffix         = ".snap"
	maxSnapshotConfigBytes = 1 << 20 // bytes; the configuration of any real quorum is far smaller
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func openSnapshots(fs vfs.FS, dir string, f *fatal, taken func(int64, time.Duration)) (*snapshots, error) {
	s := &snapshots{fs: fs, dir: dir, fatal: f, taken: taken}
	if err := makeDir(fs, dir); err != nil {
		return nil, err
	}
	return s, s.sweep("")
}

// sweep removes the complete snapshots except keep. If keep is empty, it removes the unfinished ones instead.
func (s *snapshots) sweep(keep string) error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		complete := strings.HasSuffix(name, snapshotSuffix)
		if complete == (keep == "") || name == keep+snapshotSuffix {
			continue
		}
		if err := s.fs.Remove(s.fs.PathJoin(s.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// makeDir creates a directory and its missing parents, and syncs each new entry in its parent.
func makeDir(fs vfs.FS, dir string) error {
	parent := fs.PathDir(dir)
	if _, err := fs.Stat(dir); err == nil || parent == dir {
		return err
	}
	if err := makeDir(fs, parent); err != nil {
		return err
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return syncDir(fs, parent)
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if v != 1 {
		return nil, fmt.Errorf("snapshot version %d is not supported", v)
	}
	id := fmt.Sprintf("%016x-%016x", term, index)
	s.mu.Lock()
	s.begun++
	number := s.begun
	s.mu.Unlock()
	name := s.fs.PathJoin(s.dir, fmt.Sprintf("%s-%d.tmp", id, number))
	f, err := s.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	crc := crc32.New(castagnoli)
	sink := &snapshotSink{store: s, id: id, number: number, name: name, file: f, crc: crc, started: time.Now()}
	// The checksum comes first, because a vfs.File may modify the bytes that it is given.
	sink.out = bufio.NewWriterSize(io.MultiWriter(crc, f), 64<<10)
	config := raft.EncodeConfiguration(c)
	head := append([]byte(snapshotMagic), make([]byte, 28)...)
	binary.BigEndian.PutUint64(head[8:], term)
	binary.BigEndian.PutUint64(head[16:], index)
	binary.BigEndian.PutUint64(head[24:], ci)
	binary.BigEndian.PutUint32(head[32:], uint32(len(config)))
	if _, err := sink.out.Write(append(head, config...)); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// check reports any error as fatal except a full disk, after which the next snapshot may succeed.
func (s *snapshots) check(err error) {
	if err != nil && !env.IsNoSpace(err) {
		s.fatal.report(fmt.Errorf("raft snapshot: %w", err))
	}
}

type snapshotSink struct {
	store   *snapshots
	id      string
	number  int // see snapshots.begun
	name    string
	file    vfs.File
	out     *bufio.Writer
	crc     hash.Hash32
	size    int64
	started time.Time
	done    bool
}

func (s *snapshotSink) ID() string { return s.id }

func (s *snapshotSink) Write(p []byte) (int, error) {
	n, err := s.out.Write(p)
	s.size += int64(n)
	s.store.check(err)
	return n, err
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	if s.done {
		return nil
	}
	s.done = true
	return errors.Join(s.file.Close(), s.store.fs.Remove(s.name))
}

// Close makes the snapshot durable and visible, and then removes the previous one.
func (s *snapshotSink) Close() error {
	if s.done {
		return nil
	}
	err := s.finish()
	if err != nil {
		s.store.check(err)
		return errors.Join(err, s.Cancel())
	}
	s.done = true
	fs := s.store.fs
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	// This snapshot was overtaken if it was begun before the last one was completed, and is older. IDs sort by term and
	// index. An older snapshot that was begun afterwards is accepted, because a leader whose snapshot was overtaken
	// sends it again.
	if s.number <= s.store.begunAtEnd && s.id < s.store.last {
		return errors.Join(errSnapshotOvertaken, fs.Remove(s.name))
	}
	err = fs.Rename(s.name, fs.PathJoin(s.store.dir, s.id+snapshotSuffix))
	if err == nil {
		err = syncDir(fs, s.store.dir)
	}
	if err != nil {
		s.store.check(err)
		return err
	}
	s.store.last, s.store.begunAtEnd = s.id, s.store.begun
	if s.store.taken != nil {
		s.store.taken(s.size, time.Since(s.started))
	}
	return s.store.sweep(s.id)
}

func (s *snapshotSink) finish() error {
	if err := s.out.Flush(); err != nil {
		return err
	}
	if _, err := s.file.Write(binary.BigEndian.AppendUint32(nil, s.crc.Sum32())); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	return s.file.Close()
}

// List implements raft.SnapshotStore. It returns the newest snapshot first.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	slices.Reverse(names)
	var list []*raft.SnapshotMeta
	for _, name := range names {
		id, ok := strings.CutSuffix(name, snapshotSuffix)
		if !ok {
			continue
		}
		f, meta, _, err := s.open(id)
		if err != nil {
			return nil, err
		}
		if err := f.Close(); err != nil {
			return nil, err
		}
		list = append(list, meta)
	}
	return list, nil
}

// Open implements raft.SnapshotStore. It verifies the checksum of the whole file first.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	f, meta, body, err := s.open(id)
	if err != nil {
		return nil, nil, err
	}
	crc := crc32.New(castagnoli)
	end := body + meta.Size
	var stored [4]byte
	_, err = io.Copy(crc, io.NewSectionReader(f, 0, end))
	if err == nil {
		_, err = f.ReadAt(stored[:], end)
	}
	if err == nil && binary.BigEndian.Uint32(stored[:]) != crc.Sum32() {
		err = fmt.Errorf("raft snapshot %s: checksum mismatch", id)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return meta, &snapshotReader{Reader: io.NewSectionReader(f, body, meta.Size), file: f}, nil
}

// snapshotReader may be closed twice, because both Raft and the FSM close it.
type snapshotReader struct {
	io.Reader
	file vfs.File
	once sync.Once
}

func (r *snapshotReader) Close() (err error) {
	r.once.Do(func() { err = r.file.Close() })
	return err
}

// open opens a snapshot and reads its header. body is the file offset at which the image starts.
func (s *snapshots) open(id string) (_ vfs.File, meta *raft.SnapshotMeta, body int64, err error) {
	f, err := s.fs.Open(s.fs.PathJoin(s.dir, id+snapshotSuffix))
	if err != nil {
		return nil, nil, 0, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("raft snapshot %s: %w", id, err), f.Close())
		}
	}()
	info, err := f.Stat()
	if err != nil {
		return nil, nil, 0, err
	}
	head := make([]byte, 36)
	if _, err := f.ReadAt(head, 0); err != nil {
		return nil, nil, 0, err
	}
	n := int64(binary.BigEndian.Uint32(head[32:]))
	body = int64(len(head)) + n
	if string(head[:8]) != snapshotMagic || n > maxSnapshotConfigBytes || body+4 > info.Size() {
		return nil, nil, 0, errors.New("unsupported snapshot format")
	}
	config := make([]byte, n)
	if _, err := f.ReadAt(config, int64(len(head))); err != nil {
		return nil, nil, 0, err
	}
	return f, &raft.SnapshotMeta{
		Version: 1, ID: id,
		Term: binary.BigEndian.Uint64(head[8:]), Index: binary.BigEndian.Uint64(head[16:]),
		ConfigurationIndex: binary.BigEndian.Uint64(head[24:]),
		Configuration:      raft.DecodeConfiguration(config),
		Size:               info.Size() - body - 4,
	}, body, nil
}

// exists reports whether there is a complete snapshot.
func (s *snapshots) exists() (bool, error) {
	names, err := s.fs.List(s.dir)
	return slices.ContainsFunc(names, func(n string) bool { return strings.HasSuffix(n, snapshotSuffix) }), err
}

// restoreNewest loads the newest snapshot into an FSM and returns its header, which is zero if there is no snapshot.
func (s *snapshots) restoreNewest(into *fsm) (raft.SnapshotMeta, error) {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return raft.SnapshotMeta{}, err
	}
	meta, r, err := s.Open(list[0].ID)
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	return *meta, into.Restore(r)
}
