package remotelog

import (
	"bytes"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

// uploadObjects returns the first objects of a log that it fills.
func (w *world) uploadObjects(count int) (objects []tier.Object) {
	w.fill(count*segmentBytes + 100_000)
	w.eventually("all is uploaded", func() bool {
		if view := w.lead.view.Load(); view != nil {
			objects = view.Objects
		}
		return len(objects) >= count
	})
	return objects[:count]
}

// readOnce repeats a read until its downloads have ended, as has its read-ahead. The result is empty if the batches were not downloaded.
func (w *world) readOnce(at kafkaproto.Offset, maxBytes int, download Download) (data []byte, next kafkaproto.Offset) {
	for range 4 { // the footer, two chunks, and the read
		r, _, err := w.lead.Read(ReadRequest{Offset: at, MaxBytes: maxBytes, MinOneBatch: true, Download: download})
		must(w.t, err)
		w.c.readers.all.Wait()
		if r != nil {
			defer r.Release()
			data, err = r.Append(nil)
			must(w.t, err)
			return data, r.Next
		}
	}
	return nil, at
}

func TestReplayWithLessThanAChunkPerReader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const readers = 16
		w := newWorld(t)
		objects := w.uploadObjects(readers)
		for name, c := range map[string]struct {
			memory, disk int64
			maxRatio     float64
		}{"memory": {10 << 20, 0, 1.05}, "disk": {0, 10 << 20, 1.05}, "both": {2 << 20, 8 << 20, 1.05}, "no cache": {0, 0, 3}} {
			t.Log(name)
			w.traffic.FetchedBytes.Store(0)
			cache := w.c.cache
			clear(cache.seen)
			cache.memory.maxSize = c.memory
			cache.disk.maxSize = c.disk
			var got [readers][]byte
			var next [readers]kafkaproto.Offset
			for range 10 {
				for i, o := range objects {
					if next[i] < o.Next {
						var data []byte
						data, next[i] = w.readOnce(max(next[i], o.First), 1<<20, DownloadNow)
						got[i] = append(got[i], data...)
					}
					if cache.memory.overfull() || cache.disk.size > max(c.disk, segmentBytes) {
						t.Fatalf("%d bytes are in memory, and %d on disk", cache.memory.size, cache.disk.size)
					}
				}
			}
			all := bytes.Join(got[:], nil)
			if next[readers-1] != objects[readers-1].Next || !bytes.HasPrefix(w.all, all) {
				t.Fatal("the readers got other records")
			}
			if ratio := float64(w.traffic.FetchedBytes.Load()) / float64(len(all)); ratio > c.maxRatio {
				t.Errorf("%.2f bytes were downloaded per byte", ratio)
			}
			cache.close()
			if files, _ := w.fs.List(cache.dir); len(files) > 0 || cache.unread != 0 || cache.memory.size != 0 || cache.disk.size != 0 {
				t.Errorf("left are the files %v, %d unread bytes, %d in memory and %d on disk", files, cache.unread, cache.memory.size, cache.disk.size)
			}
		}
	})
}

func TestReadAheadStopsAtUnreadChunksUntilTheyAreAbandoned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.c.cache.memory.maxSize = 0
		w.c.cache.disk.maxSize = 2 << 20
		objects := w.uploadObjects(4)
		expect := func(object int, download Download, want bool) {
			t.Helper()
			if data, _ := w.readOnce(objects[object].First, 1, download); (len(data) > 0) != want {
				t.Errorf("got %d bytes", len(data))
			}
		}
		expect(0, DownloadNothing, false)
		expect(0, DownloadAhead, true)
		expect(1, DownloadAhead, false)
		expect(2, DownloadNow, true)
		expect(0, DownloadNothing, true)
		w.clock.skip(abandonedAfter)
		expect(1, DownloadAhead, true)

		// Its chunk stays while its reader fetches, and soon gives way to a waiting reader afterwards.
		for range 2 * maxShortages {
			time.Sleep(time.Second)
			expect(1, DownloadNothing, true)
			expect(3, DownloadAhead, false)
		}
		for range maxShortages + expiryInterval/time.Second {
			time.Sleep(time.Second)
			w.readOnce(objects[3].First, 1, DownloadAhead)
		}
		expect(3, DownloadAhead, true)
	})
}

func TestSecondReaderOfATrimmedChunk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.c.cache.memory.maxSize = 0
		w.c.cache.disk.maxSize = 3 << 19
		objects := w.uploadObjects(2)
		first, next := w.readOnce(0, 800_000, DownloadNow)
		w.readOnce(objects[1].First, 1, DownloadNow)
		if start, _ := w.readOnce(0, 1, DownloadNothing); start != nil {
			t.Fatal("the chunk was not trimmed")
		}
		if rest, _ := w.readOnce(next, 1, DownloadNothing); len(rest) == 0 || !bytes.HasPrefix(w.all[len(first):], rest) {
			t.Error("its unread end was not kept")
		}
		if again, _ := w.readOnce(0, 800_000, DownloadNow); !bytes.Equal(again, first) {
			t.Error("its start was not downloaded again")
		}
	})
}

func TestDiscardedReadIsRepeatedFromTheCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.c.cache.memory.maxSize = 3 << 19
		objects := w.uploadObjects(2)
		first, _ := w.readOnce(0, 900_000, DownloadNow)
		w.readOnce(objects[1].First, 1, DownloadNow)
		if again, _ := w.readOnce(0, 900_000, DownloadNothing); !bytes.Equal(again, first) {
			t.Error("the bytes were evicted")
		}
	})
}
