package env

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// truncationScratch is where Truncate builds the shorter file. It is outside the file's directory, so no List or SyncDir there sees it.
const truncationScratch = "/.truncated"

// Truncate implements Truncater.
//
// vfs.MemFS cannot shorten a file, so this renames a shorter copy over it, and moves the open handles to the copy. The rename is not
// durable, so a crash leaves either length, as on a disk. Unlike there, the remaining bytes count as synced, and hard links keep the
// old length. Nothing may write to the file meanwhile.
func (m *MemFS) Truncate(name string, size int64) error {
	m.linking.Lock() // a crash must not see the file between the two halves of the rename
	defer m.linking.Unlock()
	if length, err := m.Size(name); err != nil || length <= size {
		return err
	}
	if err := m.copyPrefix(name, truncationScratch, size); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.mem.Rename(truncationScratch, name); err != nil {
		return err
	}
	m.truncated[name] = true
	for f := range m.handles {
		if f.name != name {
			continue
		}
		shorter, err := m.mem.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		if err := f.replace(shorter); err != nil {
			return err
		}
	}
	return nil
}

func (m *MemFS) copyPrefix(from, to string, size int64) error {
	source, err := m.mem.Open(from)
	if err != nil {
		return err
	}
	data := make([]byte, size)
	_, err = io.ReadFull(source, data)
	if err = errors.Join(err, source.Close()); err != nil {
		return err
	}
	target, err := m.mem.Create(to, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = target.Write(data)
	return errors.Join(err, target.Sync(), target.Close())
}

// syncTruncation makes the rename of Truncate durable, if there was one. Otherwise a crash would undo later, synced writes.
func (m *MemFS) syncTruncation(name string) error {
	m.mu.Lock()
	pending := m.truncated[name]
	m.mu.Unlock()
	if !pending {
		return nil
	}
	return m.SyncDir(filepath.Dir(name))
}

func (f *memFile) replace(with vfs.File) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.f
	f.f = with
	return old.Close()
}
