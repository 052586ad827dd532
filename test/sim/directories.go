package sim

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/streambus/streambus/controller/brokerepoch"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// The log directories of a broker, as package node has them. In a plan with directory failures every broker has two, and the second can fail.
const (
	firstDir  = "data"
	secondDir = "data2"
)

func (p *plan) logDirs() []string {
	if p.faults.directories == nil {
		return []string{firstDir}
	}
	return []string{firstDir, secondDir}
}

// config returns the properties with which the node starts.
func (n *node) config() *config.Config {
	if !n.acceptsLoss {
		return n.s.plan.config
	}
	return withProperty(n.s.plan.config, "unsafe.accept.corruption", "true")
}

func withProperty(base *config.Config, name, value string) *config.Config {
	set := []string{name + "=" + value}
	for _, e := range base.Entries() {
		if e.Origin != config.OriginDefault && e.Name != name {
			set = append(set, e.Name+"="+e.Value)
		}
	}
	c, _, err := config.Load(config.Sources{Set: set})
	if err != nil {
		panic(err) // they were loaded before
	}
	return c
}

// logDir is a log directory of a process.
type logDir struct {
	partition.Dir
	clean   bool // its log was closed cleanly
	cacheID string
}

func (d *logDir) epochNotes() brokerepoch.Notes {
	return brokerepoch.Notes{Dir: d.Directory, Clean: d.clean, CacheID: d.cacheID}
}

func (l *process) openDirectory(e env.Env, path string) (err error) {
	s := l.s
	d := &logDir{Dir: partition.Dir{Path: path}}
	if d.Directory, err = log.OpenDirectory(e, path, l.n.id); err != nil {
		return err
	}
	l.dirs = append(l.dirs, d)
	o := log.Options{
		Directory: d.Directory, Env: e, FlushPolicy: s.plan.policy.flush(), FlushInterval: s.plan.flushInterval, FileBytes: s.plan.fileBytes,
		WALIO: []log.WALIO{log.WALBuffered, log.WALDirect}[mix(s.plan.seed)>>l.n.id&1], RecentBytes: 64 << 10,
		CPUBusy:      func() bool { return true },
		ReserveBytes: 1 << 20, RetentionInterval: s.plan.retentionInterval(), CleanInterval: 3 * time.Second, Events: log.Events{
			Recovered:  func(r log.Recovery) { d.clean, d.cacheID = r.Clean, e.FS.CacheID(path) },
			Corruption: func(err *log.CorruptionError) { s.fromInside("%s: %v", l.n.name(), err) },
			Trouble: func(what string, err error) {
				s.note(l.n.name(), "retriable error: %s: %v", what, err)
				if errors.Is(err, log.ErrCorrupt) {
					s.fromInside("%s: %s: %v", l.n.name(), what, err)
				}
			},
		},
		OnFailed: l.directoryFailed,
	}
	if s.plan.parallelCopies { // each step has one file, and every deletion is soon close to its deadline
		o.CopyJobs = 3
		o.SortedFileBytes = 1 << 10
		o.DeletionDeadline = 2 * time.Second
		o.ExpiryDelay = -1
	}
	d.Engine, err = log.Open(o)
	return err
}

// directoryFailed is called by a storage engine. Only an injected I/O error may fail one.
func (l *process) directoryFailed(err error) {
	if !errors.Is(err, syscall.EIO) {
		l.s.fromInside("%s: the directory failed: %v", l.n.name(), err)
		return
	}
	l.s.after(0, &event{owner: l.n, process: l, what: "directory failed", do: func() {
		l.s.note(l.n.name(), "directory failed: %v", err)
		go l.manager.DirFailed()
	}})
}

func (l *process) closeDirectories() {
	for _, d := range l.dirs {
		if d.Engine != nil && l.s.plan.parallelCopies {
			l.s.check.parallelCopies.Add(d.Engine.Stats().ParallelCopies)
		}
		if d.Engine != nil && d.Engine.Close() == nil && d.Failed() == nil && l.epoch > 0 {
			l.noteIfNotStored(d.epochNotes().StoreEpoch(l.epoch, true))
		}
		_ = d.Directory.Close()
	}
}

func (l *process) partitionDirs() (dirs []partition.Dir) {
	for _, d := range l.dirs {
		dirs = append(dirs, d.Dir)
	}
	return dirs
}

// engineOf returns the working engine that has a partition's log. If there is none, it returns the first, which does not have it.
func (l *process) engineOf(id kafkaproto.TopicPartition) *log.Engine {
	for _, d := range l.dirs[1:] {
		if _, ok := d.Engine.Log(id); ok && d.Failed() == nil {
			return d.Engine
		}
	}
	return l.dirs[0].Engine
}

var errIO = &os.PathError{Op: "write", Path: "disk", Err: syscall.EIO}

func inSecondDir(name string) bool { return strings.HasPrefix(name, secondDir+"/") }

// failSecondDir fails all writes and syncs of that directory's files, until the process ends. The files keep their contents.
func (d *disk) failSecondDir() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.secondDirFailed = true
}

// fails reports whether a write or a sync of a file fails.
func (d *disk) fails(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.secondDirFailed && !d.abandoned && inSecondDir(name)
}

// replaceSecondDir gives a stopped node an empty second directory.
func (n *node) replaceSecondDir() {
	d := n.disk
	for _, names := range []map[string]*inode{d.files, d.synced} {
		for name := range names {
			if inSecondDir(name) {
				delete(names, name)
			}
		}
	}
	if err := errors.Join(d.MemFS.RemoveAll(secondDir), d.MemFS.SyncDir(".")); err != nil {
		panic(err) // in memory
	}
	n.lostDirectory = true
}

// secondDirPartitions returns the partitions whose logs are in the second directory.
func (l *process) secondDirPartitions() []kafkaproto.TopicPartition {
	return slices.DeleteFunc(l.s.check.all(), func(id kafkaproto.TopicPartition) bool { return !l.dirs[1].Engine.Holds(id) })
}
