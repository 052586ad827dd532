package iceberg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/objstore"
)

// Two tables cannot be committed atomically. Nor can each keep its own offsets: a second translation of a record may have another outcome,
// for example after its schema was registered. So the main table's commit decides for both, by listing the files of dead letters as
// pending. The dead-letter table counts the files that it has received, which makes its commit idempotent.

const (
	receivedFilesProperty = "streambus.dead-letter-files"
	// maxPendingFiles bounds the main table's metadata while commits to the dead-letter table fail.
	maxPendingFiles = 500
)

// commitDeadLetters adds the pending files to the dead-letter table, and removes them from r.progress.
func (r *round) commitDeadLetters(ctx context.Context) error {
	var err error
	if r.progress.DeadLetterFiles > 0 {
		err = r.deadLetters.track(r.appendPending(ctx))
	}
	if errors.Is(err, table.ErrNotFound) || errors.Is(err, objstore.ErrNotFound) {
		err = fmt.Errorf("%w: restore it, or accept the loss by deleting what remains of that table, and setting iceberg.mode to disabled and back", err)
	}
	if err != nil {
		return fmt.Errorf("dead-letter table at %s: %w", r.s.o.Warehouse.tables.Location(r.topic.deadLetterTable()), err)
	}
	r.progress.Pending = nil
	r.acceptLoss = false
	return nil
}

func (r *round) appendPending(ctx context.Context) error {
	id := r.topic.deadLetterTable()
	pending := r.progress.Pending
	err := r.deadLetters.load(ctx, r.s.o.Warehouse.tables, id)
	if isFirst := int64(len(pending)) == r.progress.DeadLetterFiles; errors.Is(err, table.ErrNotFound) && (isFirst || r.acceptLoss) {
		err = r.deadLetters.create(ctx, r.s.o.Warehouse.tables, id, translate.DeadLetterSchema(), spec.Unpartitioned)
	}
	if err != nil {
		return err
	}
	received, err := strconv.ParseInt(cmp.Or(r.deadLetters.Property(receivedFilesProperty), "0"), 10, 64)
	if err != nil {
		return fmt.Errorf("invalid property %s: %w", receivedFilesProperty, err)
	}
	lacking := r.progress.DeadLetterFiles - received
	if lacking < 0 {
		return errAhead
	}
	if lacking == 0 {
		return nil
	}
	if lost := lacking - int64(len(pending)); lost > 0 && !r.acceptLoss {
		return fmt.Errorf("it is %d files behind the main table: restore its newest metadata file, "+
			"or accept the loss by setting iceberg.mode to disabled and back", lost)
	}
	pending = pending[max(len(pending)-int(lacking), 0):]
	if !hasFieldIDs(r.deadLetters.Schema().Fields, translate.DeadLetterSchema().Fields) {
		return errors.New("its columns were changed, or the catalog has assigned other field ids than Iceberg's Java library does")
	}
	var files []spec.DataFile
	for _, f := range pending {
		if err := r.s.o.Warehouse.tables.CheckData(ctx, id, f); err == nil {
			files = append(files, f)
		} else if !r.acceptLoss || !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
	}
	if lost := lacking - int64(len(files)); lost > 0 {
		r.s.o.Logger.Warn("accepting the loss of Iceberg dead letters, because iceberg.mode was set again", "topic", r.topic.Name, "files", lost)
	}
	properties := map[string]string{receivedFilesProperty: strconv.FormatInt(r.progress.DeadLetterFiles, 10)}
	if received == 0 {
		if properties[replayProperty], err = r.firstReplayState(); err != nil {
			return err
		}
	}
	return r.deadLetters.Commit(ctx, table.Change{Files: files, Properties: properties})
}

// hasFieldIDs reports whether a table has the columns with which dead letters are written, which happens before it exists.
func hasFieldIDs(columns, written []spec.Field) bool {
	for _, w := range written {
		matches := func(c spec.Field) bool {
			return c.ID == w.ID && c.Name == w.Name && hasFieldIDs(c.Type.Fields, w.Type.Fields)
		}
		if !slices.ContainsFunc(columns, matches) {
			return false
		}
	}
	return true
}

// errAhead means that another committer has changed both tables, or that only the main table was restored from a copy.
var errAhead = errors.New("it is ahead of the main table; if that was restored, restore both from the same copy")
