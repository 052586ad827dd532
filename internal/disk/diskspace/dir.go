package diskspace

import (
	"math"

	"github.com/streambus/streambus/internal/system/env"
)

// Dir owns the disk space of one data directory. It is safe for concurrent use.
type Dir struct {
	env          env.Env
	set          *Set // nil without a node
	path, prefix string
	reserve      int64
	ballast      ballast
	caches       caches
}

// NewDir returns the Dir of a component that runs without a node, and so has no ballast. A reserve of 0 selects DefaultReserve, and a
// negative one means none.
func NewDir(e env.Env, path string, reserve int64) *Dir {
	return &Dir{env: e, path: path, prefix: prefixOf(path), reserve: reserve}
}

// Measure returns the current state. path is the directory or one inside it, which may be a mount point.
func (d *Dir) Measure(path string) (State, error) {
	free, total, err := d.env.FS.Usage(path)
	if err != nil {
		return State{}, err
	}
	return State{
		Free: int64(min(free, math.MaxInt64)), Total: int64(min(total, math.MaxInt64)), Reserve: d.Reserve(total),
		OutOfSpace: d.OutOfSpace(), ballast: max(d.ballast.held.Load(), 0),
	}, nil
}

// Reserve returns the free space that producers must leave on a disk of the given size.
func (d *Dir) Reserve(total uint64) int64 {
	if d.reserve == 0 {
		return DefaultReserve(total)
	}
	return max(d.reserve, 0)
}

// OutOfSpace reports whether the ballast is incomplete for lack of space, inodes or quota. Only essential writes are admitted meanwhile.
func (d *Dir) OutOfSpace() bool { return d.ballast.inUse.Load() }

// LacksInodes reports whether OutOfSpace holds for lack of inodes.
func (d *Dir) LacksInodes() bool { return d.ballast.lacksInodes() }

// FS returns the file system for the writes of a class in this directory.
func (d *Dir) FS(c Class) env.FS {
	if d.set == nil {
		return d.env.FS
	}
	return d.set.FS(c)
}

// freeSpaceFor frees the space that a class is entitled to, and repeats an operation that has failed for lack of it.
func (d *Dir) freeSpaceFor(c Class, op func() error) error {
	d.suspendCaches()
	d.shrinkCaches(math.MaxInt64) // the shortage is unknown: the free space shows neither inodes nor quotas
	if c.essential() {
		return d.ballast.giveUpFor(op)
	}
	return op()
}
