package index

// The keys with which an interrupted rebuild resumes (replay_resume.go in package log).

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"maps"
	"slices"

	"github.com/streambus/streambus/log/internal/indexkey"
)

// SetRebuildProgress records that the index has all groups of runs up to the one with this source WAL file and this sorted file.
func (b *Batch) SetRebuildProgress(sourceWAL, file uint32) {
	b.set([]byte{indexkey.Rebuild}, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, sourceWAL), file))
}

// RebuildProgress returns the last group that an interrupted rebuild has inserted.
func (x *Index) RebuildProgress() (sourceWAL, file uint32, err error) {
	v, err := x.get([]byte{indexkey.Rebuild})
	if err != nil {
		return 0, 0, err
	}
	if len(v) != 8 {
		return 0, 0, errors.New("the interrupted rebuild cannot be resumed")
	}
	return binary.BigEndian.Uint32(v), binary.BigEndian.Uint32(v[4:]), nil
}

// digestKey has the place of a survey, because no file has the number 0.
func digestKey() []byte { return indexkey.OfFile(indexkey.Rebuild, 0) }

// NewRebuildDigest begins the hash for SetRebuildDigest with the files and the incarnations of the logs. A rebuild that another release
// began resumes only if the hash is the same.
func NewRebuildDigest(files []uint32, incarnations map[tp]uint64) hash.Hash {
	var b []byte
	for _, id := range files {
		b = binary.BigEndian.AppendUint32(b, id)
	}
	for _, id := range slices.SortedFunc(maps.Keys(incarnations), tp.Compare) {
		b = binary.BigEndian.AppendUint64(indexkey.OfLog(b, indexkey.Meta, id), incarnations[id])
	}
	h := sha256.New()
	h.Write(b)
	return h
}

// SetRebuildDigest stores the hash of the files from which the rebuild reads.
func (b *Batch) SetRebuildDigest(digest []byte) { b.set(digestKey(), digest) }

// RebuildDigest returns that hash, or nil.
func (x *Index) RebuildDigest() ([]byte, error) { return x.get(digestKey()) }

// SetSurvey stores the positions of the frames that a rebuild must read ahead in a WAL file, which is valid up to end.
func (b *Batch) SetSurvey(file uint32, end int64, positions []uint32) {
	v := binary.BigEndian.AppendUint32(nil, uint32(end))
	for _, pos := range positions {
		v = binary.BigEndian.AppendUint32(v, pos)
	}
	b.set(indexkey.OfFile(indexkey.Rebuild, file), v)
}

// Survey is what SetSurvey has stored.
type Survey struct {
	End       int64 // -1 if the value is malformed
	Positions []uint32
}

// Survey returns the survey of a WAL file, or nil.
func (x *Index) Survey(file uint32) (*Survey, error) {
	v, err := x.get(indexkey.OfFile(indexkey.Rebuild, file))
	if err != nil || v == nil {
		return nil, err
	}
	if len(v) == 0 || len(v)%4 != 0 {
		return &Survey{End: -1}, nil
	}
	s := &Survey{End: int64(binary.BigEndian.Uint32(v))}
	for v = v[4:]; len(v) > 0; v = v[4:] {
		s.Positions = append(s.Positions, binary.BigEndian.Uint32(v))
	}
	return s, nil
}

// DeleteRebuildKeys deletes the progress, the digest and all surveys.
func (b *Batch) DeleteRebuildKeys() {
	b.del([]byte{indexkey.Rebuild}, []byte{indexkey.Rebuild + 1})
}
