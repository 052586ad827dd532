package translate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

const (
	maxFiles = 256
	// minRowsPerFile is the progress that a file must bring on average. Widely scattered values would otherwise cost a file for each record.
	minRowsPerFile = 1000
	minRows        = minRowsPerFile * maxFiles
)

type fileKey struct {
	deadLetters bool
	partition   spec.PartitionValue
	transform   spec.Transform
}

// overflowKey selects the file for the rows whose partition gets no file of its own.
var overflowKey = fileKey{transform: spec.Unpartitioned}

type openFile struct {
	*datafile.Writer
	key     fileKey
	counted int64 // its share of files.memory; zero until it has a row
	lastRow int   // files.rowCount after its last row
}

// files keeps one file open for each table partition, within limits on memory and on the number of files. The rows of further partitions
// share an unpartitioned file.
type files struct {
	put           func(deadLetters bool, content objstore.Content) (string, error)
	limit, memory int64

	rowCount          int
	evictedAt         int // rowCount at the last eviction
	open              []*openFile
	byKey             map[fileKey]*openFile
	rows, deadLetters []spec.DataFile // uploaded
	err               error
}

// get returns the file for a row, which must end with commit or rollback. A new file is kept only on commit, so none is empty.
func (fs *files) get(key fileKey, schema *datafile.Schema) (*openFile, error) {
	if f := fs.byKey[key]; f != nil {
		return f, nil
	}
	count := len(fs.open) + len(fs.rows) + len(fs.deadLetters)
	if count >= maxFiles && (fs.rowCount >= minRows || count >= 2*maxFiles) {
		return nil, ErrFull
	}
	if key.transform != spec.Unpartitioned && (count >= maxFiles || !fs.admit(schema)) {
		return fs.get(overflowKey, schema)
	}
	return &openFile{Writer: datafile.NewWriter(schema), key: key}, fs.err
}

// admit reports whether another partition can have an open file. An empty file of a wide table already takes much memory, so empty files
// get only half of the limit: otherwise makeRoom would upload them with one row each. The least recently used file is closed in favor of
// the new one only once per minRowsPerFile, which lets sorted input advance through its partitions.
func (fs *files) admit(schema *datafile.Schema) bool {
	if int64(len(fs.open)) < max(fs.limit/2/schema.WriterBytes(), 2) {
		return true
	}
	if fs.rowCount-fs.evictedAt < minRowsPerFile {
		return false
	}
	fs.evictedAt = fs.rowCount
	fs.upload(slices.MinFunc(fs.open, func(a, b *openFile) int { return cmp.Compare(a.lastRow, b.lastRow) }))
	return true
}

func (fs *files) commit(f *openFile) {
	if f.counted == 0 {
		if fs.byKey == nil {
			fs.byKey = map[fileKey]*openFile{}
		}
		fs.open = append(fs.open, f)
		fs.byKey[f.key] = f
	}
	f.Commit()
	fs.rowCount++
	f.lastRow = fs.rowCount
	fs.count(f)
}

func (fs *files) rollback(f *openFile) {
	if f.counted > 0 {
		f.Rollback()
		fs.count(f)
	}
}

func (fs *files) count(f *openFile) {
	fs.memory += f.Memory() - f.counted
	f.counted = f.Memory()
}

// makeRoom returns to the memory limit. It prefers small pages to small files while compression still releases a fair share.
func (fs *files) makeRoom() error {
	for fs.err == nil && fs.memory > fs.limit {
		var buffered int64
		for _, f := range fs.open {
			buffered += f.Buffered()
		}
		if buffered > fs.limit/4 {
			f := fs.largest((*openFile).Buffered)
			f.Compress()
			fs.count(f)
		} else {
			fs.upload(fs.largest((*openFile).Memory))
		}
	}
	return fs.err
}

func (fs *files) largest(size func(*openFile) int64) *openFile {
	return slices.MaxFunc(fs.open, func(a, b *openFile) int { return cmp.Compare(size(a), size(b)) })
}

func (fs *files) upload(f *openFile) {
	fs.open = slices.DeleteFunc(fs.open, func(other *openFile) bool { return other == f })
	delete(fs.byKey, f.key)
	fs.memory -= f.counted
	content, file, err := f.Close()
	if err == nil {
		file.Path, err = fs.put(f.key.deadLetters, content)
	}
	file.Transform = f.key.transform
	file.Partition = f.key.partition
	switch {
	case err != nil:
		fs.err = fmt.Errorf("upload a data file: %w", err)
	case f.key.deadLetters:
		fs.deadLetters = append(fs.deadLetters, file)
	default:
		fs.rows = append(fs.rows, file)
	}
}

func (fs *files) close() (rows, deadLetters []spec.DataFile, err error) {
	for fs.err == nil && len(fs.open) > 0 {
		fs.upload(fs.open[0])
	}
	if fs.err != nil {
		return nil, nil, fs.err
	}
	fs.err = errors.New("the translator is closed")
	return fs.rows, fs.deadLetters, nil
}
