// Package diskspace decides which writes get the free space of a data directory. Each directory has one Dir, and each write has a Class.
//
// As the disk fills up, caches shrink first, and then one class after another stops (admission.go). That does not help if another program
// fills the disk, or if inodes or a quota run out although blocks are free. A write that fails for lack of space therefore empties the
// caches (cache.go) and is repeated. If it is essential, it then gets the ballast (ballast.go), so that a node can always start and delete.
//
// The package never deletes records, and never waits for space. Package node drives it through a Set. Read admission.go first.
package diskspace

// Class is the priority of a write. State.Floor has the free space at which each one stops.
type Class int

// The classes from Coordinator on are essential: only they get the ballast.
const (
	Cache       Class = iota // copies of data in an object store
	Spare                    // WAL files that are kept for reuse
	Background               // sorting, and other work that frees no space
	Producer                 // records of clients, on leaders and followers
	Cleaner                  // compaction by key of user topics
	Coordinator              // internal topics and transaction markers
	Reclaim                  // reclamation, and compaction by key of internal topics
	Essential                // cluster metadata, control records and the index
)

func (c Class) essential() bool { return c >= Coordinator }

// essentialFloor leaves space for the metadata writes that were already admitted.
const essentialFloor = 4 << 20

// DefaultReserve returns how much of a disk producers leave free: 5%, but at least 64 MiB and at most 1 GiB.
func DefaultReserve(total uint64) int64 {
	return max(64<<20, min(1<<30, int64(total/20)))
}

// State is one measurement of a directory's file system, in bytes.
type State struct {
	Free, Total int64
	Reserve     int64 // 0: none
	OutOfSpace  bool  // see Dir.OutOfSpace
	ballast     int64
}

// Floor returns the free space that a class must leave.
//
// A log file takes at most 1/4 of the reserve, so reclamation can copy the live records of any file even after the coordinators have used
// their share. If the reserve is larger than the default, the fractions refer to the default.
func (s State) Floor(c Class) int64 {
	standard := DefaultReserve(uint64(s.Total))
	shared := min(s.Reserve, standard)
	switch c {
	case Cache:
		return s.lowMark() + standard // so that a cache never makes space low
	case Spare:
		return 2 * max(s.Reserve, standard)
	case Background, Producer:
		return s.Reserve
	case Cleaner:
		return shared * 5 / 8
	case Coordinator:
		return shared / 2
	case Reclaim:
		return shared / 8
	default:
		return essentialFloor - s.ballast // a topic can be deleted on a disk without a free block
	}
}

// Admits reports whether a class may write so many bytes.
func (s State) Admits(c Class, bytes int64) bool {
	return s.Free-bytes >= s.Floor(c) && (c.essential() || !s.OutOfSpace)
}

// Low reports whether the disk is so close to the reserve that freeing space is urgent.
func (s State) Low() bool { return s.OutOfSpace || s.Free < s.lowMark() }

func (s State) lowMark() int64 { return s.Reserve + max(DefaultReserve(uint64(s.Total)), s.Total/20) }
