// Package datadirs decides what each of a node's directories is, from its contents and not from its path or position. It locks and
// formats directories, but opens neither their logs nor the metadata. Start at Open.
package datadirs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// replacedFile is the file by which the operator confirms that a directory is on a new disk. It is on that disk, and Save removes it, so
// it never applies to the bare mount point later.
const replacedFile = "replaced"

// Options are the configuration of a node's directories.
type Options struct {
	Env         env.Env
	NodeID      int32
	ClusterID   string // the configured cluster.id; empty accepts any
	LogDirs     []string
	MetadataDir string // empty leaves the metadata in the log directory that has it
	Broker      bool   // the log directories hold replicas
	HasPeers    bool   // the configuration names other nodes that have the metadata
	// AllowEmptyMetadata is unsafe.allow.empty.metadata.
	AllowEmptyMetadata bool
	// HasImage reports whether a restore or an import has left the initial metadata in a directory.
	HasImage func(path string) bool
}

// Dir is a configured directory.
type Dir struct {
	Path      string
	Directory *log.Directory // nil if it is offline
	Err       error          // the reason that it is offline

	replaced bool // it has replacedFile
}

// id returns "" for a directory that is offline or not formatted.
func (d *Dir) id() string {
	if d.Directory == nil {
		return ""
	}
	return kafkaproto.TopicID(d.Directory.ID()).String()
}

// Set is the locked directories of a node.
type Set struct {
	Logs     []*Dir // in the order of Options.LogDirs
	Metadata *Dir   // has or will have raft/, and is online. It may be one of Logs
	// VoterID is the directory ID by which the quorum knows this node.
	VoterID [16]byte
	// Rejoin means that the metadata's disk was replaced. The node must fetch the metadata from others, and never bootstrap a cluster.
	Rejoin bool

	o        Options
	all      []*Dir   // Logs, and then Options.MetadataDir if that is none of them
	known    []string // the IDs of the directories that may hold replicas
	unlisted bool     // no directory has a list, so known may be incomplete
	found    bool     // Metadata already had raft/
}

// Open locks and identifies the directories. It writes only to those that are new, or in the middle of a move.
//
// An empty directory may be a new disk, or the mount point of a disk that is not mounted. Records that are written to the latter
// disappear when the disk is mounted. So every directory lists the IDs of all log directories. With the IDs A and B:
//
//   - A and B are found, at any paths. Any other directory is an additional disk, and is formatted.
//   - B is not found, and log.dirs has a directory that is not listed, whether it is absent, empty or formatted. That one stays offline
//     until it has replacedFile.
//   - B is not found, and no directory is offline. B is lost (Set.Lost).
//   - The directory with the metadata is not found. Open fails, unless the operator has confirmed the loss (placeMetadata).
//   - Nothing is found. The node is new or wiped, and all directories are formatted. The controller detects lost replicas.
func Open(o Options) (*Set, error) {
	s := &Set{o: o}
	for _, path := range metadatadir.All(o.LogDirs, o.MetadataDir) {
		s.all = append(s.all, &Dir{Path: path})
	}
	s.Logs = s.all[:len(o.LogDirs)]
	for _, step := range []func() error{s.checkNesting, s.lockFormatted, s.checkIDs, s.findMetadata, s.admit, s.readVoterID} {
		if err := step(); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

// Close unlocks the directories.
func (s *Set) Close() (err error) {
	for d := range s.online {
		err = errors.Join(err, d.Directory.Close())
	}
	return err
}

func (s *Set) online(yield func(*Dir) bool) {
	for _, d := range s.all {
		if d.Directory != nil && !yield(d) {
			return
		}
	}
}

// lockFormatted opens the directories that have a meta.properties, or logs that need one.
func (s *Set) lockFormatted() error {
	for _, d := range s.all {
		names, err := s.o.Env.FS.List(d.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.Err = fmt.Errorf("read data directory: %w", err)
			continue
		}
		d.replaced = slices.Contains(names, replacedFile)
		wal, _ := s.o.Env.FS.List(filepath.Join(d.Path, "wal")) // normally absent without a meta.properties
		if !slices.Contains(names, "meta.properties") && len(wal) == 0 {
			continue
		}
		if err := s.lock(d); err != nil {
			return err
		}
	}
	return nil
}

// lock opens a directory, and formats it if it is empty. A bad disk takes it offline, and only a misconfiguration is an error.
func (s *Set) lock(d *Dir) error {
	d.Directory, d.Err = log.OpenDirectory(s.o.Env, d.Path, s.o.NodeID)
	if Misconfigured(d.Err) {
		return d.Err
	}
	return nil
}

// Misconfigured reports whether err indicates a mistake of the operator rather than a bad disk, and so must fail the startup.
func Misconfigured(err error) bool {
	return errors.Is(err, log.ErrLocked) || errors.Is(err, log.ErrNoMeta) || errors.Is(err, log.ErrOtherNode) || errors.Is(err, log.ErrNewerFormat)
}

// checkIDs rejects copies of a directory, and directories of another cluster.
func (s *Set) checkIDs() error {
	paths := map[string]string{}
	var member *Dir
	for d := range s.online {
		if other, duplicate := paths[d.id()]; duplicate {
			return fmt.Errorf("%s and %s have the same directory.id %s: one is a copy of the other", other, d.Path, d.id())
		}
		paths[d.id()] = d.Path
		switch cluster := d.Directory.ClusterID(); {
		case cluster == "":
		case s.o.ClusterID != "" && cluster != s.o.ClusterID:
			return fmt.Errorf("%w: %s belongs to cluster %s, but CLUSTER_ID (cluster.id) is %s. Correct or unset it; to join another cluster, use "+
				"a different directory (log.dirs, --data-dir)", log.ErrOtherCluster, d.Path, cluster, s.o.ClusterID)
		case member != nil && cluster != member.Directory.ClusterID():
			return fmt.Errorf("%w: %s belongs to cluster %s, and %s to cluster %s: check which disks are mounted",
				log.ErrOtherCluster, d.Path, cluster, member.Path, member.Directory.ClusterID())
		default:
			member = d
		}
	}
	return nil
}

// ClusterID returns the cluster that the directories belong to, or "" if they are new.
func (s *Set) ClusterID() string {
	for d := range s.online {
		if id := d.Directory.ClusterID(); id != "" {
			return id
		}
	}
	return ""
}

// admit formats the new directories, and takes those offline that may be in the place of a missing one.
func (s *Set) admit() error {
	incomplete := s.o.Broker && (s.missing() || s.unlisted && len(s.known) > 0 && !s.found)
	for _, d := range s.all {
		var err error
		switch {
		case d.Err != nil:
		case incomplete && s.unconfirmed(d) && d != s.Metadata && slices.Contains(s.Logs, d):
			if d.Directory != nil {
				err = d.Directory.Close()
			}
			d.Directory = nil
			d.Err = fmt.Errorf("a log directory of this node is missing, and %s does not contain it: mount the disk or, if it was replaced by a new one, %s",
				d.Path, confirmation(d))
		case d.Directory == nil:
			err = s.lock(d)
		}
		if err != nil {
			return err
		}
	}
	return s.Metadata.Err
}

// unconfirmed reports whether d is not one of the node's known directories, and the operator has not confirmed it as a new disk.
func (s *Set) unconfirmed(d *Dir) bool { return !d.replaced && !slices.Contains(s.known, d.id()) }

// confirmation returns the step by which the operator confirms that d is on a new disk.
func confirmation(d *Dir) string {
	path, err := filepath.Abs(d.Path)
	if err != nil {
		path = d.Path
	}
	return fmt.Sprintf("run `mkdir -p %s && touch %s` as the node's user, and restart the node", path, filepath.Join(path, replacedFile))
}

// With returns the path of the first online log directory that has an entry of this name or, if none has, of the first online one.
func (s *Set) With(name string) string {
	first := ""
	for d := range s.online {
		names, _ := s.o.Env.FS.List(d.Path) // a directory that has just failed has nothing
		if slices.Contains(names, name) {
			return d.Path
		}
		if first == "" {
			first = d.Path
		}
	}
	return first
}
