package log

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/kafkaproto"
)

// Notes are additional keys in meta.properties (docs/format/meta.md). They record, for example, which data directories
// belong to a node, and which of them have failed.

// Note returns the value that SetNote stored under a key, empty if there is none.
func (d *Directory) Note(key string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, line := range d.meta.extra {
		if k, v, ok := strings.Cut(line, "="); ok && strings.TrimSpace(k) == key {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// SetNote durably stores a single-line value in the directory's meta.properties. An empty value removes the key. The
// key must not be one of the file's standard keys.
func (d *Directory) SetNote(key, value string) error {
	if d.Note(key) == value {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.meta
	m.extra = slices.DeleteFunc(slices.Clone(m.extra), func(line string) bool {
		k, _, _ := strings.Cut(line, "=")
		return strings.TrimSpace(k) == key
	})
	if value != "" {
		m.extra = append(m.extra, key+"="+strings.Join(strings.Fields(value), " "))
	}
	return d.store(m)
}

// RecordDirectories stores in each of a new node's directories the IDs of all of them, by which the node notices a missing one.
func RecordDirectories(dirs []*Directory) error {
	if len(dirs) == 1 {
		return nil
	}
	var ids []string
	for _, d := range dirs {
		ids = append(ids, kafkaproto.TopicID(d.ID()).String())
	}
	for _, d := range dirs {
		if err := d.SetNote(metadatadir.NoteLogDirs, strings.Join(ids, ",")); err != nil {
			return err
		}
	}
	return nil
}
