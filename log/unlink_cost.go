package log

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
)

// Which dead files are worth unlinking.
//
// An index rebuild gets the state of a log from its last checkpoint (or its creation), and from the frames that have
// changed the log since. So the log depends on the WAL files from that of the checkpoint up to that of the last change,
// and on no others: older files are covered by the checkpoint, and newer ones do not mention the log. Before one of
// these files is unlinked, the log needs a new checkpoint. The list of existing logs (the roster) depends in the same
// way on the files from that of the last roster up to that of the last deletion.
//
// Unlinking every dead file at once would rewrite idle state forever: the file with the new checkpoints has no live
// records either, so it would be unlinked next. Therefore a dead file is kept until the space that it frees, together
// with other files that need the same checkpoints, is checkpointPayback times their size. A file that holds little but
// current checkpoints never reaches that ratio. It is not garbage, because it is where that state is stored.
//
// Keeping a file is always safe for a rebuild. It is wrong only if the file holds deleted records at the deletion
// deadline, or if space is low. The file is then due, and is unlinked at any cost. Idle state that is moved for that
// reason gets a WAL file of its own (unlinkDead), so that no later deadline moves it again.

const (
	// checkpointPayback is the minimum ratio of freed bytes to the checkpoints that are written for them.
	checkpointPayback = 16
	// minFileGain is the minimum gain that is attributed to unlinking a file. It limits the number of small files that
	// are kept.
	minFileGain = 128 << 10
	// idlePayback is the same ratio from which idle state is not worth a file of its own, which would end two WAL files early.
	idlePayback = 256
	// cheapCheckpointBytes is the size up to which checkpoints delay no file.
	cheapCheckpointBytes = minFileGain / checkpointPayback
)

// sinceCheckpoint relates a log to its last checkpoint. It is not stored, so after a restart both fields have
// conservative values.
type sinceCheckpoint struct {
	lastChange uint32 // no newer WAL file has changed the log
	bytes      uint32 // size of the checkpoint, which predicts that of the next one; 0: unknown
}

// dependency states that unlinking a file whose sourceWAL is in [first, last] requires a checkpoint of the given size.
type dependency struct {
	first, last uint32
	bytes       int64
}

// deadFile is a file without live records.
type deadFile struct {
	id, sourceWAL uint32
	gain          int64
	due           bool
	deleted       bool // it has deleted records
	purged        bool // they are due, or nearly so
	deletions     bool // it has a roster or the deletion of a log
}

// deadFiles is ordered by sourceWAL.
type deadFiles []deadFile

// within returns the index range of the files whose sourceWAL is in [first, last].
func (d deadFiles) within(first, last uint32) (from, to int) {
	from = sort.Search(len(d), func(i int) bool { return d[i].sourceWAL >= first })
	to = sort.Search(len(d), func(i int) bool { return d[i].sourceWAL > last })
	return from, max(from, to)
}

func (d deadFiles) anyWithin(first, last uint32) bool {
	from, to := d.within(first, last)
	return from < to
}

func (d deadFiles) anyDue() bool {
	return slices.ContainsFunc(d, func(f deadFile) bool { return f.due })
}

func (d deadFiles) ids() []uint32 {
	ids := make([]uint32, len(d))
	for i := range d {
		ids[i] = d[i].id
	}
	slices.Sort(ids)
	return ids
}

// worthUnlinking returns the files that are due or pay for their checkpoints. Each checkpoint is charged to the files that need it, in
// proportion to their gain, unless a due file needs it anyway. Files that cannot pay are dropped, and the others are charged again.
func (d deadFiles) worthUnlinking(dependencies []dependency) deadFiles {
	for {
		gains, due := make([]int64, len(d)+1), make([]int, len(d)+1) // sums over the files before each index
		for i, f := range d {
			gains[i+1] = gains[i] + f.gain
			due[i+1] = due[i]
			if f.due {
				due[i+1]++
			}
		}
		steps := make([]float64, len(d)+1) // by how much the charge per freed byte changes at each index
		for _, dep := range dependencies {
			if from, to := d.within(dep.first, dep.last); from < to && due[from] == due[to] {
				charge := float64(dep.bytes) / float64(gains[to]-gains[from])
				steps[from] += charge
				steps[to] -= charge
			}
		}
		var paying deadFiles
		charge := 0.0
		for i, f := range d {
			if charge += steps[i]; f.due || charge*checkpointPayback <= 1 {
				paying = append(paying, f)
			}
		}
		if len(paying) == len(d) {
			return paying
		}
		d = paying
	}
}

// describe returns the catalog's information about dead files.
func (u *unlinker) describe(ids []uint32) deadFiles {
	e := u.e
	purgeBefore := catalog.Seconds(e.env.Clock.Now().Add(-e.opts.DeletionDeadline / 2))
	low := e.disk.low.Load()
	infos := make([]*catalog.File, len(ids))
	e.seal.withCatalog(func(files *catalog.Catalog) {
		for i, id := range ids {
			infos[i] = files.Infos[id]
		}
	})
	files := make(deadFiles, len(ids))
	for i, id := range ids {
		f := infos[i]
		hadRecords := f.DeletedAt != 0 || f.Payload > 0 || f.Total > 0
		overdue := f.DeletedAt != 0 && int64(f.DeletedAt) <= purgeBefore
		unknown := e.recovery.Rebuilt && id <= e.recovery.CutFile // a rebuild skips the records of deleted logs without noting them
		files[i] = deadFile{
			id: id, sourceWAL: f.SourceWAL, gain: max(f.Allocated(), minFileGain), deleted: f.DeletedAt != 0, deletions: f.Deletions,
			purged: f.DeletedAt != 0 && int64(f.DeletedAt) <= purgeBefore+int64(e.opts.logPurgeDelay()/time.Second),
			due:    overdue || unknown || f.Corrupt || low && (hadRecords || e.Full()) || f.Kind == format.FileLinked,
		}
	}
	slices.SortFunc(files, func(a, b deadFile) int { return cmp.Or(cmp.Compare(a.sourceWAL, b.sourceWAL), cmp.Compare(a.id, b.id)) })
	return files
}

// dependents returns the logs that need a checkpoint before the files are unlinked.
func (u *unlinker) dependents(files deadFiles) (logs []*Log) {
	for _, l := range u.e.all() {
		l.mu.Lock()
		if !l.dead && l.created && files.anyWithin(l.checkpoint, l.since.lastChange) {
			logs = append(logs, l)
		}
		l.mu.Unlock()
	}
	return logs
}

// dependencies returns the checkpoints that unlinking all the files would take, including the roster.
func (u *unlinker) dependencies(files deadFiles) (all []dependency) {
	for _, l := range u.dependents(files) {
		l.mu.Lock()
		d := dependency{l.checkpoint, l.since.lastChange, int64(l.since.bytes)}
		l.mu.Unlock()
		if d.bytes == 0 {
			d.bytes = int64(len(appendCheckpoint(nil, l)))
			l.mu.Lock()
			l.since.bytes = uint32(d.bytes)
			l.mu.Unlock()
		}
		all = append(all, d)
	}
	if roster, needed := u.rosterDependency(files); needed {
		all = append(all, roster)
	}
	return all
}

// rosterDependency reports whether a new roster must be written before the files are unlinked.
//
// The table of an import lists its logs forever, so there must always be a roster that shows which are deleted.
// Releases up to 0.4.0 did not record which file has it, so an imported directory writes one before it unlinks its
// first file.
func (u *unlinker) rosterDependency(files deadFiles) (d dependency, needed bool) {
	d = dependency{first: u.rosterFrom, bytes: int64(len(u.e.all())) * format.RosterEntryLen}
	unknown := u.rosterFrom == 0 && u.e.opts.Directory.Imported()
	for _, f := range files {
		if unknown || f.deletions && f.sourceWAL >= u.rosterFrom {
			d.last = f.sourceWAL
			needed = true
		}
	}
	return d, needed
}

// movesIdleState reports whether unlinking files with deleted records requires rewriting a significant amount of
// unchanged state.
func movesIdleState(files deadFiles, dependencies []dependency) bool {
	idle := int64(0)
	for _, d := range dependencies {
		if d.last <= d.first && files.anyWithin(d.first, d.last) {
			idle += d.bytes
		}
	}
	gain := int64(0)
	for _, f := range files {
		gain += f.gain
	}
	return idle > max(cheapCheckpointBytes, gain/idlePayback) && slices.ContainsFunc(files, func(f deadFile) bool { return f.deleted })
}
