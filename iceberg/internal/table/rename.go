package table

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// renameBackoff is the time between attempts to rename a table.
const renameBackoff = time.Minute

// renameSchedule is the progress of a Table towards the name of its Identity.
type renameSchedule struct {
	done    bool
	retryAt time.Time
	failure error
}

// wantedName is the topic's name for an identity without one.
func (id Identity) wantedName() icebergconfig.Name {
	return icebergconfig.NameOf(id.Topic, id.Name, false)
}

// nameHistory returns the names that a table was given, newest first. The last one is the topic's, which needs no record.
func (f files) nameHistory(ctx context.Context, id Identity) ([]nameRecord, error) {
	history := []nameRecord{{name: icebergconfig.Name{Table: id.Topic}}}
	for object, err := range f.store.List(ctx, nameRecordPrefix(id)) {
		if err != nil {
			return nil, err
		}
		if record, ok := parseNameRecord(id.Root, object.Name); ok {
			history = append(history, record)
		}
	}
	slices.Reverse(history)
	return history, nil
}

// recordName must precede a creation or rename in the catalog, so that the table is found whatever name is configured later.
func (f files) recordName(ctx context.Context, id Identity) error {
	history, err := f.nameHistory(ctx, id)
	if err != nil || history[0].name == id.wantedName() {
		return err
	}
	record := nameRecord{sequence: history[0].sequence + 1, name: id.wantedName()}
	_, err = f.ensure(ctx, record.object(id), f.uri(id.dir()))
	return err
}

// rename gives the table the name of its identity. Until that succeeds, commits continue under the old name.
func (t *Table) rename(ctx context.Context) error {
	if t.id.Name == (icebergconfig.Name{}) || t.renaming.done || t.now().Before(t.renaming.retryAt) {
		return nil
	}
	err := t.w.files.recordName(ctx, t.id)
	if err == nil {
		t.state.name, err = t.w.catalog.rename(ctx, t.id, t.state.name)
	}
	t.renaming = renameSchedule{done: err == nil, retryAt: t.now().Add(renameBackoff)}
	if err != nil {
		t.renaming.failure = fmt.Errorf("table %s cannot get the name of iceberg.table.name and iceberg.table.namespace: %w", t.Name(), err)
	}
	return err
}
