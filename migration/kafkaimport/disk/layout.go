package disk

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// Files of an import in a data directory.
const (
	stateFile  = "import.json"
	servedFile = "import.served"   // empty; a node has been in a cluster with this directory
	imageFile  = "import.metadata" // what the cluster begins with; in the first directory, until it has begun
)

// Layout is what a server.properties says about Kafka's directories.
type Layout struct {
	env         env.Env
	config      *config.Config
	node        int32
	broker      bool
	dirs        []string // each gets a data directory
	metadataDir string
	configured  string // metadata.log.dir as it was given
	controller  bool
	voters      int // how many the configuration names
}

// LayoutOf reads a configuration.
func LayoutOf(e env.Env, c *config.Config) *Layout {
	roles := c.List("process.roles")
	l := &Layout{env: e, config: c, node: int32(c.Int("node.id")), broker: slices.Contains(roles, "broker"), controller: slices.Contains(roles, "controller")}
	l.voters = max(len(c.List("controller.quorum.voters")), len(c.List("controller.quorum.bootstrap.servers")))
	for _, dir := range c.List("log.dirs") {
		l.dirs = append(l.dirs, kafkaPath(e.FS, dir))
	}
	l.configured = c.String("metadata.log.dir")
	l.metadataDir = l.dirs[0]
	if l.configured != "" {
		l.metadataDir = kafkaPath(e.FS, l.configured)
	}
	switch {
	case l.broker:
	case ownDir(e.FS, l.dirs[0]) != "": // metadata.log.dir may have been set after the import
		l.dirs = l.dirs[:1]
	default:
		l.dirs = []string{l.metadataDir}
	}
	return l
}

// DataDirs returns the Dirs that Open would, without locking anything. It returns nil unless there is a complete import.
func (l *Layout) DataDirs() []string {
	im, _ := l.findImport() // Open reports the error
	if im == nil {
		return nil
	}
	return im.Dirs
}

// MetadataDir returns the directory that StreamBus uses for metadata.log.dir, or "" if that is not set. After an import, the configured
// directory remains Kafka's.
func (l *Layout) MetadataDir() string {
	f := l.env.FS
	if l.configured == "" {
		return ""
	}
	for _, dir := range l.dirs {
		if metadatadir.Same(dir, l.metadataDir) {
			return cmp.Or(ownDir(f, dir), l.configured)
		}
	}
	if exists(f, filepath.Join(l.ownMetadataDir(), metaFile)) || slices.ContainsFunc(l.dirs, func(dir string) bool { return ownDir(f, dir) != "" }) {
		return l.ownMetadataDir()
	}
	return l.configured
}

// ownMetadataDir is the data directory for a metadata.log.dir without partitions. It lies inside, so that it is on the same disk.
func (l *Layout) ownMetadataDir() string {
	if former := l.metadataDir + formerInsideSuffix; exists(l.env.FS, former) {
		return former
	}
	return l.metadataDir + insideSuffix(1)
}

// all returns all directories of Kafka.
func (l *Layout) all() []string {
	if slices.Contains(l.dirs, l.metadataDir) {
		return slices.Clone(l.dirs)
	}
	return append(slices.Clone(l.dirs), l.metadataDir)
}

// state is import.json. All directories of a node have the same, but for Finished.
type state struct {
	Version   int    `json:"version"`
	ID        uint64 `json:"id"` // random
	Epoch     int32  `json:"metadataEpoch"`
	End       int64  `json:"metadataEnd"`
	LastRun   int64  `json:"lastRun"` // see Layout.lastRun
	Clean     bool   `json:"clean"`
	ZooKeeper bool   `json:"zooKeeper,omitempty"`
	Digest    string `json:"digest,omitempty"`
	Finished  bool   `json:"finished,omitempty"`
}

const stateVersion = 1

func (s state) write(f env.FS, own string) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return f.WriteFileAtomic(filepath.Join(own, stateFile), append(data, '\n'))
}

func readState(f env.FS, own string) (s state, err error) {
	path := filepath.Join(own, stateFile)
	data, err := f.ReadFile(path)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(data, &s); err != nil || s.Version != stateVersion {
		return s, fmt.Errorf("%s is corrupt, or from a newer release", path)
	}
	return s, nil
}

// lastRun returns a number that changes whenever Kafka has served on this node: the epoch of its registration, or on a controller the newest
// of any broker. That the metadata log has grown says nothing, for Kafka may write there before it notices that its lock is taken.
func (l *Layout) lastRun(m *kafkaimport.Metadata) (epoch int64) {
	for id, b := range m.Brokers() {
		if id == l.node || !l.broker {
			epoch = max(epoch, b.Epoch)
		}
	}
	return epoch
}

// lastRunWithZooKeeper is lastRun without a metadata log: the time of a checkpoint that Kafka writes when it starts, and every five seconds.
func (l *Layout) lastRunWithZooKeeper() int64 {
	info, err := l.env.FS.VFS().Stat(filepath.Join(l.dirs[0], highWatermarksFile))
	if err != nil {
		return 0
	}
	return info.ModTime().Unix()
}

// kafkaHasRun tells whether Kafka has served since an import.
func (l *Layout) kafkaHasRun(s state) (bool, error) {
	if s.ZooKeeper {
		return l.lastRunWithZooKeeper() > s.LastRun, nil
	}
	m, err := ReadMetadata(l.env.FS, filepath.Join(l.metadataDir, metadataLog))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // somebody has removed Kafka's files
	}
	return err == nil && l.lastRun(m) != s.LastRun, err
}
