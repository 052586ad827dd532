package iceberg

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/objstore"
)

// maxReplayFiles is the number of row files from which a batch takes no further file of dead letters.
const maxReplayFiles = 256

// replayBatch translates whole files of dead letters. It evolves its own copy of the layout.
type replayBatch struct {
	round    *round
	layout   translate.Layout
	state    *replayState
	out      *translate.Translator // nil while it has no records
	replayed []table.StoredFile
	rejected []spec.DataFile
}

// translate takes at least one of the files, unless no worker is free. It updates b.state.
func (b *replayBatch) translate(ctx context.Context, files []table.StoredFile) (err error) {
	s := b.round.s
	defer s.recoverAs(&err)
	wait, cancel := context.WithTimeout(ctx, maxWorkerWait)
	defer cancel()
	if s.limits.workers.acquire(wait) != nil {
		return context.Cause(ctx)
	}
	defer s.limits.workers.release()
	deadline := s.o.Env.Clock.Now().Add(taskTime)
	for _, f := range files {
		if err := b.addFile(ctx, f); err != nil {
			return err
		}
		b.state.After = f.FileKey
		if len(b.state.Files) >= maxReplayFiles || !s.o.Env.Clock.Now().Before(deadline) {
			break
		}
	}
	return b.flush()
}

func (b *replayBatch) addFile(ctx context.Context, f table.StoredFile) error {
	content, err := b.round.deadLetters.Download(ctx, f)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) && !errors.Is(err, objstore.ErrRange) {
		return err
	}
	if err == nil {
		err = checkDeadLetters(content, f.Records)
	}
	if err != nil {
		b.round.s.o.Logger.Warn("skipping an unreadable file of Iceberg dead letters", "topic", b.round.topic.Name, "file", f.Path, "error", err)
		b.state.Skipped += f.Records
		return nil
	}
	b.replayed = append(b.replayed, f)
	return translate.ReadDeadLetters(content, func(letter *translate.DeadLetter) error { return b.add(ctx, letter) })
}

// checkDeadLetters reads a whole file before any of it is translated, because a Translator cannot take rows back.
func checkDeadLetters(content objstore.Content, records int64) error {
	var found int64
	err := translate.ReadDeadLetters(content, func(*translate.DeadLetter) error {
		found++
		return nil
	})
	if err == nil && found != records {
		return fmt.Errorf("found %d of %d rows", found, records)
	}
	return err
}

// add translates a letter. A schema change, or too many files, needs a new Translator.
func (b *replayBatch) add(ctx context.Context, letter *translate.DeadLetter) (err error) {
	convertible := !strings.Contains(letter.Reason, unparsableBatch)
	t := b.round.topic.Topic
	foreign := b.round.progress.mayBeMirrored(t, letter.Partition, letter.Record.Offset) && b.round.s.mirroredIDsAreForeign(t)
	for attempt := 1; ; attempt++ {
		if b.out == nil {
			if b.out, err = b.round.s.newTranslator(ctx, b.round.topic, &task{Layout: &b.layout}, nil, nil); err != nil {
				return err
			}
		}
		switch {
		case !convertible:
			err = b.out.Reject(letter.Partition, &letter.Record, letter.Reason)
		case foreign: // unlike a record, it must not wait: it would hold up the topic's own letters for ever
			err = b.out.AddForeign(letter.Partition, &letter.Record, errMirroredLetter)
		default:
			err = b.out.Add(letter.Partition, &letter.Record)
		}
		if evolve, ok := errors.AsType[*translate.EvolveError](err); ok {
			next, err := translate.Evolve(b.layout, evolve.Change)
			if convertible = err == nil && attempt <= maxSchemaChanges; convertible {
				b.layout = next
				b.layout.Transform = b.round.rows.ResolveTransformFor(next.Schema) // a partition column may be new
			}
		} else if !errors.Is(err, translate.ErrFull) {
			return err
		}
		if err := b.flush(); err != nil {
			return err
		}
	}
}

func (b *replayBatch) flush() error {
	if b.out == nil {
		return nil
	}
	rows, rejected, err := b.out.Close()
	b.out = nil
	b.state.Files = append(b.state.Files, rows...)
	b.state.Rows += countRecords(rows)
	b.rejected = append(b.rejected, rejected...)
	b.state.Rejected += countRecords(rejected)
	return err
}

func countRecords(files []spec.DataFile) (n int64) {
	for _, f := range files {
		n += f.Records
	}
	return n
}
