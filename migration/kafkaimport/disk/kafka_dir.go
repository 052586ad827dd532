package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// Files in each of Kafka's log.dirs.
const (
	metaFile           = "meta.properties"
	lockFile           = ".lock"
	cleanFile          = ".kafka_cleanshutdown"
	recoveryPointsFile = "recovery-point-offset-checkpoint"
	startsFile         = "log-start-offset-checkpoint"
	highWatermarksFile = "replication-offset-checkpoint"
	cleanedFile        = "cleaner-offset-checkpoint"
)

// kafkaDir is one of Kafka's log.dirs, or its metadata.log.dir.
type kafkaDir struct {
	path      string
	cluster   string
	id        string // directory.id; "" before Kafka 3.7
	zooKeeper bool
	clean     bool // Kafka has closed all logs

	recoveryPoints, starts, highWatermarks, cleaned kafkaimport.Offsets
}

// otherNodeError reports a directory of another node.
type otherNodeError struct {
	path        string
	owner, node int32
}

func (e *otherNodeError) Error() string {
	return fmt.Sprintf("%s belongs to node %d, and node.id is %d: correct log.dirs or node.id", e.path, e.owner, e.node)
}

// identify reads meta.properties, and refuses the directory of another node.
func identify(f env.FS, path string, node int32) (*kafkaDir, error) {
	data, err := f.ReadFile(filepath.Join(path, metaFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s is missing, or has no %s: mount it, or give the server.properties that Kafka ran with", path, metaFile)
	} else if err != nil {
		return nil, err
	}
	meta, err := config.ParseProperties(string(data), filepath.Join(path, metaFile))
	if err != nil {
		return nil, err
	}
	id, idErr := strconv.ParseInt(strings.TrimSpace(cmp.Or(meta["node.id"], meta["broker.id"])), 10, 32)
	switch {
	case meta["checksum"] != "":
		return nil, fmt.Errorf("%s is a data directory of StreamBus, not of Kafka: use streambus serve", path)
	case idErr != nil || meta["cluster.id"] == "":
		return nil, fmt.Errorf("%s lacks the node id or the cluster id: restore it", filepath.Join(path, metaFile))
	case int32(id) != node:
		return nil, &otherNodeError{path: path, owner: int32(id), node: node}
	}
	return &kafkaDir{path: path, cluster: meta["cluster.id"], id: meta["directory.id"], zooKeeper: meta["version"] == "0"}, nil
}

// readCheckpoints goes on without those that are damaged, as Kafka does, and names them.
func (d *kafkaDir) readCheckpoints(f env.FS) (notes []string, err error) {
	d.clean = exists(f, filepath.Join(d.path, cleanFile))
	names := []string{recoveryPointsFile, startsFile, highWatermarksFile, cleanedFile}
	for i, into := range []*kafkaimport.Offsets{&d.recoveryPoints, &d.starts, &d.highWatermarks, &d.cleaned} {
		if *into, err = readOptional(f, filepath.Join(d.path, names[i]), kafkaimport.ReadOffsets); errors.Is(err, kafkaimport.ErrDamaged) {
			notes = append(notes, filepath.Join(d.path, names[i])+" is corrupt and was ignored")
		} else if err != nil {
			return nil, err
		}
	}
	return notes, nil
}

// checkOwner refuses a directory of another user. That user's Kafka could not use the files that this process makes there.
func checkOwner(f env.FS, dir string) error {
	info, err := f.VFS().Stat(filepath.Join(dir, recoveryPointsFile)) // Kafka itself has written it, unlike meta.properties
	if err != nil {
		return nil
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("the files in %s belong to user %d, and this is user %d: run StreamBus as the user that Kafka ran as", dir, stat.Uid, os.Geteuid())
	}
	return nil
}

// errLocked: another process has Kafka's lock.
var errLocked = errors.New("is locked by a running Kafka or StreamBus: stop that first")

// locks keep Kafka out of its directories. It would append to the files that are linked.
type locks struct {
	fs      env.FS
	held    []io.Closer
	created []string
}

func lockAll(f env.FS, dirs []string) (*locks, error) {
	l := &locks{fs: f}
	for _, dir := range dirs {
		path := filepath.Join(dir, lockFile)
		existed := exists(f, path)
		lock, err := f.LockFcntl(path)
		if err != nil {
			if l.release(); errors.Is(err, syscall.EAGAIN) {
				err = fmt.Errorf("%s %w", path, errLocked)
			}
			return nil, err
		}
		if l.held = append(l.held, lock); !existed {
			l.created = append(l.created, path)
		}
	}
	return l, nil
}

// release also removes the files that lockAll has made. One that stays does no harm.
func (l *locks) release() {
	for _, path := range l.created {
		_ = l.fs.Remove(path)
	}
	for _, lock := range l.held {
		_ = lock.Close()
	}
}

// isUnservedLog tells whether a name is that of a log which Kafka deletes, copies from another directory, or has put aside.
var isUnservedLog = regexp.MustCompile(`-\d+\.\w+-(delete|future|stray)$`).MatchString
