package log

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/streambus/streambus/log/internal/format"
)

// fileLists holds the lists of files for the first frame of the next WAL file. Appends wait while that frame is built,
// so the lists are kept in encoded form. fileTable.mu guards them.
type fileLists struct {
	encoded [format.FileSorted + 1][]byte // by kind: records of equal size that end with a format.FileEnd, ordered by file number
	removed []uint32                      // files that the active WAL file may list, and that were removed since
	counts  [format.FileLinked + 1]int    // of all files in the table
}

// replace sets the record of a file. An empty record removes it.
func (l *fileLists) replace(f *file, record []byte) {
	size := format.FileEndLen
	if f.kind == format.FileSorted {
		size += format.ControlHeaderLen
	}
	list := l.encoded[f.kind]
	idAt := func(pos int) uint32 { return binary.BigEndian.Uint32(list[pos+size-format.FileEndLen:]) }
	from := size * sort.Search(len(list)/size, func(i int) bool { return idAt(i*size) >= f.id })
	to := from
	if from < len(list) && idAt(from) == f.id {
		to += size
	}
	l.encoded[f.kind] = slices.Replace(list, from, to, record...)
}

// list adds a full WAL file or a valid sorted file to the lists in future WAL files.
func (t *fileTable) list(id, end uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.byID[id]
	if f == nil {
		return
	}
	f.listed = true
	f.end = int64(end)
	record := format.AppendSorted(nil, format.FileEnd{ID: id, End: end})
	if f.kind == format.FileWAL {
		record = record[format.ControlHeaderLen:]
	}
	t.lists.replace(f, record)
}

// unlist removes sorted files that are about to be unlinked from the list in the next WAL files.
func (t *fileTable) unlist(ids []uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range ids {
		if f := t.byID[id]; f != nil && f.kind == format.FileSorted {
			t.lists.replace(f, nil)
		}
	}
}

// remove removes a file from the table. The lock is held.
func (t *fileTable) remove(f *file) {
	f.releaseMemory()
	delete(t.byID, f.id)
	t.readable.Delete(f.id)
	t.lists.counts[f.kind]--
	if f.listed {
		t.lists.replace(f, nil)
		t.lists.removed = append(t.lists.removed, f.id)
	}
}

// appendFirstFrame appends the payload of a new WAL file's first frame. Once that file exists, the caller passes removed to dropRemoved.
func (t *fileTable) appendFirstFrame(dst []byte, end *format.WALEnd) (payload []byte, removed int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	wal := t.lists.encoded[format.FileWAL]
	dst = format.AppendControlHeader(dst, format.CtlEnd, tp{}, format.WALEndLen+len(wal))
	dst = end.Append(dst, wal)
	return append(dst, t.lists.encoded[format.FileSorted]...), len(t.lists.removed)
}

func (t *fileTable) dropRemoved(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lists.removed = t.lists.removed[n:]
}

// withRemoved returns ids, followed by the removed files that the active WAL file may still list.
func (t *fileTable) withRemoved(ids []uint32) []uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Concat(ids, t.lists.removed)
}

func (t *fileTable) count(kind format.FileKind) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lists.counts[kind]
}
