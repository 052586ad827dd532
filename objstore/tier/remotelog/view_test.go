package remotelog

import (
	"bytes"
	"errors"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// limitedFS fails like a process at its open file limit.
type limitedFS struct {
	env.FS
	left atomic.Int32
}

type limitedFile struct {
	env.File
	fs *limitedFS
}

func (l *limitedFS) Open(name string) (env.File, error) {
	if l.left.Load() == 0 {
		return nil, syscall.EMFILE
	}
	l.left.Add(-1)
	f, err := l.FS.Open(name)
	return limitedFile{f, l}, err
}

func (f limitedFile) Close() error {
	f.fs.left.Add(1)
	return f.File.Close()
}

func TestCorruptCacheFileIsEvicted(t *testing.T) {
	machine := env.System()
	machine.FS = emptyDisk{env.NewMem()}
	reports := 0
	failed := func(kafkaproto.TopicPartition, string, error) { reports++ }
	c, err := newCache(&Options{Env: machine, Dir: "/cold", CacheBytes: 1 << 30, ChunkMemoryBytes: 1, Events: Events{Failed: failed}})
	must(t, err)
	const size, flipped = 3*sumBytes + 100, 3*sumBytes + 50
	buf := new([1 << 20]byte)
	must(t, c.put(chunkKey{"object", 0}, chunkOrigin{lead: &Lead{}}, buf, size, 0))
	v := c.view("object", 0)
	defer v.release()
	f, err := machine.FS.OpenReadWrite(v.chunks[0].name)
	must(t, err)
	_, err = f.WriteVAt([][]byte{{1}}, flipped)
	must(t, errors.Join(err, f.Close()))

	_, err = v.spans(10, 3*sumBytes)
	must(t, err)
	if _, err := v.spans(10, size); err == nil || reports != 1 || len(c.chunks) > 0 {
		t.Errorf("the read returned %v, with %d reports, and left %d chunks", err, reports, len(c.chunks))
	}
}

func TestUnsentResponsesKeepFewCacheFilesOpen(t *testing.T) {
	const objects, descriptors = 300, 100
	fs := &limitedFS{FS: emptyDisk{env.NewMem()}}
	machine := env.System()
	machine.FS = fs
	c, err := newCache(&Options{Env: machine, Dir: "/cold", CacheBytes: 1 << 30, ChunkMemoryBytes: 1})
	must(t, err)
	var views []*view
	var spans []env.Span
	var want []byte
	for i := range objects {
		name := strconv.Itoa(i)
		buf := chunkBuffers.Get().(*[1 << 20]byte)
		must(t, c.put(chunkKey{name, 0}, chunkOrigin{}, buf, copy(buf[:], name), 0))
		views = append(views, c.view(name, 0))
		want = append(want, name...)
	}
	if _, err := views[0].spans(0, 1); !env.IsNoDescriptor(err) || len(c.chunks) != objects {
		t.Errorf("without descriptors: %v, and %d chunks are left", err, len(c.chunks))
	}
	fs.left.Store(descriptors)
	for _, v := range views {
		some, err := v.spans(0, v.end)
		must(t, err)
		spans = append(spans, some...)
	}
	got := make([]byte, len(want))
	_, err = log.ReadOf(spans, 0, nil).ReadAt(got, 0)
	must(t, err)
	for _, v := range views {
		v.release()
	}
	if !bytes.Equal(got, want) || fs.left.Load() != descriptors || c.openFiles != 0 {
		t.Errorf("read %q; %d descriptors are left, and %d open", got, fs.left.Load(), c.openFiles)
	}
}
