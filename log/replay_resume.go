package log

// How an interrupted rebuild resumes
//
// A rebuild applies WAL files and groups of sorted runs in one fixed order (replay_sorted.go). Each change of the index stores how far it
// has come: a seal does so in stored.EngineState, and a batch of runs by SetRebuildProgress. Each also stores the logs that it has changed. So after a
// crash the index holds a prefix of that order, and the logs are loaded from it as at any start.
//
// What the replay has read ahead is not in the index: the files that were about to be unlinked, the incarnations, and the tables of the
// sorted files. It depends on all files, including those that are applied already. So a resumed rebuild first repeats those steps as if the
// index were empty, and only then skips the prefix. That is cheap, because the result of surveying each WAL file is stored too.
//
// The prefix is valid only if those steps have the same result again. They do not if a file was missing or corrupt, and the operator has
// restored it since: the first attempt has then read ahead only up to that file, or has inserted erased frames. The rebuild starts over in
// that case (checkResumed).
//
// rebuildMarker exists throughout, so an earlier release discards the partial index. This one resumes only if the marker has
// interruptedReason and the index has that progress. A rebuild that accepts corruption neither resumes nor can be resumed: it finds the lost
// offsets at its end, from claims that it keeps in memory (replay_holes.go). Nor can one that has provisional entries (replay_erased.go).

import (
	"bytes"
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

var errFilesChanged = errors.New("the data files have changed since the last rebuild was interrupted")

// interruptedReason is the content of rebuildMarker during a rebuild.
const interruptedReason = "the last rebuild was interrupted\n"

// surveysPerChange is how many WAL files are surveyed between two changes of the index.
const surveysPerChange = 16

// groupID identifies the runs of a sorted file that have the same source WAL file. A rebuild inserts the groups in this order.
type groupID struct{ sourceWAL, file uint32 }

func (g groupID) compare(other groupID) int {
	return cmp.Or(cmp.Compare(g.sourceWAL, other.sourceWAL), cmp.Compare(g.file, other.file))
}

// markResumable follows markIncomplete and the insertion of linked files.
func (r *replay) markResumable() error {
	if !r.hasRebuildMarker || r.e.resumed != nil || r.e.opts.AcceptCorruption {
		return nil
	}
	r.hasRebuildKeys = true
	b := r.e.seal.newChange()
	b.SetRebuildProgress(0, 0)
	b.SetRebuildDigest(r.digest)
	b.storeEngineState(stored.EngineState{})
	return b.Apply()
}

// computeDigest sets replay.digest to a hash of the valid sorted files, the incarnations and the erasure lists. It follows prepare, when
// only sorted files are registered. The chain is not included, because each attempt may add a file to it.
func (r *replay) computeDigest() error {
	if !r.e.emptyIndex || !r.rebuild {
		return nil
	}
	h := index.NewRebuildDigest(r.e.files.ids(), r.incarnations)
	dir := filepath.Join(r.e.dir, walDir)
	names, err := r.e.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasSuffix(name, datafile.ErasedSuffix) {
			continue
		}
		list, err := r.e.fs.ReadFile(filepath.Join(dir, name))
		if err != nil && !diskio.IsDataLoss(err) { // the file's scanner deals with an unreadable list
			return err
		}
		h.Write([]byte(name))
		h.Write(list)
	}
	r.digest = h.Sum(nil)
	return nil
}

// checkResumed returns errFilesChanged unless the index of a resumed rebuild is a prefix of this replay. The next attempt then starts over.
func (r *replay) checkResumed() error {
	if r.e.resumed == nil {
		return nil
	}
	digest, err := r.e.index.RebuildDigest()
	if err != nil {
		return err
	}
	var sealed, prefix []uint32
	for _, f := range r.e.seal.sealedFiles(false) {
		if f.Kind == format.FileWAL {
			sealed = append(sealed, f.ID)
		}
	}
	for _, s := range r.chain {
		if s.ID <= r.state.Sealed {
			prefix = append(prefix, s.ID)
		}
	}
	if bytes.Equal(digest, r.digest) && slices.Equal(sealed, prefix) {
		return nil
	}
	if err := r.e.fs.WriteFileAtomic(filepath.Join(r.e.dir, rebuildMarker), []byte(errFilesChanged.Error()+"\n")); err != nil {
		return err
	}
	return errFilesChanged
}

// skipSealed registers the files of the chain that an interrupted rebuild has sealed, and returns the others.
func (r *replay) skipSealed() []*datafile.Scanner {
	rest := r.chain
	for ; len(rest) > 0 && rest[0].ID <= r.state.Sealed; rest = rest[1:] {
		r.addSealed(rest[0].ID)
		r.progress.done++
	}
	return rest
}

// loadSurveys sets replay.surveyed for the files that an earlier attempt has surveyed, and returns the others.
func (r *replay) loadSurveys() (rest []*datafile.Scanner, err error) {
	r.surveyed = map[uint32][]uint32{}
	for _, s := range r.chain {
		survey, err := r.e.index.Survey(s.ID)
		if err != nil {
			return nil, err
		}
		r.hasRebuildKeys = r.hasRebuildKeys || survey != nil
		end := r.validEnd(s)
		if survey == nil || survey.End != end || s.Size < end || r.e.opts.AcceptCorruption {
			rest = append(rest, s)
			continue
		}
		r.surveyed[s.ID] = survey.Positions
	}
	return rest, nil
}

// removeRebuildKeys follows the removal of rebuildMarker. If a crash keeps the keys, no startup reads them, because a file is sealed.
func (r *replay) removeRebuildKeys() error {
	if !r.hasRebuildKeys {
		return nil
	}
	b := r.e.seal.newChange()
	b.DeleteRebuildKeys()
	return b.Apply()
}
