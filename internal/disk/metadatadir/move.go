package metadatadir

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
)

// Names that a move uses. Its random ID completes the prefixes, and is the content of moveFile.
const (
	copyPrefix  = "raft.copy-"
	movedPrefix = "raft.moved-"
	moveFile    = "move-id"
)

// Move moves raft/ to another data directory, which may be on another file system. The caller has locked both.
//
// A voter must never run on an outdated copy, or it would forget votes and entries. So two directories named raft never exist together.
// Each step is durable before the next:
//
//  1. FROM/raft is copied to TO/raft.copy-ID. After a crash, the original is still valid, and the next move removes the copy.
//  2. FROM/raft is renamed to FROM/raft.moved-ID. This commits the move, and proves that the copy with the same ID is complete.
//  3. TO/raft.copy-ID is renamed to TO/raft.
//  4. FROM/raft.moved-ID is removed.
//
// Resume performs steps 3 and 4.
func Move(e env.Env, from, to, voterID string) error {
	f := e.FS
	if err := errors.Join(removeCopies(f, to), StoreVoterID(f, from, voterID)); err != nil {
		return err
	}
	names, err := f.List(Raft(to))
	if err == nil && len(names) == 0 {
		if err := f.Remove(Raft(to)); err != nil { // step 3 would fail too, but after the commit
			return err
		}
	}
	id := fmt.Sprintf("%016x", e.Rand.Uint64())
	copied := filepath.Join(to, copyPrefix+id)
	if err := copyTree(f, Raft(from), copied); err != nil {
		return errors.Join(err, f.RemoveAll(copied))
	}
	if err := env.WritePrivateFile(f, filepath.Join(copied, moveFile), []byte(id)); err != nil {
		return err
	}
	if err := f.Rename(Raft(from), filepath.Join(from, movedPrefix+id)); err != nil {
		return err
	}
	return Resume(f, []string{from, to})
}

// Resume completes a committed move between two of dirs, which the caller has locked. Without one it writes nothing.
func Resume(f env.FS, dirs []string) error {
	for _, from := range dirs {
		for _, id := range moveIDs(f, from, movedPrefix) {
			for _, to := range dirs {
				if err := complete(f, from, to, id); err != nil {
					return fmt.Errorf("complete the move of the metadata from %s to %s: %w", from, to, err)
				}
			}
		}
	}
	return nil
}

// complete performs steps 3 and 4 if to is the destination of the move id.
func complete(f env.FS, from, to, id string) error {
	if copied := filepath.Join(to, copyPrefix+id); createdBy(f, copied, id) {
		if err := f.SyncDir(from); err != nil {
			return err
		}
		if err := f.Rename(copied, Raft(to)); err != nil {
			return err
		}
	}
	if !createdBy(f, Raft(to), id) {
		return nil
	}
	if err := f.SyncDir(to); err != nil {
		return err
	}
	if err := f.RemoveAll(filepath.Join(from, movedPrefix+id)); err != nil {
		return err
	}
	return f.SyncDir(from)
}

// Moving reports whether dir has the files of an unfinished move.
func Moving(f env.FS, dir string) bool {
	return len(moveIDs(f, dir, movedPrefix))+len(moveIDs(f, dir, copyPrefix)) > 0
}

func createdBy(f env.FS, raft, id string) bool {
	data, err := f.ReadFile(filepath.Join(raft, moveFile))
	return err == nil && string(data) == id
}

func moveIDs(f env.FS, dir, prefix string) (ids []string) {
	names, _ := f.List(dir) // the move waits until the directory is readable
	for _, name := range names {
		if id, ok := strings.CutPrefix(name, prefix); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

func removeCopies(f env.FS, dir string) (err error) {
	for _, id := range moveIDs(f, dir, copyPrefix) {
		err = errors.Join(err, f.RemoveAll(filepath.Join(dir, copyPrefix+id)))
	}
	return err
}

// copyTree copies a file or directory durably. Only the owner can read the copy, because the metadata has credentials.
func copyTree(f env.FS, from, to string) error {
	info, err := f.VFS().Stat(from)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		data, err := f.ReadFile(from) // the largest is a snapshot of an image that the node keeps in memory
		if err != nil {
			return err
		}
		return env.WritePrivateFile(f, to, data)
	}
	names, err := f.List(from)
	if err != nil {
		return err
	}
	if err := f.MkdirAll(to); err != nil {
		return err
	}
	if err := env.MakePrivate(f, to); err != nil {
		return err
	}
	for _, name := range names {
		if err := copyTree(f, filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return f.SyncDir(filepath.Dir(to))
}
