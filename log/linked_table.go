package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

const tableMagic = "SBUSLNK1"

// linkTable lists the logs and files of an import. It is immutable. See docs/format/linked.md.
type linkTable struct {
	logs  []tableLog
	files []linkedFile // in the order of the logs and their offsets, with the numbers from 1 on
}

// tableLog is a log at the time of the import.
type tableLog struct {
	id tp
	checkpoint
	files int
}

// linkedFile is an imported Kafka segment. Its entry covers all offsets up to the next segment, including those without
// a record.
type linkedFile struct {
	stored.Entry
	log     tp
	cleaned bool   // see stored.RunOrigin
	index   string // ImportedSegment.Index
	slot    int64  // position of its chunks in the checks file
}

func appendSized(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func appendFlag(dst []byte, set bool) []byte {
	if set {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func (t *linkTable) encode(directory [16]byte) []byte {
	b := append([]byte(tableMagic), directory[:]...)
	files := t.files
	for i := range t.logs {
		l := &t.logs[i]
		b = binary.AppendUvarint(append(b, l.id.Topic[:]...), uint64(uint32(l.id.Partition)))
		b = appendSized(b, l.checkpoint.encode())
		b = binary.AppendUvarint(b, uint64(l.files))
		for _, f := range files[:l.files] {
			for _, v := range [...]int64{int64(f.Base), int64(f.Last - f.Base), int64(f.Length), f.MaxTime} {
				b = binary.AppendVarint(b, v)
			}
			b = appendSized(appendFlag(b, f.cleaned), []byte(f.index))
		}
		files = files[l.files:]
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, format.CRCTable))
}

var errLinkTable = errors.New("the table of linked files is corrupt or belongs to another directory")

func decodeLinkTable(b []byte, directory [16]byte) (*linkTable, error) {
	body, ok := bytes.CutPrefix(b, append([]byte(tableMagic), directory[:]...))
	if !ok || len(body) < 4 || crc32.Checksum(b[:len(b)-4], format.CRCTable) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, errLinkTable
	}
	t, r := &linkTable{}, varint.Reader{Rest: body[:len(body)-4]}
	for len(r.Rest) > 0 && !r.Bad {
		var l tableLog
		copy(l.id.Topic[:], r.Take(len(l.id.Topic)))
		l.id.Partition = kafkaproto.PartitionID(r.Uint())
		if err := l.checkpoint.decode(r.Take(r.Count())); err != nil {
			return nil, errLinkTable
		}
		l.files = r.Count()
		for i := 0; i < l.files && !r.Bad; i++ {
			f := linkedFile{log: l.id, Entry: stored.Entry{File: uint32(len(t.files) + 1), Epoch: -1, Base: offset(r.Int())}}
			f.Last, f.Length, f.MaxTime = f.Base+offset(r.Int()), uint32(r.Int()), r.Int()
			f.cleaned, f.index = r.Byte() == 1, string(r.Take(r.Count()))
			r.Bad = r.Bad || f.Base < 0 || f.Last < f.Base
			t.files = append(t.files, f)
		}
		t.logs = append(t.logs, l)
	}
	if r.Bad {
		return nil, errLinkTable
	}
	return t, nil
}

// readLinkTable reads the table in the directory of linked files, or its copy if the table is corrupt.
func readLinkTable(f env.FS, dir string, directory [16]byte) (*linkTable, error) {
	failure := fmt.Errorf("%w: %s is missing: remove %s and import again, which deletes any records written since the import", ErrImportUnfinished, filepath.Join(dir, tableFile), filepath.Dir(dir))
	for _, name := range []string{tableFile, tableCopy} {
		data, err := f.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			var t *linkTable
			if t, err = decodeLinkTable(data, directory); err == nil {
				return t, nil
			}
		}
		failure = fmt.Errorf("%s: %w", filepath.Join(dir, name), err)
	}
	return nil, failure
}
