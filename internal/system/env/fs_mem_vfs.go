package env

import "github.com/cockroachdb/pebble/v2/vfs"

// memVFS is vfs.MemFS without a deadlock. MemFS.Link locks a RWMutex twice for reading, and CrashClone locks it for writing. If CrashClone comes
// between the two, both wait for ever. So a mutex keeps them apart.
type memVFS struct {
	vfs.FS
	m *MemFS
}

func (v memVFS) Link(oldName, newName string) error {
	v.m.linking.Lock()
	defer v.m.linking.Unlock()
	return v.FS.Link(oldName, newName)
}

// Unwrap is of vfs.FS.
func (v memVFS) Unwrap() vfs.FS { return v.FS }
