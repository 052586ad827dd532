package diskless

import (
	"bytes"
	"encoding/hex"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestReadersShareOneDownload(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		uploader, other := c.service(), c.service()
		c.write(uploader, 0, 6)
		c.inject(objstore.Fault{Delay: time.Second})
		var readers sync.WaitGroup
		for n := range 60 {
			readers.Go(func() { c.expect(uploader, n%6) })
			readers.Go(func() { c.expect(other, n%6) })
		}
		if readers.Wait(); c.gets.Load() != 1 {
			t.Errorf("%d downloads", c.gets.Load())
		}
	})
}

// Each pass reads one batch of every object, as the tiered upload of one partition does.
func TestBacklogAboveMemoryIsNotDownloadedForEachPartition(t *testing.T) {
	const partitions, objects = 6, 30
	for cacheBytes, maxFactor := range map[int64]int64{4 << 20: 1, 0: maxWholeDownloads + 1} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			c.write(c.service(), 0, partitions*objects)
			s := c.service(func(o *Options) { o.CacheBytes = cacheBytes })
			c.inject(objstore.Fault{Delay: time.Millisecond})
			for n := range partitions * objects {
				c.expect(s, n%objects*partitions+n/objects)
			}
			if got := c.downloaded.Load(); got > maxFactor*partitions*objects*10_100 {
				t.Errorf("with a disk cache of %d bytes, %d were downloaded", cacheBytes, got)
			}
			if status := s.Status(); status.CacheMemoryBytes > s.o.MemoryBytes*3/8 || status.CacheDiskBytes > cacheBytes {
				t.Errorf("the cache exceeds its limits: %+v", status)
			}
			s.Evict(2)
			synctest.Wait()
			if files, _ := s.o.Env.FS.List("/cache"); len(files) > 0 || s.Status().CacheMemoryBytes > 0 {
				t.Errorf("after the eviction: files %v, status %+v", files, s.Status())
			}
		})
	}
}

func TestFaultyCacheFilesAreReadFromStore(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service(func(o *Options) { o.CacheBytes = 4 << 20 })
		for n := 0; n < 120; n += 6 {
			c.write(s, n, n+6)
		}
		synctest.Wait()
		fs := s.o.Env.FS
		if err := errors.Join(fs.Remove("/cache/1"), fs.WriteFileAtomic("/cache/2", nil), fs.WriteFileAtomic("/cache/3", make([]byte, 1<<16))); err != nil {
			t.Fatal(err)
		}
		for n := range 120 {
			c.expect(s, n)
		}
	})
}

func TestCorruptionAffectsOnlyItsBatchUntilRepaired(t *testing.T) {
	for _, corrupt := range []func([]byte) []byte{
		func(b []byte) []byte { return b[:len(b)-1000] },
		func(b []byte) []byte { return append(b[:len(b)-len(batch(1))], batch(7)...) },
	} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			c.write(c.service(), 0, 2)
			name := c.bucket.Names("root/")[0]
			intact := c.bucket.Peek(name)
			c.bucket.Poke(name, corrupt(bytes.Clone(intact)))
			s := c.service()
			got, _, err := s.Await(t.Context(), nil, bytes.Join(c.references, nil))
			if !errors.Is(err, ErrUnavailable) || !bytes.Equal(got, batch(0)) || s.Status().ReadErr == nil {
				t.Fatalf("%d bytes, error %v", len(got), err)
			}
			c.expect(s, 0)
			c.bucket.Poke(name, intact)
			time.Sleep(downloadBackoff)
			if c.expect(s, 1); s.Status().ReadErr != nil {
				t.Error(s.Status().ReadErr)
			}
		})
	}
}

func TestResolvedBatchHasAppendTimeOfReference(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.write(s, 0, 1)
		stored, want := kafkaproto.Batch(c.references[0]), batch(0)
		if !s.SameBatch(stored, want) || s.SameBatch(stored, batch(1)) {
			t.Error("SameBatch is wrong without an append time")
		}
		stored.StampLogAppendTime(77)
		want.StampLogAppendTime(77)
		if got, _ := s.Resolve(nil, stored); !bytes.Equal(got, want) || !s.SameBatch(stored, want) || s.SameBatch(stored, batch(0)) {
			t.Error("the batch with an append time differs")
		}
	})
}

func TestStoredFormat(t *testing.T) {
	r := reference{in: extent{wal: objectID{7, [6]byte{0, 2, 3, 4, 5, 6}}, size: 512}, position: 8, length: 256, crc: 0xabcdef01}
	const want = "01" + "00000008" + "00000100" + "abcdef01" + "00000200" + "00000007" + "000203040506"
	if got := hex.EncodeToString(r.appendTo(nil)); got != want || r.in.name() != "wal/0000000007-000203040506" {
		t.Errorf("the reference to %s is %s", r.in.name(), got)
	}
	for _, name := range []string{r.in.name(), "wal/7-000203040506", "wal/0000000007-000203040506.bak", "0000000007-000203040506", "wal/notes"} {
		if epoch, ok := EpochOf(name); ok != (name == r.in.name()) || ok && epoch != 7 {
			t.Errorf("EpochOf(%s) = %d, %v", name, epoch, ok)
		}
	}
}

func FuzzReference(f *testing.F) {
	b := batch(0)
	f.Add(TieredReferences(b, "log/object", 72)[kafkaproto.BatchHeaderLen:])
	f.Add(referencesTo(b, extent{size: 1 << 20}, 8)[kafkaproto.BatchHeaderLen:])
	f.Fuzz(func(t *testing.T, body []byte) {
		stored := kafkaproto.Batch(kafkaproto.AppendReference(nil, b, body))
		if r, err := decode(stored); err == nil && !bytes.Equal(r.appendTo(nil), body) {
			t.Errorf("%x decodes as %+v", body, r)
		}
		if stored.Validate(kafkaproto.ValidateOptions{Internal: true}) == nil {
			t.Error("a reference passes validation")
		}
	})
}
