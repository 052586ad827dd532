package backup

import (
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// chunks writes a round with a chunk for each piece.
func (s *pointStore) chunks(day int, node int32, pieces ...piece) {
	s.check(s.store.Delete(s.Context(), chunkName("C", onDay(day), node, 0, true)))
	for seq := range pieces {
		data, err := (&builder{pieces: pieces[seq : seq+1]}).bytes(nil)
		s.check(err)
		s.bucket.Poke(chunkName("C", onDay(day), node, seq, seq == len(pieces)-1), data)
	}
}

func TestMonitoringKeepsOneChunkOfEachOldRound(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newPointStore(t)
		s.rounds("C", 1, 40, 1, 2)
		var incomplete piece
		incomplete.setKind(kindIncomplete)
		for day := 1; day <= 40; day++ {
			pieces := []piece{{}, {}, roundSummary{metadata: onDay(1), oldest: onDay(day)}.piece()}
			if day > 30 {
				pieces[1] = incomplete
			}
			s.chunks(day, 2, pieces...)
		}
		watcher := pointWatcher{o: s.options()}
		s.check(watcher.check(t.Context(), timeOf(onDay(41))))
		if kept := len(watcher.catalog.at(onDay(5))); watcher.newest != onDay(30) || kept != 2 {
			t.Errorf("the newest point is of day %d, and the catalog has %d chunks of two rounds", watcher.newest/onDay(1), kept)
		}
		s.sweep(onDay(40), true)
		names := s.bucket.Names("")
		if slices.Contains(names, chunkName("C", onDay(5), 2, 1, false)) || !slices.Contains(names, chunkName("C", onDay(30), 2, 1, false)) {
			t.Errorf("the sweep has left %q", names)
		}
	})
}

func TestRoundsDoNotWaitForTheSweep(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newPointStore(t)
		s.age(5*time.Hour, time.Minute)
		var sweeps atomic.Int64
		s.bucket.SetFaults(func(call, name string) (f objstore.Fault) {
			if call == "list" && name == "C"+folder {
				sweeps.Add(1)
				f.Delay = 4 * time.Second
			}
			return f
		})
		n := s.startWriters(time.Second, time.Hour)[0]
		time.Sleep(20*time.Second + time.Second/2)
		if rounds, failures := n.take(); rounds != 20 || sweeps.Load() != 1 || len(failures) > 0 {
			t.Errorf("%d rounds and %d sweeps, with the failures %v", rounds, sweeps.Load(), failures)
		}
	})
}

// BenchmarkCatalogOfADay reports the memory for listing three nodes that each copy 2.7 TB a day, in chunks of 8 MiB. Run it with -benchtime 1x.
func BenchmarkCatalogOfADay(b *testing.B) {
	const chunks = 38
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / 1e6
	}
	for unit, briefBefore := range map[string]kafkaproto.Timestamp{"command-MB": 0, "node-MB": onDay(1)} {
		before := heap()
		c := newCatalog(nil, "abcdefghijklmnopqrstuv", nil)
		c.briefBefore = briefBefore
		for at := onDay(0); at < onDay(1); at += 10_000 {
			for i := range 3 * chunks {
				c.add(objstore.Object{Name: chunkName(c.root, at, int32(i/chunks), i%chunks, i%chunks == chunks-1)})
			}
		}
		b.ReportMetric(heap()-before, unit)
		runtime.KeepAlive(c)
	}
}
