package ring

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// disk is a file that enforces the rules of direct writes.
type disk struct {
	env.File
	t       *testing.T
	writing atomic.Bool
	closed  atomic.Bool
	before  func() error // called during each write, if set

	mu   sync.Mutex
	data []byte
}

func (d *disk) WriteVAt(bufs [][]byte, off int64) (int, error) {
	if d.writing.Swap(true) {
		d.t.Error("two writes are in flight")
	}
	defer d.writing.Store(false)
	if d.before != nil {
		if err := d.before(); err != nil {
			return 0, err
		}
	}
	for _, b := range bufs {
		if off%env.BlockSize != 0 || len(b)%env.BlockSize != 0 || len(env.Align(b, env.BlockSize)) != len(b) || d.closed.Load() {
			d.t.Errorf("invalid write of %d bytes at %d", len(b), off)
		}
	}
	all := slices.Concat(bufs...)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.data = append(d.data, make([]byte, max(int(off)+len(all)-len(d.data), 0))...)
	return copy(d.data[off:], all), nil
}

func (d *disk) ReadAt(p []byte, off int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return bytes.NewReader(d.data).ReadAt(p, off)
}

func (d *disk) Close() error {
	if d.closed.Swap(true) {
		d.t.Error("closed twice")
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const ringBytes = 64 << 10

func newRing(t *testing.T) (*Ring, *env.FakeClock) {
	clock := env.NewFakeClock(time.Unix(1e9, 0))
	r := New(clock, ringBytes, 1<<20)
	t.Cleanup(r.Close)
	return r, clock
}

func create(t *testing.T, r *Ring) (*File, *disk) {
	d := &disk{t: t}
	f, err := r.Create(d)
	must(t, err)
	return f, d
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func checkRead(f *File, d *disk, want []byte, from, end int) error {
	got := make([]byte, end-from)
	if _, err := f.ReadAt(d, got, int64(from)); err != nil || !bytes.Equal(got, want[from:end]) {
		return fmt.Errorf("wrong bytes from %d to %d, error %v", from, end, err)
	}
	return nil
}

func TestConcurrentAppendsFlushesAndReads(t *testing.T) {
	r, clock := newRing(t)
	for seed := range byte(20) {
		f, d := create(t, r)
		rng := rand.New(rand.NewPCG(uint64(seed), 1))
		want := randomBytes(seed, 1+rng.IntN(20*ringBytes))
		var others sync.WaitGroup
		for end := 0; end < len(want); {
			next := want[end:min(end+1+rng.IntN(1<<rng.IntN(18)), len(want))]
			end += len(next)
			must(t, f.Append([][]byte{next[:len(next)/2], nil, next[len(next)/2:], nil}))
			from, action, written := max(end-rng.IntN(2*ringBytes), 0), rng.IntN(6), end
			others.Go(func() {
				var err error
				switch action {
				case 0:
					clock.Advance(time.Second)
					r.Expire(time.Second)
				case 1, 2:
					err = f.Flush()
				}
				if err = errors.Join(err, checkRead(f, d, want, from, written)); err != nil || r.Bytes() > ringBytes {
					t.Errorf("seed %d: %v, with %d bytes of memory", seed, err, r.Bytes())
				}
			})
		}
		must(t, f.Flush())
		f.Finish()
		others.Wait()
		must(t, checkRead(f, d, want, 0, len(want)))
		if rest, ok := bytes.CutPrefix(d.data, want); !ok || bytes.Count(rest, []byte{0}) != len(rest) || !d.closed.Load() {
			t.Fatalf("seed %d: want a closed file with the appended bytes, followed by zeros only", seed)
		}
	}
}

func TestPinnedChunkIsNotReused(t *testing.T) {
	r, _ := newRing(t)
	f, _ := create(t, r)
	want := randomBytes(1, 1000)
	must(t, f.Append([][]byte{want}))
	view, _ := f.View(0)
	must(t, f.Append([][]byte{randomBytes(2, 3*ringBytes)}))
	if !f.Evicted(1000) {
		t.Fatal("the chunk was not evicted")
	}
	r.Close()
	if !bytes.Equal(view.Bytes, want) {
		t.Error("pinned bytes have changed")
	}
	if view.Pin.Unpin(); r.mapping != nil {
		t.Error("the last pin did not unmap the ring")
	}
}

func TestExpireKeepsUnflushedBytesAndFreesTheRest(t *testing.T) {
	r, clock := newRing(t)
	f, d := create(t, r)
	want := randomBytes(1, ringBytes-1)
	must(t, f.Append([][]byte{want}))
	expect := func(memory int64) {
		t.Helper()
		for range 2 {
			clock.Advance(2 * time.Minute)
			r.Expire(time.Minute)
		}
		must(t, checkRead(f, d, want, 0, len(want)))
		if r.Bytes() != memory {
			t.Errorf("%d bytes of memory, want %d", r.Bytes(), memory)
		}
	}
	expect(ringBytes)
	must(t, f.Flush())
	expect(r.chunkSize)
	f.Finish()
	expect(0)
}

func TestFailedWriteIsFinal(t *testing.T) {
	r, _ := newRing(t)
	f, d := create(t, r)
	d.data = randomBytes(1, ringBytes) // a recycled file
	must(t, f.Append([][]byte{randomBytes(2, 100)}))
	d.before = func() error { d.before = nil; return syscall.EIO }
	for _, err := range []error{f.Flush(), f.Flush(), f.Append([][]byte{{1}})} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want EIO", err)
		}
	}
	f.Release()
	if _, err := f.ReadAt(d, make([]byte, 100), 0); err == nil || f.Evicted(100) {
		t.Error("the file's old bytes replace those that were lost")
	}
}

func TestCloseDuringAWrite(t *testing.T) {
	r, _ := newRing(t)
	f, d := create(t, r)
	want := randomBytes(1, ringBytes/2)
	must(t, f.Append([][]byte{want}))
	d.before = func() error { r.Close(); return nil }
	must(t, f.Flush())
	if !bytes.Equal(d.data, want) || !d.closed.Load() || r.mapping != nil {
		t.Error("want a complete write, a closed file and no mapping")
	}
	if f.Append([][]byte{{1}}) == nil {
		t.Error("a closed ring accepted an append")
	}
}

// The previous file is finished only after the next one has its first frame, so its partial last chunk cannot be evicted for that frame.
func TestAppendSkipsTheLastChunkOfAnUnfinishedFile(t *testing.T) {
	r, _ := newRing(t)
	previous, previousDisk := create(t, r)
	want := randomBytes(1, ringBytes-1)
	must(t, previous.Append([][]byte{want}))
	must(t, previous.Flush())
	var views []env.View
	for pos := int64(0); pos < ringBytes; pos += r.chunkSize {
		view, _ := previous.View(pos)
		views = append(views, view)
	}
	next, nextDisk := create(t, r)
	appended := make(chan error, 1)
	go func() { appended <- next.Append([][]byte{want}) }()
	testwait.Until(t, "the full chunks are evicted", func() bool { return previous.Evicted(ringBytes - r.chunkSize) })
	for _, view := range views {
		view.Pin.Unpin()
	}
	must(t, <-appended)
	must(t, checkRead(previous, previousDisk, want, 0, len(want)))
	must(t, checkRead(next, nextDisk, want, 0, len(want)))
}

func TestPinsDoNotEmptyTheRing(t *testing.T) {
	r := New(env.NewFakeClock(time.Unix(1e9, 0)), ringBytes, env.BlockSize)
	defer r.Close()
	f, _ := create(t, r)
	must(t, f.Append([][]byte{randomBytes(1, ringBytes)}))
	var views []env.View
	for pos := int64(0); pos < ringBytes; pos += r.chunkSize {
		view, _ := f.View(pos)
		views = append(views, view)
	}
	appended := make(chan error, 1)
	go func() { appended <- f.Append([][]byte{{1}}) }()
	testwait.Until(t, "the oldest chunk is evicted", func() bool { return f.Evicted(1) })
	for _, view := range views {
		view.Pin.Unpin()
	}
	if must(t, <-appended); f.Evicted(ringBytes / 2) {
		t.Error("one append has evicted half of the ring")
	}
}

func TestRingGrowsAheadOfAppends(t *testing.T) {
	r := New(env.NewFakeClock(time.Unix(1e9, 0)), 8*maxChunkSize, 1<<30)
	f, d := create(t, r)
	want := randomBytes(1, 10*maxChunkSize)
	must(t, f.Append([][]byte{want[:1]}))
	testwait.Until(t, "chunks are prepared", func() bool { return r.Bytes() == (1+warmChunks)*maxChunkSize })
	must(t, f.Append([][]byte{want[1:]}))
	must(t, checkRead(f, d, want, 0, len(want)))
	r.Close()
	testwait.Until(t, "the memory is unmapped", func() bool { return r.Bytes() == 0 })
}
