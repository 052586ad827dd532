package embedded

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
)

// memoryPrefix starts the path of every in-memory log directory.
const memoryPrefix = "/streambus-memory-"

// storage is a node's log directories, on disk or in memory.
type storage struct {
	logDirs []string
	memory  *env.MemFS // nil on disk
}

func newStorage(o Options, id int) storage {
	var s storage
	prefix := filepath.Join(o.Dir, fmt.Sprint("node-", id), "log-")
	if o.Dir == "" {
		s.memory = env.NewMem()
		prefix = memoryPrefix
	}
	for i := range o.LogDirs {
		s.logDirs = append(s.logDirs, fmt.Sprint(prefix, i+1))
	}
	return s
}

func (s *storage) fs() env.FS {
	if s.memory == nil {
		return env.NewOSFS()
	}
	return memoryFS{s.memory}
}

// crash keeps only synced data for the next start, or all written data. The running process continues to write to the old copy, which is
// then dropped.
func (s *storage) crash(keepUnsynced bool) {
	switch {
	case s.memory == nil:
	case keepUnsynced:
		s.memory = s.memory.Crash(100, rand.New(rand.NewPCG(0, 0)))
	default:
		s.memory = s.memory.Crash(0, nil)
	}
}

func (s *storage) wipe() error {
	if s.memory != nil {
		s.memory = env.NewMem()
		return nil
	}
	return os.RemoveAll(filepath.Dir(s.logDirs[0]))
}

// memoryFS keeps the log directories in memory. Files that the configuration names, such as key stores, secrets and the audit log, are on
// the host's disk.
type memoryFS struct{ *env.MemFS }

func (m memoryFS) of(name string) env.FS {
	if strings.HasPrefix(name, memoryPrefix) {
		return m.MemFS
	}
	return env.NewOSFS()
}

func (m memoryFS) Create(name string) (env.File, error)        { return m.of(name).Create(name) }
func (m memoryFS) Open(name string) (env.File, error)          { return m.of(name).Open(name) }
func (m memoryFS) OpenDirect(name string) (env.File, error)    { return m.of(name).OpenDirect(name) }
func (m memoryFS) OpenReadWrite(name string) (env.File, error) { return m.of(name).OpenReadWrite(name) }
func (m memoryFS) ReadFile(name string) ([]byte, error)        { return m.of(name).ReadFile(name) }
func (m memoryFS) Size(name string) (int64, error)             { return m.of(name).Size(name) }
func (m memoryFS) Remove(name string) error                    { return m.of(name).Remove(name) }
func (m memoryFS) Rename(from, to string) error                { return m.of(from).Rename(from, to) }
