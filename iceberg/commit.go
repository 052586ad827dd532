package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/objstore"
)

const (
	// maxCommitAttempts limits the consecutive conflicts with other engines before a round fails and backs off.
	maxCommitAttempts = 4
	// maxPreparedAge plus roundTimeout must be far below the age at which package table deletes a file that no commit names.
	maxPreparedAge = 10 * time.Minute
)

// preparedCommit is the result of a round. It can be committed to any version of the table with the same base. A commit with files changes
// the progress, so it is applied at most once, even if the outcome of an attempt is unknown.
type preparedCommit struct {
	base    commitBase
	began   time.Time // before its files were uploaded
	change  table.Change
	letters []spec.DataFile
	gaps    []icebergstatus.Gap
	empty   bool // it only tests whether commits succeed

	// The round that retries the commit takes these over.
	backlog    bool
	partialErr error
}

// commitBase is the state from which a round translates.
type commitBase struct {
	config       config.TopicIceberg
	progress     string
	schema       spec.Schema
	lastColumnID int
}

func (r *round) base() commitBase {
	return commitBase{config: r.topic.config, progress: r.rows.Property(progressProperty), schema: r.rows.Schema(), lastColumnID: r.rows.LastColumnID()}
}

// commit stores the round's files, schema and progress atomically, unless nothing has changed.
func (r *round) commit(ctx context.Context) error {
	p, err := r.prepare()
	if p == nil {
		return err
	}
	return r.submit(ctx, p)
}

// prepare returns nil if nothing has changed.
func (r *round) prepare() (*preparedCommit, error) {
	r.progress.Recent = r.progress.Recent.add(countRecords(r.files), countRecords(r.letters), r.rows.Totals().Records, r.reasons, r.began)
	r.progress.Mapping = r.layout.Mapping
	r.progress.DeadLetterFiles += int64(len(r.letters))
	r.progress.Pending = append(r.progress.Pending, r.letters...)
	r.progress.addGaps(r.gaps)
	text, err := json.Marshal(r.progress)
	if err != nil {
		return nil, err
	}
	base := r.base()
	change := table.Change{Files: r.files, Transform: r.layout.Transform, Properties: map[string]string{progressProperty: string(text)}}
	if !reflect.DeepEqual(r.layout.Schema, base.schema) {
		change.Schema = new(r.layout.Schema)
		change.LastColumnID = r.layout.LastColumnID
	}
	if change.Schema == nil && change.Transform == r.rows.Transform() && string(text) == base.progress {
		return nil, nil
	}
	return &preparedCommit{
		base: base, began: r.began, change: change, letters: r.letters, gaps: r.gaps, backlog: r.backlog, partialErr: r.partialErr,
	}, nil
}

// retryFailedCommit must succeed before records are uploaded again. No sweep runs while commits fail, so each round would otherwise leave
// a copy of the backlog. An obsolete commit is replaced by an empty one.
func (r *round) retryFailedCommit(ctx context.Context) error {
	p := r.failedCommit
	state, err := r.revalidate(ctx, p)
	if err != nil {
		return err
	}
	if state == commitObsolete {
		p = &preparedCommit{base: r.base(), began: r.began, backlog: true, empty: true}
	}
	r.backlog = p.backlog
	r.emptyCommit = p.empty
	if state == commitApplied {
		r.noteCommitted(p)
	} else if err := r.submit(ctx, p); err != nil {
		return err
	}
	err = r.loadProgress(ctx)
	r.partialErr = cmp.Or(r.partialErr, p.partialErr)
	return err
}

// submit commits p, or keeps it for the next round.
func (r *round) submit(ctx context.Context, p *preparedCommit) error {
	if err := r.rows.track(r.commitOverConflicts(ctx, p)); err != nil {
		r.failedCommit = p
		return fmt.Errorf("commit failed: %w", err)
	}
	r.noteCommitted(p)
	return nil
}

func (r *round) noteCommitted(p *preparedCommit) {
	r.failedCommit = nil
	r.report.Committed = !p.empty
	for _, f := range p.change.Files {
		r.report.Records += f.Records
		r.report.Bytes += f.Bytes
	}
	for _, f := range p.letters {
		r.report.DeadLetters += f.Records
	}
	for _, gap := range p.gaps {
		r.s.o.Logger.Warn("gap in an Iceberg table", "topic", r.topic.Name, "partition", gap.Partition, "kind", gap.Kind, "from", gap.From, "to", gap.To)
	}
}

func (r *round) commitOverConflicts(ctx context.Context, p *preparedCommit) error {
	for attempt := 1; ; attempt++ {
		err := r.rows.Commit(ctx, p.change)
		if !errors.Is(err, table.ErrConflict) || attempt == maxCommitAttempts {
			return err
		}
		switch state, checkErr := r.revalidate(ctx, p); {
		case checkErr != nil || state == commitObsolete:
			return errors.Join(err, checkErr)
		case state == commitApplied:
			return nil
		}
	}
}

// commitState is what has become of a commit that returned an error.
type commitState int

const (
	commitObsolete commitState = iota
	commitRetriable
	commitApplied // or another committer's, with the same result
)

// revalidate reloads the table, and compares it with p.
func (r *round) revalidate(ctx context.Context, p *preparedCommit) (commitState, error) {
	// The directory may have been restored from a copy. The reload comes last, to leave other engines the least time for a conflict.
	filesErr := cmp.Or(r.checkFiles(ctx, r.topic.table, p.change.Files), r.checkFiles(ctx, r.topic.deadLetterTable(), p.letters))
	if err := r.rows.track(r.rows.Reload(ctx)); err != nil {
		return commitObsolete, err
	}
	if _, err := r.writableProgress(); err != nil {
		return commitObsolete, r.rows.track(err)
	}
	current := r.base()
	switch {
	case !p.empty && current.progress != p.base.progress && current.progress == p.change.Properties[progressProperty]:
		return commitApplied, nil
	case errors.Is(filesErr, objstore.ErrNotFound), r.s.o.Env.Clock.Now().Sub(p.began) >= maxPreparedAge, !reflect.DeepEqual(p.base, current):
		return commitObsolete, nil
	}
	return commitRetriable, filesErr
}
