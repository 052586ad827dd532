// Package metadatadir finds and moves the directory raft/, which holds a node's copy of the cluster metadata. The node and the
// offline tools share it, so that all of them identify that directory by its contents. It takes no locks.
// log/docs/format/meta.md specifies the files.
package metadatadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
)

// Keys in meta.properties by which each directory names the node's other directories.
const (
	// NoteLogDirs lists the IDs of all directories that may hold replicas. It is absent if the node has only one directory.
	NoteLogDirs = "streambus.directories"
	// NoteMetadataDir is the ID of the directory that has raft/. It is absent if that is the first of log.dirs, and raft/ was
	// created there.
	NoteMetadataDir = "streambus.metadata.directory"
)

// voterFile, in raft/, holds the directory ID by which the quorum knows this node.
const voterFile = "directory-id"

// Raft returns the path of raft/ in a data directory.
func Raft(dir string) string { return filepath.Join(dir, "raft") }

// Same reports whether two paths name the same directory.
func Same(a, b string) bool {
	absA, errA := filepath.Abs(a)
	absB, errB := filepath.Abs(b)
	if errA == nil && errB == nil && absA == absB {
		return true
	}
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// All returns log.dirs, followed by metadata.log.dir unless that is empty or one of them.
func All(logDirs []string, metadataDir string) []string {
	all := slices.Clone(logDirs)
	if metadataDir == "" || slices.ContainsFunc(all, func(dir string) bool { return Same(dir, metadataDir) }) {
		return all
	}
	return append(all, metadataDir)
}

// Find returns the one of dirs that holds metadata, or "" if no readable one does. It fails if several do.
func Find(f env.FS, dirs []string) (string, error) {
	found := ""
	for _, dir := range dirs {
		names, _ := f.List(Raft(dir)) // a failed disk must not hide the others
		if len(names) == 0 {
			continue
		}
		if found != "" && !Same(found, dir) {
			return "", fmt.Errorf("both %s and %s hold metadata: move the outdated one out of its data directory. If their meta.properties "+
				"differ in cluster.id, the node has started without a disk: keep the directory of your cluster, and empty the other", Raft(found), Raft(dir))
		}
		found = dir
	}
	return found, nil
}

// VoterID returns the directory ID by which the quorum knows the metadata in dir. That is own, the ID of dir, unless the metadata was
// created in another directory.
func VoterID(f env.FS, dir, own string) (string, error) {
	data, err := f.ReadFile(filepath.Join(Raft(dir), voterFile))
	if errors.Is(err, fs.ErrNotExist) {
		return own, nil
	}
	return strings.TrimSpace(string(data)), err
}

// StoreVoterID records the result of VoterID in raft/, which then keeps it wherever it is moved.
func StoreVoterID(f env.FS, dir, id string) error {
	stored, err := VoterID(f, dir, "")
	if err != nil || stored == id {
		return err
	}
	return env.WritePrivateFile(f, filepath.Join(Raft(dir), voterFile), []byte(id+"\n"))
}
