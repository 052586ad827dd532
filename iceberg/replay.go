package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// A replay translates the rows of the dead-letter table again, because the topic may no longer have their records. The request is in the
// cluster metadata and the progress is in the tables, so any committer can continue it. Each round begins with one batch of files:
//
//  1. Translate the batch, and upload the rows and the letters that are rejected again.
//  2. Commit the schema that the rows need to the main table.
//  3. In one commit, replace the batch in the dead-letter table with the rejected letters, and store the list of row files and the
//     batch's number there. This commit decides: a letter can leave the table only once, whoever else replays or merges its file.
//  4. Add the row files to the main table, together with the batch's number, which makes this commit idempotent.
//
// A failure before step 3 leaves only orphan files. After it, every round attempts step 4 until that succeeds.

const (
	replayProperty        = "streambus.replay"         // of the dead-letter table
	replayedBatchProperty = "streambus.replayed-batch" // of the main table
	// maxReplayBytes is the size of replayProperty from which it omits column statistics.
	maxReplayBytes = 256 << 10
)

// replayState is the value of replayProperty. docs/format/README.md describes it.
type replayState struct {
	icebergstatus.Replay
	After table.FileKey   `json:"after,omitzero"` // the last file that was replayed or skipped
	Last  table.FileKey   `json:"last,omitzero"`  // the last file when the replay began
	Batch int64           `json:"batch,omitempty"`
	Files []spec.DataFile `json:"files,omitempty"` // the rows of Batch
}

func readReplay(deadLetters *table.Table) (s replayState, err error) {
	if err := json.Unmarshal([]byte(cmp.Or(deadLetters.Property(replayProperty), `{"done":true}`)), &s); err != nil {
		return s, fmt.Errorf("invalid property %s of table %s: %w", replayProperty, deadLetters.Name(), err)
	}
	return s, nil
}

func (s replayState) encode() (string, error) {
	text, err := json.Marshal(s)
	if len(text) > maxReplayBytes {
		s.Files = slices.Clone(s.Files)
		for i := range s.Files {
			s.Files[i].Columns = nil
		}
		text, err = json.Marshal(s)
	}
	return string(text), err
}

// replay advances a requested or unfinished replay. It returns an error only if the main table must be reloaded: new records do not wait
// for a replay that fails.
func (r *round) replay(ctx context.Context) error {
	if r.progress.DeadLetterFiles == 0 || !r.deadLetters.current {
		r.replaySettled = r.progress.DeadLetterFiles == 0
		return nil
	}
	err := r.advanceReplay(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("replay of dead letters: %w", err)
	r.deadLetters.current = false
	if !r.rows.current {
		return err
	}
	r.partialErr = cmp.Or(r.partialErr, err)
	return nil
}

func (r *round) advanceReplay(ctx context.Context) error {
	state, err := readReplay(r.deadLetters.Table)
	if err != nil {
		return err
	}
	applied, err := r.applyReplayed(ctx, state)
	requested := r.topic.state.Replay > state.ID
	if err != nil || state.Done && !requested {
		return err
	}
	files, err := r.deadLetters.ReplaceableFiles(ctx)
	if err != nil {
		return err
	}
	if requested {
		state = newReplay(r.topic.state.Replay, files, r.deadLetters.Totals().Records)
	}
	state.Batch = applied
	state.Files = nil
	files = slices.DeleteFunc(files, func(f table.StoredFile) bool { return f.Compare(state.After) <= 0 || f.Compare(state.Last) > 0 })
	if len(files) == 0 {
		return r.finishReplay(ctx, state)
	}
	return r.replayBatch(ctx, state, files)
}

func newReplay(id int64, files []table.StoredFile, letters int64) replayState {
	var s replayState
	for _, f := range files {
		s.Last = f.FileKey
		letters -= f.Records
	}
	s.Replay = icebergstatus.Replay{ID: id, Skipped: max(letters, 0)}
	return s
}

func (r *round) replayBatch(ctx context.Context, state replayState, files []table.StoredFile) error {
	batch := &replayBatch{round: r, layout: r.layout, state: &state}
	if err := batch.translate(ctx, files); err != nil {
		return err
	}
	if err := r.commitReplayLayout(ctx, batch); err != nil {
		return r.rows.track(err)
	}
	if len(state.Files) > 0 {
		state.Batch++
	}
	r.replaySettled = false
	if err := r.commitReplay(ctx, state, batch.replayed, batch.rejected); err != nil {
		return err
	}
	if _, err := r.applyReplayed(ctx, state); err != nil {
		return err
	}
	r.backlog = true
	r.report.Committed = true
	return nil
}

// commitReplayLayout is step 2. It also verifies that the main table has not changed, as it does in a take-over.
func (r *round) commitReplayLayout(ctx context.Context, batch *replayBatch) error {
	base := r.base()
	if err := r.rows.Reload(ctx); err != nil {
		return err
	}
	if !reflect.DeepEqual(base, r.base()) {
		return table.ErrConflict
	}
	if reflect.DeepEqual(batch.layout, r.layout) {
		return nil
	}
	r.layout = batch.layout
	p, err := r.prepare()
	if err == nil && p != nil {
		err = r.rows.Commit(ctx, p.change)
	}
	r.layout.Schema = r.rows.Schema() // which has got its id
	return err
}

// commitReplay is step 3.
func (r *round) commitReplay(ctx context.Context, state replayState, remove []table.StoredFile, add []spec.DataFile) error {
	text, err := state.encode()
	if err != nil {
		return err
	}
	return r.deadLetters.Replace(ctx, remove, add, map[string]string{replayProperty: text})
}

// errBehindReplay means that another committer has changed both tables, or that only the dead-letter table was restored from a copy.
// Replaying it would duplicate rows.
var errBehindReplay = errors.New("the dead-letter table is older than the last replay: restore its newest metadata file, " +
	"or accept the loss by deleting what remains of that table, and setting iceberg.mode to disabled and back")

func (r *round) replayedBatch() (int64, error) {
	batch, err := strconv.ParseInt(cmp.Or(r.rows.Property(replayedBatchProperty), "0"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("invalid property %s: %w", replayedBatchProperty, err)
	}
	return batch, nil
}

// firstReplayState returns the replayProperty of a new dead-letter table, or "". It may replace a table that was replayed and then lost.
func (r *round) firstReplayState() (string, error) {
	state := replayState{Replay: icebergstatus.Replay{Done: true}}
	if int64(len(r.letters)) == r.progress.DeadLetterFiles { // any request preceded all dead letters
		state.ID = r.topic.state.Replay
	}
	var err error
	if state.Batch, err = r.replayedBatch(); err != nil || state.ID == 0 && state.Batch == 0 {
		return "", err
	}
	return state.encode()
}

// applyReplayed is step 4. It returns the number of the last batch in the main table.
func (r *round) applyReplayed(ctx context.Context, state replayState) (int64, error) {
	applied, err := r.replayedBatch()
	switch {
	case err != nil:
		return 0, err
	case state.Batch < applied:
		r.replaySettled = true
		return 0, errBehindReplay
	case state.Batch == applied:
		r.replaySettled = true
		return applied, nil
	case state.Batch > applied+1 || len(state.Files) == 0:
		return 0, fmt.Errorf("dead-letter table: %w", errAhead)
	}
	if err := r.checkFiles(ctx, r.topic.table, state.Files); err != nil {
		return 0, err
	}
	change := table.Change{Files: state.Files, Properties: map[string]string{replayedBatchProperty: strconv.FormatInt(state.Batch, 10)}}
	if err := r.rows.track(r.rows.Commit(ctx, change)); err != nil {
		return 0, err
	}
	for _, f := range state.Files {
		r.report.Records += f.Records
		r.report.Bytes += f.Bytes
	}
	r.replaySettled = true
	return state.Batch, nil
}

func (r *round) finishReplay(ctx context.Context, state replayState) error {
	state.Done = true
	if err := r.commitReplay(ctx, state, nil, nil); err != nil {
		return err
	}
	if state.Rows > state.Rejected {
		r.progress.Recent = nil // their cause has been removed
	}
	r.s.o.Logger.Info("replayed Iceberg dead letters", "topic", r.topic.Name, "rows", state.Rows, "rejected", state.Rejected, "skipped", state.Skipped)
	return nil
}

// replaying reports whether the dead-letter table has an unfinished replay. A merge would move its files beyond replayState.Last.
func (c *committer) replaying() bool {
	state, err := readReplay(c.deadLetters.Table)
	return err != nil || !state.Done
}
