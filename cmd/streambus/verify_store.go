package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// recordTimeout keeps a store that accepts no writes from delaying the output.
const recordTimeout = 30 * time.Second

// verifyStore verifies the tiered topics, diskless topics and backups in an object store, and leaves the result there for the health report.
func (a *app) verifyStore(ctx context.Context, url string, key *backup.Key, deep, expectBackup bool, f cli.Format) error {
	ctx, outages := watchOutages(ctx, a.err)
	defer outages.cancel(nil)
	s, err := outages.open(ctx, url)
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	started := time.Now()
	bar := a.progress("B", 0)
	found, err := remotelog.Verify(ctx, s, deep, bar.Add)
	var chunks backup.Verified
	if err == nil {
		chunks, err = backup.VerifyAll(ctx, s, key, deep, bar.Add)
	}
	var walProblems []string
	if err == nil && deep {
		walProblems, err = diskless.Verify(ctx, s, found.WALObjects, bar.Add)
	}
	bar.Done()
	if err != nil {
		return fmt.Errorf("verify %s: %w", s, cmp.Or(context.Cause(ctx), err))
	}
	v := verifiedStore{
		Store: s.String(), Logs: found.Logs, Objects: found.Objects, Bytes: found.Bytes, Unnamed: found.Unnamed,
		BackupChunks: chunks.Chunks, BackupBytes: chunks.Bytes, Problems: slices.Concat([]string{}, found.Problems, chunks.Problems, walProblems),
		Warnings: chunks.Warnings, Newest: chunks.Newest,
	}
	if n := len(found.WALObjects); n > 0 {
		v.Warnings = append(v.Warnings, fmt.Sprintf("diskless topics have %d WAL objects, but only the brokers know whether any are missing: "+
			"see `streambus cluster health`", n))
	}
	if deep {
		v.WALObjects = len(found.WALObjects)
	}
	inObjects := len(v.Problems)
	if v.BackupChunks == 0 && len(v.Problems) == 0 && v.Logs == 0 {
		if err := checkInUse(ctx, s); err != nil {
			v.Problems = append(v.Problems, err.Error())
		}
	}
	if expectBackup && v.BackupChunks == 0 && len(v.Problems) == 0 {
		const noBackup = "the store has no backup: set backup.enable=true and backup.key.file, or wait for the first round"
		if v.Logs == 0 && len(found.WALObjects) == 0 {
			v.Problems = append(v.Problems, noBackup)
		} else { // the command also serves clusters that only tier their topics
			v.Warnings = append(v.Warnings, noBackup)
		}
	}
	chunks.Empty = len(v.Problems) > inObjects
	v.Problems = append(v.Problems, futurePoints(v.Newest)...)
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	err = chunks.Record(ctx, s, slices.Concat(found.Problems, walProblems), deep, started, time.Now())
	if err != nil { // as with read-only credentials
		v.Warnings = append(v.Warnings, "`cluster health` will not show this result: "+strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	if err := cli.Print(a.out, f, &v); err != nil {
		return err
	}
	if len(v.Problems) > 0 {
		return errSilent
	}
	return nil
}

// maxClockLead is how far a cluster's clock may be ahead of this machine's before the age of a restore point counts as unknown.
const maxClockLead = 5 * time.Second

func describeAge(at time.Time) string {
	age := time.Since(at)
	if age < -maxClockLead {
		return fmt.Sprintf("%s in the future", -age.Round(time.Second))
	}
	return fmt.Sprintf("%s ago", max(age, 0).Round(time.Second))
}

// futurePoints returns a problem for each restore point whose age is unknown. They are not recorded, because the cause may be this machine.
func futurePoints(newest []backup.NewestPoint) (problems []string) {
	for _, p := range newest {
		if time.Until(p.At) > maxClockLead {
			problems = append(problems, fmt.Sprintf("cluster %s, timeline %s: the newest restore point is %s, so the backup may have stopped: "+
				"check the clocks of the cluster and of this machine", p.Cluster, p.Timeline, describeAge(p.At)))
		}
	}
	return problems
}

// checkInUse keeps a wrong URL or a missing mount from passing verification. It is called for a store in which nothing was verified.
func checkInUse(ctx context.Context, s *objstore.Store) error {
	roots, err := timeline.Roots(ctx, s, timeline.Folder, "")
	if err != nil {
		return err
	}
	for _, root := range roots {
		if d, err := timeline.Read(ctx, s, root); err != nil || !d.Retired {
			return err
		}
	}
	if len(roots) > 0 {
		return errors.New("the store has no tiered topics and no backup: all its timelines are retired")
	}
	return errors.New("the store has no tiered topics and no backup: check the URL")
}

type verifiedStore struct {
	Store        string   `json:"store"`
	Logs         int      `json:"logs"`
	Objects      int      `json:"objects"`
	Bytes        int64    `json:"bytes"`
	Unnamed      int      `json:"unnamed"` // objects that belong to no log any more, and will be deleted
	BackupChunks int      `json:"backupChunks"`
	BackupBytes  int64    `json:"backupBytes"`
	WALObjects   int      `json:"walObjects,omitempty"` // of diskless topics, verified only with --deep
	Problems     []string `json:"problems"`
	Warnings     []string `json:"warnings,omitempty"`

	Newest []backup.NewestPoint `json:"newestRestorePoints,omitempty"`
}

// WriteTable prints one line for each problem, and then a summary.
func (v *verifiedStore) WriteTable(w io.Writer) error {
	for _, p := range v.Problems {
		fmt.Fprintln(w, p)
	}
	writeWarnings(w, v.Warnings)
	found, newest := "no problems", "restorable up to"
	if n := len(v.Problems); n > 0 {
		found = fmt.Sprintf("%d problems", n)
		newest = "the problems may affect the newest restore point,"
	}
	for _, p := range v.Newest {
		fmt.Fprintf(w, "cluster %s, timeline %s: %s %s (%s)\n", p.Cluster, p.Timeline, newest, p.At.Format(time.RFC3339), describeAge(p.At))
		writeWarnings(w, p.Omissions)
	}
	if v.WALObjects > 0 {
		found += fmt.Sprintf(" in %d WAL objects,", v.WALObjects)
	}
	_, err := fmt.Fprintf(w, "%s: %s in %d objects (%s) of %d partitions in tiered storage, and in %d (%s) of backups; %d more are unreferenced and will be deleted\n",
		v.Store, found, v.Objects, operations.FormatBytes(v.Bytes), v.Logs, v.BackupChunks, operations.FormatBytes(v.BackupBytes), v.Unnamed)
	return err
}
