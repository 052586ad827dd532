package remotelog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

func (w *world) tieredEnd() kafkaproto.Offset {
	t, _ := log.Carry(w.log).Tiered()
	return t.End
}

func TestTieredLogReadsBackUnchanged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		must(t, w.engine.Retain())
		if ends := w.log.Ends(); ends.Local != w.tieredEnd() || ends.Start != 0 {
			t.Errorf("the log has %+v, though the store has it up to %d", ends, w.tieredEnd())
		}
		for _, maxSize := range []int{1, 200_000, 1 << 20, 50 << 20} {
			got, next := w.read(0, maxSize)
			if next != w.tieredEnd() || !bytes.Equal(got, w.all[:len(got)]) || len(got) < 17<<20 {
				t.Fatalf("in pieces of %d bytes: %d bytes up to offset %d, and they are the same: %v", maxSize, len(got), next, bytes.Equal(got, w.all[:len(got)]))
			}
		}
		got, _ := w.read(1003, 1<<20)
		if first := kafkaproto.Batch(got).BaseOffset(); first != 1000 {
			t.Errorf("offset 1003 is in the batch at 1000, and %d came", first)
		}
	})
}

// Requests fail, are lost, are applied late or break off, and leaders change. In the end the store holds exactly the
// log, and no reader has seen anything else.
func TestStoreFaultsAndLeaderChangesLoseNothing(t *testing.T) {
	seeds := uint64(8)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		bubble.Run(t, fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t)
			var mu sync.Mutex
			rng := rand.New(rand.NewPCG(seed, 1))
			w.bucket.SetFaults(func(call, _ string) objstore.Fault {
				mu.Lock()
				defer mu.Unlock()
				switch rng.IntN(8) {
				case 0:
					return objstore.Fault{Status: 503}
				case 1:
					return objstore.Fault{Lost: true}
				case 2:
					return objstore.Fault{Late: time.Second}
				case 3:
					return objstore.Fault{Cut: 1_500_000}
				}
				return objstore.Fault{}
			})
			for i := range 4 {
				end := w.tieredEnd()
				w.fill((i + 1) * 5 << 20)
				w.eventually("more is in the store", func() bool { return w.tieredEnd() > end })
				must(t, w.engine.Retain())
				if i%2 == 0 {
					w.epoch++
					w.begin()
				}
			}
			w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
			w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
			w.eventually("no failure is remembered", func() bool {
				r, _, err := w.lead.Read(ReadRequest{Offset: 0, MaxBytes: 1})
				if r != nil {
					r.Release()
				}
				return err == nil && r != nil
			})
			if got, next := w.read(0, 1<<20); next != w.tieredEnd() || !bytes.Equal(got, w.all[:len(got)]) {
				t.Errorf("%d bytes up to %d came back, and they are the same: %v", len(got), next, bytes.Equal(got, w.all[:len(got)]))
			}
		})
	}
}

// Records that retention and DeleteRecords remove from the log are deleted from the store after the delete delay.
func TestDeletedRecordsAreDeletedFromStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		objects := len(w.bucket.Names(""))
		must(t, w.log.AdvanceStart(700))
		w.eventually("the first two objects are gone", func() bool { return len(w.bucket.Names("")) == objects-2 })
		w.lead.Configure(Settings{Copy: true, Retention: tier.Retention{Time: -1, Bytes: 7 << 20}, LocalRetention: -1})
		w.eventually("retention has moved the log's start", func() bool { return w.log.Ends().Start > 1000 })
		w.eventually("its objects are gone, too", func() bool { return len(w.bucket.Names("")) == objects-4 })
		start := w.log.Ends().Start
		if got, _ := w.read(start, 1<<20); kafkaproto.Batch(got).BaseOffset() != start {
			t.Errorf("the log begins at %d, and %d was read", start, kafkaproto.Batch(got).BaseOffset())
		}
	})
}

// After an unclean election the leader may lack records that were committed and uploaded.
func TestLeaderAdoptsMissingTieredRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		end := w.tieredEnd()
		w.c.Close()
		must(t, w.log.Truncate(400))
		w.epoch++
		w.begin()
		w.eventually("the leader may append", func() bool { return w.lead.Ready() })
		if ends := w.log.Ends(); ends.Next != end || ends.Start != 0 {
			t.Fatalf("the log has %+v, and the store has it up to %d", ends, end)
		}
		if got, next := w.read(0, 1<<20); next != end || !bytes.Equal(got, w.all[:len(got)]) {
			t.Errorf("%d bytes up to offset %d are there, and they are the same: %v", len(got), next, bytes.Equal(got, w.all[:len(got)]))
		}
	})
}

func TestLeaderOfEmptyLogMayAppendImmediately(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		time.Sleep(60 * time.Millisecond)
		if !w.lead.Ready() {
			t.Error("the leader is not ready after one request")
		}
	})
}

func TestRecordsAreFoundByTimeInTheStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		first := kafkaproto.Batch(w.all).BaseTimestamp()
		for _, c := range []struct {
			after kafkaproto.Timestamp
			want  kafkaproto.Offset
		}{{-5, 0}, {0, 0}, {1, 5}, {100, 500}, {333, 1665}} {
			found, ok, err := w.lead.FindTime(t.Context(), first+c.after, w.tieredEnd())
			if err != nil || !ok || found.Offset != c.want || found.Timestamp != max(first+c.after, first) {
				t.Errorf("%d ms after the first record: %+v, %v, %v, want offset %d", c.after, found, ok, err, c.want)
			}
		}
		if found, ok, err := w.lead.FindTime(t.Context(), first+333, 1600); ok || err != nil {
			t.Errorf("below offset 1600: %+v, %v", found, err)
		}
	})
}

// The log may start in the middle of an object, and after an unclean election an object may contain records that are
// not part of the log.
func TestOnlyRecordsOfTheLogAreFoundByTimeInTheStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		w.lead.Close() // freezes the view
		cut := *w.lead.view.Load()
		cut.Objects = slices.Clone(cut.Objects)
		second := cut.Objects[1].First
		cut.Objects[0].Next = second - 20
		w.lead.view.Store(&cut)
		first := kafkaproto.Batch(w.all).BaseTimestamp()
		for _, c := range []struct {
			start kafkaproto.Offset
			after kafkaproto.Timestamp
			want  kafkaproto.Offset
		}{{0, kafkaproto.Timestamp(second/5 - 2), second}, {102, 0, 102}, {102, 30, 150}, {second + 101, 5, second + 101}} {
			must(t, w.log.AdvanceStart(c.start))
			if found, ok, err := w.lead.FindTime(t.Context(), first+c.after, w.tieredEnd()); err != nil || !ok || found.Offset != c.want {
				t.Errorf("%+v: %+v, %v, %v", c, found, ok, err)
			}
		}
	})
}

// Tiering is disabled for a topic, and immediately enabled again.
func TestForgetKeepsLaterUploads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		before := w.bucket.Names("")
		w.lead.Close()
		w.c.Forget(logID, w.epoch)
		must(t, log.Carry(w.log).Forget())
		w.lead = w.c.Lead(source{w}, w.epoch, Settings{Copy: true, Retention: tier.Retention{Time: -1, Bytes: -1}, LocalRetention: -1})
		w.eventually("the log is in the store again", func() bool { return w.tieredEnd() > 1800 })
		for _, name := range w.bucket.Names("") {
			if slices.Contains(before, name) && !strings.HasSuffix(name, "/manifest") {
				t.Errorf("%s is still there", name)
			}
		}
		if got, next := w.read(w.log.Ends().Start, 1<<20); next != w.tieredEnd() || !bytes.HasSuffix(w.all, got) && !bytes.Contains(w.all, got) {
			t.Errorf("%d bytes up to %d are there", len(got), next)
		}
	})
}

// The response to an upload is lost, and a producer writes before the retry, so the retry would have a different
// footer.
func TestUploadWithLostResponseUsesStoredObject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var lost atomic.Int32
		w.bucket.SetFaults(func(call, name string) objstore.Fault {
			return objstore.Fault{Lost: call == "put" && !strings.HasSuffix(name, tier.ManifestName) && lost.Add(1) == 1}
		})
		append1 := func(producer kafkaproto.ProducerID) {
			b := kafkaproto.NewBuilder()
			b.ProducerID, b.ProducerEpoch, b.BaseSequence = producer, 0, 0
			b.Append(kafkaproto.Record{Value: []byte("x")})
			batch, err := b.Batch()
			must(t, err)
			done := make(chan error, 1)
			_, err = w.log.Append(log.Append{Data: batch, Epoch: w.epoch, Done: func(err error) { done <- err }})
			must(t, err)
			must(t, <-done)
			w.all = append(w.all, batch...)
		}
		append1(1)
		append1(2)
		w.fill(segmentBytes * 3 / 2)
		w.eventually("an object is there, and nobody knows", func() bool { return lost.Load() > 0 })
		b := kafkaproto.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = 1, 0, 1
		b.Append(kafkaproto.Record{Value: []byte("y")})
		batch, err := b.Batch()
		must(t, err)
		_, err = w.log.Append(log.Append{Data: batch, Epoch: w.epoch})
		must(t, err)
		w.eventually("the manifest names it", func() bool { return w.tieredEnd() > 0 })
		if got, next := w.read(0, 1<<20); next != w.tieredEnd() || !bytes.Equal(got, w.all[:len(got)]) {
			t.Errorf("%d bytes up to %d came back, and they are the same: %v", len(got), next, bytes.Equal(got, w.all[:len(got)]))
		}
	})
}

func TestVerifyReportsMissingAndCorruptObjects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		verify := func(deep bool, want ...string) {
			t.Helper()
			v, err := Verify(t.Context(), w.bucket.Store("", objstore.Options{Env: w.env(), Attempts: 1}), deep, func(int64) {})
			must(t, err)
			if v.Logs != 1 || v.Objects != 6 || v.Unnamed != 0 || len(v.Problems) != len(want) {
				t.Fatalf("deep %v: %+v", deep, v)
			}
			for i, text := range want {
				if !strings.Contains(v.Problems[i], text) {
					t.Errorf("%s, want %q", v.Problems[i], text)
				}
			}
		}
		verify(true)
		names := w.bucket.Names("")
		whole := w.bucket.Peek(names[1])
		flipped := bytes.Clone(whole)
		flipped[1<<20] ^= 4
		w.bucket.Poke(names[1], flipped)
		verify(false)
		verify(true, "corrupt: the CRC of the object's chunk 1 does not match")
		w.bucket.Poke(names[1], whole[:len(whole)-1])
		w.bucket.Poke(names[3], nil)
		verify(false, "corrupt: size is", "are lost: there is no such object")
	})
}

func TestUploadsRespectRateLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.c.SetLimits(Limits{Copiers: 2, Readers: 2, Clerks: 2, CopyRate: 1 << 20})
		w.fill(20 << 20)
		began := w.clock.Now()
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		if took := w.clock.Now().Sub(began); took < 15*time.Second || took > 40*time.Second {
			t.Errorf("18 MB took %v at 1 MiB a second", took)
		}
	})
}

func TestDeletedTopicsAreSweptAfterAWeek(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(8 << 20)
		w.eventually("objects are in the store", func() bool { return w.tieredEnd() > 0 })
		w.lead.Close()
		w.c.copiers.close() // waits for uploads in flight
		w.c.manifestWorkers.close()
		w.c.metadataWorkers.close()
		objects := len(w.bucket.Names(""))
		left := func(exists bool) int {
			must(t, w.c.Sweep(t.Context(), func(id kafkaproto.TopicID) bool { return exists && id == logID.Topic }))
			return len(w.bucket.Names(""))
		}
		for _, step := range []struct {
			days   int
			exists bool
			left   int
		}{{0, false, objects + 1}, {6, false, objects + 1}, {2, true, objects}, {0, false, objects + 1}, {6, false, objects + 1}, {2, false, 0}} {
			w.clock.skip(time.Duration(step.days) * 24 * time.Hour)
			if n := left(step.exists); n != step.left {
				t.Fatalf("%+v: %d objects are left", step, n)
			}
		}
	})
}

func TestDeletedTopicsAreKeptForRestores(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.c.o.DeleteDelay = 20 * 24 * time.Hour
		w.lead.Close()
		_, err := w.c.o.Store.Put(t.Context(), w.c.path(logID, tier.ManifestName), strings.NewReader("x"), objstore.Absent)
		must(t, err)
		for _, left := range []int{2, 2, 0} {
			must(t, w.c.Sweep(t.Context(), func(kafkaproto.TopicID) bool { return false }))
			if n := len(w.bucket.Names("")); n != left {
				t.Errorf("%v after it was noted %d objects are left, want %d", time.Until(w.clock.Now()), n, left)
			}
			w.clock.skip(10 * 24 * time.Hour)
		}
	})
}

func TestReadsReportUnreachableStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(8 << 20)
		w.eventually("both complete segments are in the store", func() bool { return w.tieredEnd() > 600 })
		w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Status: 403} })
		w.epoch++
		w.begin()
		w.eventually("a reader hears of it", func() bool {
			_, _, err := w.lead.Read(ReadRequest{Offset: 0, MaxBytes: 1})
			return err != nil && strings.Contains(err.Error(), "403")
		})
		w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
		w.eventually("the store answers again", func() bool { return w.lead.view.Load() != nil })
		if got, next := w.read(0, 1<<20); next != w.tieredEnd() || !bytes.Equal(got, w.all[:len(got)]) {
			t.Errorf("%d bytes up to %d came back", len(got), next)
		}
	})
}

func TestWaitingSegmentsAreCounted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.bucket.SetFaults(func(call, name string) objstore.Fault {
			if call == "put" && !strings.HasSuffix(name, tier.ManifestName) {
				return objstore.Fault{Status: 503}
			}
			return objstore.Fault{}
		})
		w.fill(20 << 20)
		end := kafkaproto.Offset(0)
		for { // the segments that are complete
			next, _, complete, err := log.Carry(w.log).SegmentEnd(end, &log.Bookmark{})
			must(t, err)
			if !complete {
				break
			}
			end = next
		}
		waits := uint64(log.Carry(w.log).SizeFrom(0) - log.Carry(w.log).SizeFrom(end))
		w.eventually("what is complete counts as waiting", func() bool {
			s := w.lead.Stock()
			return s.WaitingBytes == waits && s.WaitingSegments > 2 && s.Objects == 0
		})
		w.eventually("a copy fails", func() bool { return w.traffic.FailedCopies.Load() > 0 && w.traffic.CopiedBytes.Load() == 0 })
		w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
		w.eventually("nothing waits any more", func() bool { s := w.lead.Stock(); return s.WaitingBytes == 0 && s.Bytes > waits })
		if s := w.lead.Stock(); s.Bytes != w.traffic.CopiedBytes.Load() {
			t.Errorf("%d bytes were copied, and the store has %d", w.traffic.CopiedBytes.Load(), s.Bytes)
		}
	})
}

func TestLaggingLogCatchesUpWithoutPauses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(40 << 20)
		segments, _, err := log.Carry(w.log).Complete(0, &log.Bookmark{})
		must(t, err)
		if segments < 10 {
			t.Fatalf("there are %d segments", segments)
		}
		w.eventually("the first object is in the store", func() bool { return len(w.bucket.Names("")) > 0 })
		time.Sleep(reconcileInterval * 3 / 4)
		if n := len(w.bucket.Names("")); n < segments {
			t.Errorf("%d of %d segments are uploaded before the next tick", n, segments)
		}
	})
}

// Two replicas may disagree about the epochs of the same records. The store must keep the records that the new leader
// has deleted locally.
func TestRemoteOnlyRecordsAreNeverTruncated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(20 << 20)
		w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
		must(t, w.engine.Retain())
		stored, _ := log.Carry(w.log).Tiered()
		must(t, log.Carry(w.log).Take(stored, []log.EpochStart{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 500}}))
		w.epoch = 3
		w.begin()
		w.fill(30 << 20)
		w.eventually("the new leader has uploaded", func() bool { return w.tieredEnd() > 2600 })
		if got, _ := w.read(0, 1<<20); !bytes.Equal(got, w.all[:len(got)]) {
			t.Errorf("the %d bytes in the store are not the log", len(got))
		}
	})
}

// A consumer of many partitions acts as many readers. The prefetch for one must not evict the unread chunks of the
// others.
func TestManyReadersFetchNothingTwice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const readers = 20 // each reads one object, and prefetches the next
		w := newWorld(t)
		// If the store is faster than the readers, the chunks that do not fit in memory wait on disk.
		w.c.cache.disk.maxSize = 4 * readers * segmentBytes
		w.fill((2*readers + 1) * segmentBytes)
		var objects []tier.Object
		w.eventually("all is uploaded", func() bool {
			if view := w.lead.view.Load(); view != nil {
				objects = view.Objects
			}
			return len(objects) >= 2*readers
		})
		var next, ends [readers]kafkaproto.Offset
		maxSize := uint64(0)
		for i := range readers {
			next[i], ends[i] = objects[2*i].First, objects[2*i].Next
			maxSize += uint64(objects[2*i].Size + objects[2*i+1].Size)
		}
		w.eventually("all have read", func() bool {
			done := true
			for i := range next {
				if next[i] >= ends[i] {
					continue
				}
				r, _, err := w.lead.Read(ReadRequest{Offset: next[i], MaxBytes: 200_000, MinOneBatch: true})
				must(t, err)
				done = false
				if r != nil {
					next[i] = r.Next
					r.Release()
				}
			}
			return done
		})
		if fetched := w.traffic.FetchedBytes.Load(); fetched > maxSize {
			t.Errorf("%d MiB were fetched of objects that have %d", fetched>>20, maxSize>>20)
		}
	})
}

func TestSeekDoesNotWaitOncePerObjectWithoutTimestamps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const untimed = 100
		w := newWorld(t)
		w.log.SetConfig(log.LogConfig{SegmentBytes: 1000, Tiered: true})
		for _, at := range append(slices.Repeat([]kafkaproto.Timestamp{kafkaproto.NoTimestamp}, untimed), 7, 8, 9) {
			b := kafkaproto.NewBuilder()
			b.Append(kafkaproto.Record{Timestamp: at, Value: make([]byte, 900)})
			batch, err := b.Batch()
			must(t, err)
			_, err = w.log.Append(log.Append{Data: batch, Epoch: w.epoch})
			must(t, err)
		}
		time.Sleep(2 * time.Minute)
		w.begin() // without cached footers
		w.eventually("the manifest is read", w.lead.Ready)
		began := time.Now()
		found, ok, err := w.lead.FindTime(t.Context(), 5, w.tieredEnd())
		if took := time.Since(began); !ok || found.Offset != untimed || took > time.Second || w.lead.Manifest().Count() < untimed {
			t.Errorf("found %+v among %d objects in %v: %v", found, w.lead.Manifest().Count(), took, err)
		}
	})
}
