package backup

// An interrupted restore resumes from its logs. A plan determines the order of all appends, and the storage engine recovers a prefix
// of each log, even after a power failure. So the next run with the same plan reads those prefixes to rebuild its state, and skips their
// pieces. It downloads those of __transaction_state again, so that it decides each transaction as the other nodes do.
//
// Only the last step needs a checkpoint (restore_ending.go).

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/kafkaproto"
)

// unfinishedName is a file in each data directory while a restore writes to it.
const unfinishedName = "restore.unfinished"

// Unfinished describes a restore that is running or was interrupted.
type Unfinished struct {
	Timeline string    `json:"timeline"`
	At       time.Time `json:"at"`
	// Plan is a hash of everything that determines the logs. It is empty if the file is corrupt.
	Plan string `json:"plan"`
	// Gaps are those that were accepted so far.
	Gaps []string `json:"gaps,omitempty"`
	// Ending is set once the logs have all records of the backup.
	Ending *ending `json:"ending,omitempty"`
}

// ReadUnfinished returns the unfinished restore in a data directory, or nil.
func ReadUnfinished(f env.FS, dir string) (*Unfinished, error) {
	data, err := textfile.Read(f.ReadFile, filepath.Join(dir, unfinishedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	u := new(Unfinished)
	if json.Unmarshal(data, u) != nil || u.Ending != nil && !u.Ending.intact() {
		return new(Unfinished), nil // it cannot resume
	}
	return u, nil
}

// Remedy tells the operator how to continue.
func (u *Unfinished) Remedy() string {
	if u.Plan == "" {
		return "empty the data directories, and restore again"
	}
	return fmt.Sprintf("resume it by repeating `streambus backup restore` with the same configuration and --timeline %s --to %s, or empty the data directories to start over",
		u.Timeline, u.At.UTC().Format(time.RFC3339Nano))
}

// findUnfinished returns the restore that all of the target's directories have, or nil if they are empty.
func findUnfinished(o Target) (*Unfinished, error) {
	all := metadatadir.All(o.Dirs, o.MetadataDir)
	notEmpty := checkEmpty(o.Env.FS, all)
	if !errors.Is(notEmpty, ErrNotEmpty) {
		return nil, notEmpty
	}
	if holder, err := metadatadir.Find(o.Env.FS, all); holder != "" || err != nil { // an earlier release may have started there
		return nil, notEmpty
	}
	var first *Unfinished
	for _, dir := range o.Dirs {
		u, err := ReadUnfinished(o.Env.FS, dir)
		if first == nil {
			first = u
		}
		if u == nil && err == nil && first != nil && first.Ending != nil && checkEmpty(o.Env.FS, []string{dir}) != nil {
			continue // removeState was interrupted
		}
		if u == nil || u.Plan != first.Plan {
			return nil, errors.Join(err, notEmpty)
		}
	}
	return first, checkEmpty(o.Env.FS, all[len(o.Dirs):])
}

// hashPlan returns Unfinished.Plan. A release that changes the order or the content of the appends must raise the version.
func (r *restore) hashPlan() string {
	const version = 2
	sum := sha256.New()
	fmt.Fprintln(sum, version, r.c.root, r.at, r.o.NodeID, len(r.o.Dirs), r.image.LastIndex(), r.found.Gaps)
	for _, id := range slices.SortedFunc(maps.Keys(r.logs), kafkaproto.TopicPartition.Compare) {
		h := r.logs[id]
		fmt.Fprintln(sum, id, h.start, h.begin, h.end, h.first)
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// begin sets r.state. earlier is the restore to resume, or nil.
func (r *restore) begin(earlier *Unfinished) error {
	r.state = Unfinished{Timeline: r.c.Timeline, At: r.found.At, Plan: r.hashPlan()}
	switch {
	case earlier == nil:
		return nil
	case earlier.Plan != r.state.Plan && earlier.Timeline == r.state.Timeline && earlier.At.Equal(r.state.At):
		return fmt.Errorf("%s is %w: its unfinished restore cannot continue, because the backup, node.id or log.dirs "+
			"has changed; empty the data directories to start over", r.o.Dirs[0], ErrNotEmpty)
	case earlier.Plan != r.state.Plan:
		return fmt.Errorf("%s is %w: it has an unfinished restore that this one cannot continue; %s", r.o.Dirs[0], ErrNotEmpty, earlier.Remedy())
	case len(earlier.Gaps) > 0 && !r.o.AcceptGaps:
		return gapsError(earlier.Gaps)
	}
	r.resumes = true
	r.found.Gaps = earlier.Gaps
	if r.o.Warn != nil {
		r.o.Warn("resuming the interrupted restore to " + r.found.At.UTC().Format(time.RFC3339Nano))
	}
	return nil
}

// reloadState repeats findUnfinished once the directories are locked.
func (r *restore) reloadState() error {
	now, err := findUnfinished(r.o)
	if err != nil {
		return err
	}
	if now == nil || now.Plan != r.state.Plan || !slices.Equal(now.Gaps, r.found.Gaps) {
		return fmt.Errorf("another restore has written to %s meanwhile: repeat the command", r.o.Dirs[0])
	}
	r.state.Ending = now.Ending
	return nil
}

func (r *restore) saveState() error {
	r.state.Gaps = r.found.Gaps
	data, err := json.Marshal(r.state)
	for i := 0; err == nil && i < len(r.o.Dirs); i++ {
		err = r.o.Env.FS.WriteFileAtomic(filepath.Join(r.o.Dirs[i], unfinishedName), data)
	}
	return err
}

// removeState ends with the first directory, from which a restore resumes.
func (r *restore) removeState() error {
	for _, dir := range slices.Backward(r.o.Dirs) {
		err := errors.Join(r.o.Env.FS.Remove(filepath.Join(dir, unfinishedName)), r.o.Env.FS.SyncDir(dir))
		if err != nil {
			return err
		}
	}
	return nil
}

// replayLogs continues each log after the records that an earlier run has written, and verifies their checksums.
func (r *restore) replayLogs(ctx context.Context) error {
	for id, l := range r.open {
		ends := l.log.Ends()
		if ends.Next == 0 {
			continue
		}
		l.begun = true
		l.next = ends.Next
		l.resumedAt = ends.Next
		for b, err := range l.log.Batches(ends.Local, ends.Next) {
			if err == nil {
				err = l.observe(nil, b)
			}
			if err := cmp.Or(err, context.Cause(ctx)); err != nil {
				return fmt.Errorf("reading the restored part of %s: %w", l.name(id), err)
			}
			r.found.Bytes += int64(len(b))
			if r.o.Progress != nil {
				r.o.Progress(int64(len(b)))
			}
		}
	}
	return nil
}
