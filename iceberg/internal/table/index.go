package table

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// Entry is a table of the built-in catalog. Its Name is the last recorded one, or zero if it has always had its topic's.
type Entry struct {
	Identity
	Created time.Time
	// TakenOver marks an entry that is no table. It records that Root took over another root's table with this ID, at the time Created.
	TakenOver bool
}

// indexPrefix is followed by <topic>/<key>.<creation time>, or by a name record. Its last letters allow topics that begin with a dot.
func indexPrefix(root string) string { return "iceberg/" + root + "/index/t-" }

// index makes a table visible to List. The object's name has all that List needs; its content is for operators.
func (c builtinCatalog) index(ctx context.Context, id Identity, s state) error {
	name := fmt.Sprintf("%s%s/%s.%d", indexPrefix(id.Root), id.Topic, id.key(), s.millis(createdProperty))
	_, err := c.files.ensure(ctx, name, s.metadata.Location)
	return err
}

const takenOverPrefix = "taken-over-" // of the time in an index object's name

// RecordTakeOver lists a table under the root that continues it. The built-in catalog needs that after the topic is gone.
func (w *Warehouse) RecordTakeOver(ctx context.Context, root string, id Identity) error {
	name := fmt.Sprintf("%s%s/%s.%s%d", indexPrefix(root), id.Topic, id.ID, takenOverPrefix, w.env.Clock.Now().UnixMilli())
	_, err := w.files.ensure(ctx, name, w.Location(id))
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
	names := map[string]nameRecord{} // by table id
	for object, err := range w.files.store.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		if record, ok := parseNameRecord(root, object.Name); ok && record.sequence >= names[record.id].sequence {
			names[record.id] = record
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
	for i := range entries {
		entries[i].Name = names[entries[i].ID].name
	}
	return entries, nil
}

func parseIndexName(root, name string) (Entry, bool) {
	topic, file, _ := strings.Cut(strings.TrimPrefix(name, indexPrefix(root)), "/")
	key, created, _ := strings.Cut(file, ".")
	id, deadLetters := strings.CutSuffix(key, deadLettersSuffix)
	created, takenOver := strings.CutPrefix(created, takenOverPrefix)
	millis, err := strconv.ParseInt(created, 10, 64)
	entry := Entry{Identity{Root: root, Topic: topic, ID: id, DeadLetters: deadLetters}, time.UnixMilli(millis), takenOver}
	return entry, err == nil && entry.validate() == nil
}

// nameRecord is an index object that says which name a table and its dead-letter table were given. The built-in catalog needs the last one
// after the topic is gone. An external catalog may know the table by any of them, since a rename can fail.
type nameRecord struct {
	id       string
	sequence int // from 1
	name     icebergconfig.Name
}

const nameRecordInfix = ".name-"

func nameRecordPrefix(id Identity) string {
	return indexPrefix(id.Root) + id.Topic + "/" + id.ID + nameRecordInfix
}

func (r nameRecord) object(id Identity) string {
	return fmt.Sprintf("%s%06d/n-%s/t-%s", nameRecordPrefix(id), r.sequence, r.name.Namespace, r.name.Table)
}

func parseNameRecord(root, object string) (r nameRecord, ok bool) {
	parts := strings.Split(strings.TrimPrefix(object, indexPrefix(root)), "/")
	if len(parts) != 4 {
		return r, false
	}
	id, sequence, _ := strings.Cut(parts[1], nameRecordInfix)
	r = nameRecord{id: id, name: icebergconfig.Name{Namespace: strings.TrimPrefix(parts[2], "n-"), Table: strings.TrimPrefix(parts[3], "t-")}}
	r.sequence, _ = strconv.Atoi(sequence)
	return r, r.sequence > 0 && r.name.Table != ""
}
