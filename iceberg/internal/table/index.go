package table

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Entry is a table of the built-in catalog.
type Entry struct {
	Identity
	Created time.Time
}

// indexPrefix is followed by <topic>/<key>.<creation time>. Its last letters allow topics that begin with a dot.
func indexPrefix(root string) string { return "iceberg/" + root + "/index/t-" }

// index makes a table visible to List. The object's name has all that List needs; its content is for operators.
func (c builtinCatalog) index(ctx context.Context, id Identity, s state) error {
	name := fmt.Sprintf("%s%s/%s.%d", indexPrefix(id.Root), id.Topic, id.key(), s.millis(createdProperty))
	_, err := c.files.ensure(ctx, name, s.metadata.Location)
	return err
}

// List returns the tables of a topic in the built-in catalog, or all tables if topic is empty. It never writes.
// A table whose directory was removed stays listed until its index object is removed too.
func (w *Warehouse) List(ctx context.Context, root, topic string) ([]Entry, error) {
	prefix := indexPrefix(root)
	if topic != "" {
		prefix += topic + "/"
	}
	var entries []Entry
	for object, err := range w.files.store.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		entry, ok := parseIndexName(root, object.Name)
		if !ok {
			continue // such as a directory marker
		}
		if n := len(entries); n > 0 && entries[n-1].Identity == entry.Identity {
			entries = entries[:n-1] // the table was removed and created again
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

func parseIndexName(root, name string) (Entry, bool) {
	topic, file, _ := strings.Cut(strings.TrimPrefix(name, indexPrefix(root)), "/")
	key, created, _ := strings.Cut(file, ".")
	id, deadLetters := strings.CutSuffix(key, deadLettersSuffix)
	millis, err := strconv.ParseInt(created, 10, 64)
	entry := Entry{Identity{Root: root, Topic: topic, ID: id, DeadLetters: deadLetters}, time.UnixMilli(millis)}
	return entry, err == nil && entry.validate() == nil
}
