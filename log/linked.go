package log

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// Linked files are segments of Apache Kafka that a directory has adopted through hard links (import.go). They are
// read-only.
//
//   - They have the file numbers from 1 on, below those of all WAL files. Their table (linked_table.go) records the
//     directory's initial logs. An empty index is filled from it, and the WAL is replayed on top (replay_linked.go).
//   - The index has one entry and one run for each. Truncation, a new log start offset, compaction by key and unlinking
//     treat them like any other.
//   - Such an entry is too large to scan, so a read splits it into chunks (linked_divide.go, linked_read.go). Chunks
//     are not in the index, so a read writes nothing and works on a full disk.
//   - Kafka has no checksum for the first 21 bytes of a batch. The first check (linked_check.go) validates them as far
//     as possible, and stores chunks with a checksum of those bytes. Until then a file is served as Kafka served it.

const (
	linkedDir    = "linked"
	tableFile    = "table"
	tableCopy    = "table.copy"
	checksFile   = "checks"
	sharedMarker = "shared"

	// importedIncarnation is the sequence of the WAL's first frame, which creates no log.
	importedIncarnation = 1
)

// linkState is a file's byte in the checks file. Any two values differ in four bits, and an unknown value counts as
// linkUnchecked.
type linkState byte

const (
	linkUnchecked linkState = 0x00
	linkChecked   linkState = 0x0f
	linkCorrupt   linkState = 0x33 // the first check found corrupt records that are still part of the log
	linkDead      linkState = 0x55 // no log needs it, so it may be missing
)

// linkedFiles holds the linked files of a directory. The zero value has none. No other lock is taken while mu is held.
type linkedFiles struct {
	fs      env.FS
	dir     string
	files   []linkedFile
	origins map[tp]logOrigin

	dividing [16]sync.Mutex // by file number, so that readers of the same file wait for one division
	writing  sync.Mutex     // held while the checks file is modified

	mu     sync.Mutex
	states []linkState
	cache  divisionCache
}

// logOrigin is the log end offset and the leader epochs of a log at the time of the import.
type logOrigin struct {
	end    offset
	epochs leaderepoch.Table
}

// LinkedStats counts the imported Kafka segments that are in use. Corrupt files (DamagedFiles) also count as unchecked.
type LinkedStats struct {
	Files, UncheckedFiles, DamagedFiles int
	Bytes, UncheckedBytes               int64
}

func (s LinkedStats) plus(o LinkedStats) LinkedStats {
	return LinkedStats{s.Files + o.Files, s.UncheckedFiles + o.UncheckedFiles, s.DamagedFiles + o.DamagedFiles, s.Bytes + o.Bytes, s.UncheckedBytes + o.UncheckedBytes}
}

// Linked returns Stats.Linked, at a lower cost than Stats, and Directory.KafkaHoldsRoom.
func (e *Engine) Linked() (_ LinkedStats, kafkaHoldsSpace bool) {
	return e.linked.stats(), e.opts.Directory.KafkaHoldsRoom()
}

// load reads the table of a data directory, and the state of each file.
func (k *linkedFiles) load(f env.FS, dir string, directory [16]byte) (*linkTable, error) {
	k.fs, k.dir, k.origins = f, filepath.Join(dir, linkedDir), map[tp]logOrigin{}
	t, err := readLinkTable(f, k.dir, directory)
	if err != nil {
		return nil, err
	}
	for i := range t.logs {
		var s stored.LogState
		if err := s.Decode(t.logs[i].state); err != nil {
			return nil, err
		}
		k.origins[t.logs[i].id] = logOrigin{t.logs[i].meta.Next, s.Epochs}
	}
	k.files, k.states = t.files, make([]linkState, len(t.files))
	stored, err := k.readChecks(0, len(k.files))
	slot := int64(len(k.files))
	for i := range k.files {
		k.files[i].slot = slot
		slot += int64(k.files[i].slotLen())
		if s := linkState(stored[i]); s == linkChecked || s == linkCorrupt || s == linkDead {
			k.states[i] = s
		}
	}
	return t, err
}

// has reports whether a file number belongs to a linked file.
func (k *linkedFiles) has(id uint32) bool { return id-1 < uint32(len(k.files)) }

func (k *linkedFiles) file(id uint32) *linkedFile { return &k.files[id-1] }

func (k *linkedFiles) path(id uint32) string { return filepath.Join(k.dir, format.FileLinked.Name(id)) }

func (k *linkedFiles) state(id uint32) linkState {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.states[id-1]
}

// inState returns the files that have one of the states, grouped in the order of the arguments.
func (k *linkedFiles) inState(states ...linkState) (ids []uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, want := range states {
		for i, s := range k.states {
			if s == want {
				ids = append(ids, uint32(i+1))
			}
		}
	}
	return ids
}

func (k *linkedFiles) stats() (s LinkedStats) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, state := range k.states {
		if state == linkDead {
			continue
		}
		bytes := int64(k.files[i].Length)
		s.Files, s.Bytes = s.Files+1, s.Bytes+bytes
		if state != linkChecked {
			s.UncheckedFiles, s.UncheckedBytes = s.UncheckedFiles+1, s.UncheckedBytes+bytes
		}
		if state == linkCorrupt {
			s.DamagedFiles++
		}
	}
	return s
}

// readChecks reads from the checks file. Bytes that were never written read as zeros.
func (k *linkedFiles) readChecks(pos int64, n int) (b []byte, err error) {
	b = make([]byte, n)
	h, err := k.fs.Open(filepath.Join(k.dir, checksFile))
	if err != nil {
		return b, diskio.IgnoreMissing(err)
	}
	defer closeInto(h, &err)
	if _, err := h.ReadAt(b, pos); !errors.Is(err, io.EOF) {
		return b, err
	}
	return b, nil
}

func (k *linkedFiles) changeChecks(change func(env.File) error) (err error) {
	k.writing.Lock()
	defer k.writing.Unlock()
	path := filepath.Join(k.dir, checksFile)
	h, err := env.OpenUnshared(k.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = k.fs.WriteFileAtomic(path, nil); err == nil {
			h, err = k.fs.OpenReadWrite(path)
		}
	}
	if err != nil {
		return err
	}
	defer closeInto(h, &err)
	return change(h)
}

// setState stores the state of files without syncing it. It needs no disk space. Dead files stay dead.
func (k *linkedFiles) setState(state linkState, ids ...uint32) error {
	return k.changeChecks(func(h env.File) error {
		for _, id := range ids {
			if state != linkDead && k.state(id) == linkDead {
				continue
			}
			if _, err := h.WriteVAt([][]byte{{byte(state)}}, int64(id-1)); err != nil {
				return err
			}
			k.mu.Lock()
			k.states[id-1] = state
			k.mu.Unlock()
		}
		return nil
	})
}

func (k *linkedFiles) syncChecks() error {
	if len(k.files) == 0 {
		return nil
	}
	return k.changeChecks(env.File.SyncData)
}

// markDead durably records that the linked files among ids may be missing from now on. An unlink record in the WAL
// would not be enough, because the table outlives the WAL file with that record.
func (k *linkedFiles) markDead(ids []uint32) error {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id uint32) bool { return !k.has(id) })
	if len(ids) == 0 {
		return nil
	}
	if err := k.setState(linkDead, ids...); err != nil {
		return err
	}
	return k.syncChecks()
}

const (
	slotHeaderLen = 4 + 4
	slotChunkLen  = 8 + 8 + 4 + 4 + 1
	// spareChunks is the extra capacity of a slot: one chunk for the file's remainder, and two for each of up to four
	// corrupt ranges.
	spareChunks = 1 + 4*2
)

func (f *linkedFile) slotLen() int {
	return slotHeaderLen + (int(f.Length/f.chunkBytes())+spareChunks)*slotChunkLen
}

func (f *linkedFile) slotChecksum(b []byte) uint32 { return crc32.Update(f.File, format.CRCTable, b) }

// storeChunks writes the result of the first check to the file's slot. If the chunks do not fit, it empties the slot.
func (k *linkedFiles) storeChunks(f *linkedFile, chunks []linkedChunk) error {
	be := binary.BigEndian
	b := be.AppendUint32(make([]byte, 4, f.slotLen()), uint32(len(chunks)))
	for _, p := range chunks {
		b = be.AppendUint64(be.AppendUint64(b, uint64(p.Base)), uint64(p.MaxTime))
		b = append(be.AppendUint32(be.AppendUint32(b, p.Pos), p.crc), byte(p.corruption))
	}
	be.PutUint32(b, f.slotChecksum(b[4:]))
	if len(b) > f.slotLen() {
		b = zeros[:slotHeaderLen]
	}
	return k.changeChecks(func(h env.File) error {
		_, err := h.WriteVAt([][]byte{b}, f.slot)
		return err
	})
}

// storedChunks returns the chunks that storeChunks has written, or nil if the slot is empty or corrupt.
func (k *linkedFiles) storedChunks(f *linkedFile) ([]linkedChunk, error) {
	be := binary.BigEndian
	b, err := k.readChecks(f.slot, f.slotLen())
	end := slotHeaderLen + int64(be.Uint32(b[4:]))*slotChunkLen
	if err != nil || end > int64(len(b)) || f.slotChecksum(b[4:end]) != be.Uint32(b) {
		return nil, err
	}
	var chunks []linkedChunk
	for p := range slices.Chunk(b[slotHeaderLen:end], slotChunkLen) {
		e := stored.Entry{Base: offset(be.Uint64(p)), MaxTime: int64(be.Uint64(p[8:])), Pos: be.Uint32(p[16:])}
		chunks = append(chunks, linkedChunk{Entry: e, crc: be.Uint32(p[20:]), corruption: corruptionKind(p[24]), checked: true})
	}
	return f.complete(chunks), nil
}
