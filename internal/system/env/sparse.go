package env

import (
	"errors"
)

// Sparse frees parts of a file in place. It is not a part of File, because programs outside this module may implement that interface.
type Sparse interface {
	// HoleAlignment returns the size of the blocks that PunchHole frees. The error wraps errors.ErrUnsupported if the file system is not
	// known to free them.
	HoleAlignment() (int64, error)
	// PunchHole makes a range within the file read as zeros, and frees the whole blocks in it. That is durable after the next SyncData.
	//
	// The kernel clears the cached pages at both ends of the range in place, even if sendfile has queued them in a socket. It caches files
	// in units of up to 2 MiB, so aligning the range does not prevent that. Use Evict to find such pages.
	PunchHole(off, length int64) error
	// Evict drops the pages of a range from the page cache, and as few others as the kernel allows. If one is in use, it fails with
	// ErrPagesInUse. Otherwise a change of the range cannot affect bytes that sendfile has queued before.
	Evict(off, length int64) error
}

// ErrPagesInUse is the error of Sparse.Evict.
var ErrPagesInUse = errors.New("the pages are in use")

// SparseOf returns the Sparse of a file that is open for reading and writing.
func SparseOf(f File) Sparse {
	if s, ok := f.(Sparse); ok {
		return s
	}
	return sparseOf(f)
}

// notSparse is the Sparse of a file that cannot have holes.
type notSparse struct{}

func (notSparse) HoleAlignment() (int64, error) { return 0, errors.ErrUnsupported }
func (notSparse) PunchHole(int64, int64) error  { return errors.ErrUnsupported }
func (notSparse) Evict(int64, int64) error      { return errors.ErrUnsupported }

// SetHoleAlignment sets the HoleAlignment of all files, also in later clones. It is BlockSize at first. With 0, holes are unsupported.
func (m *MemFS) SetHoleAlignment(bytes int64) { m.holeAlignment.Store(bytes) }

func (f *memFile) HoleAlignment() (int64, error) {
	if bytes := f.fs.holeAlignment.Load(); bytes > 0 {
		return bytes, nil
	}
	return 0, errors.ErrUnsupported
}

func (f *memFile) PunchHole(off, length int64) error {
	_, err := f.WriteVAt([][]byte{make([]byte, length)}, off)
	return err
}

func (f *memFile) Evict(int64, int64) error { return nil }

func (f *faultFile) HoleAlignment() (int64, error) { return SparseOf(f.File).HoleAlignment() }

func (f *faultFile) PunchHole(off, length int64) error {
	if err := f.fs.hook(func(h *FaultHooks) func(string) error { return h.PunchHole }, f.Name()); err != nil {
		return err
	}
	return SparseOf(f.File).PunchHole(off, length)
}

func (f *faultFile) Evict(off, length int64) error { return SparseOf(f.File).Evict(off, length) }
