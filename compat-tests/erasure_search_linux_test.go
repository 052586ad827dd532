package compat

// The search of TestErasureSoak for markers in a node's files.

import (
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// searchedFile is the result for one file.
type searchedFile struct {
	Path            string
	Size, Allocated int64
	Positions       map[erasureMarker]int64 // of the last occurrence
}

// search compares the markers in the files of a stopped node with the model as of a time. No record may be there after its deadline.
// Every live record of the node's replicas must be there, which also proves that the search works.
func (s *erasureSoak) search(id int32, at time.Time) {
	began := time.Now()
	files := s.searchDirectory(s.c.node(id).dir)
	var size, allocated, live, pending int64
	present := map[erasureMarker]*searchedFile{}
	for _, f := range files {
		size += f.Size
		allocated += f.Allocated
		for m := range f.Positions {
			present[m] = f
		}
	}
	for _, l := range s.logs {
		l.mu.Lock()
		for i, r := range l.records {
			m := erasureMarker{l.generation, uint32(l.partition), uint32(i)}
			f, removal := present[m], r.removal
			if dropped := l.dropped[id]; removal.cause == "" || dropped.cause != "" && dropped.at.Before(removal.at) {
				removal = dropped
			}
			holds := slices.Contains(l.replicas, id)
			switch late := at.Sub(removal.at) - s.deadline; {
			case removal.cause != "" && late > 0 && f != nil:
				s.found.add("not erased: record %d of %v, offset %d, %d bytes, is in %s at byte %d, %v after the deadline of its %s",
					i, l, r.offset, r.size, f.Path, f.Positions[m], late.Round(time.Second), removal.cause)
			case removal.cause != "" && late > 0 && (holds || l.dropped[id].cause != ""):
				s.evidence["records searched for after "+removal.cause]++
			case removal.cause != "" && f != nil:
				pending++
			case holds && l.required(i, at):
				live++
				if f == nil {
					s.found.add("lost: record %d of %v, offset %d, is in no file of node %d", i, l, r.offset, id)
				}
			}
		}
		l.mu.Unlock()
	}
	s.evidence["live records found by searches"] += live
	s.t.Logf("searched node %d (%s) in %.0f s: %d files of %d MB, %d MB allocated; %d live records, and %d deleted ones before their deadline",
		id, s.disks[id-1].fileSystem, time.Since(began).Seconds(), len(files), size/1e6, allocated/1e6, live, pending)
}

// searchDirectory searches in a child process, because this one must not use the disks that it serves (see mountNamespace).
func (s *erasureSoak) searchDirectory(dir string) (files []*searchedFile) {
	self, err := os.Executable()
	noError(s.t, err)
	result := filepath.Join(s.dir, "search.gob")
	child := s.ns.command(self, "-test.run=^TestErasureSearchProcess$")
	child.Env = append(os.Environ(), "STREAMBUS_BIN="+program, "SEARCH_DIR="+dir, "SEARCH_RESULT="+result)
	mustRun(s.t, child)
	encoded, err := os.ReadFile(result)
	noError(s.t, err)
	noError(s.t, gob.NewDecoder(bytes.NewReader(encoded)).Decode(&files))
	return files
}

func TestErasureSearchProcess(t *testing.T) {
	dir := os.Getenv("SEARCH_DIR")
	if dir == "" {
		t.Skip("TestErasureSoak runs it")
	}
	var files []*searchedFile
	buffer := make([]byte, 1<<20)
	noError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files = append(files, searchFile(t, path, buffer))
		}
		return err
	}))
	var encoded bytes.Buffer
	noError(t, gob.NewEncoder(&encoded).Encode(files))
	noError(t, os.WriteFile(os.Getenv("SEARCH_RESULT"), encoded.Bytes(), 0o600))
}

func searchFile(t *testing.T, path string, buffer []byte) *searchedFile {
	const seekData = 3
	file, err := os.Open(path)
	noError(t, err)
	defer file.Close()
	var stat syscall.Stat_t
	noError(t, syscall.Fstat(int(file.Fd()), &stat))
	f := &searchedFile{Path: path, Size: stat.Size, Allocated: stat.Blocks * 512, Positions: map[erasureMarker]int64{}}
	for position := int64(0); ; position += int64(len(buffer) - erasureMarkerBytes) { // reads overlap by a marker
		position, err = file.Seek(position, seekData)
		if errors.Is(err, syscall.ENXIO) {
			return f
		}
		noError(t, err)
		n, err := file.ReadAt(buffer, position)
		if err != io.EOF {
			noError(t, err)
		}
		for i := 0; ; i++ {
			skip := bytes.Index(buffer[i:n], []byte(erasureMagic))
			if skip < 0 {
				break
			}
			i += skip
			if m, ok := parseErasureMarker(buffer[i:n]); ok {
				f.Positions[m] = position + int64(i)
			}
		}
	}
}
