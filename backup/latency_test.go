package backup

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// writeChunks writes a round of chunks that are each filled with their number.
func (s *pointStore) writeChunks(chunks, size int) {
	o := s.options()
	o.Interval = time.Second
	w := NewWriter(o)
	w.root = "C"
	r := round{w: w, ctx: s.Context(), at: 1}
	for i := range chunks {
		r.chunk.data = append(r.chunk.data, bytes.Repeat([]byte{byte(i)}, size)...)
		r.addPiece(piece{}, 0)
		s.check(r.put(false))
	}
	s.check(r.finish(0))
}

func TestBackupCopyAndRestoreUseManyConnections(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const chunks, size = 100, 256 << 10
		from, to := newPointStore(t), newPointStore(t)
		from.bucket.SetNetwork(50*time.Millisecond, size) // a second per chunk
		to.bucket.SetNetwork(50*time.Millisecond, size)
		began := time.Now()
		expectEightfold := func(step string) {
			if took := time.Since(began); took > chunks*time.Second/8 {
				t.Errorf("the %s took %v", step, took)
			}
			began = time.Now()
		}
		from.writeChunks(chunks, size)
		expectEightfold("backup")
		_, err := Copy(t.Context(), from.store, to.store, func(int64) {})
		to.check(err)
		expectEightfold("copy")
		c, err := listRoot(t.Context(), to.store, "C", nil)
		to.check(err)
		next := 0
		to.check(c.eachPiece(t.Context(), c.at(1), pieceReader{
			wants: func(_ chunkID, p *piece) bool { return p.Length > 0 },
			take: func(_ kafkaproto.TopicPartition, data []byte) error {
				if bytes.Count(data, []byte{byte(next)}) == size {
					next++
				}
				return nil
			},
		}))
		expectEightfold("restore")
		if next != chunks {
			t.Errorf("chunk %d is missing, changed or out of order", next)
		}
	})
}

// expectOrder makes the uploads of one object fail or wait for a while, and checks that another object follows it.
func (s *pointStore) expectOrder(first, second string, fault objstore.Fault) {
	until := time.Now().Add(10 * time.Second)
	s.bucket.SetFaults(func(call, name string) objstore.Fault {
		if call == "put" && name == second && s.bucket.Peek(first) == nil {
			s.Errorf("%s is written before %s", second, first)
		}
		if name == first && time.Now().Before(until) {
			return fault
		}
		return objstore.Fault{}
	})
	s.Cleanup(func() {
		if !slices.Contains(s.bucket.Names(""), second) {
			s.Errorf("%s was not written", second)
		}
	})
}

func TestRoundEndsAfterAChunkThatIsRetried(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newPointStore(t)
		s.expectOrder(chunkName("C", 1, 0, 2, false), chunkName("C", 1, 0, 5, true), objstore.Fault{Status: 500})
		s.writeChunks(5, 10)
	})
}

func TestConcurrentCopyKeepsTheDestinationRestorable(t *testing.T) {
	const manifest, late = "C/log/a/0/" + tier.ManifestName, "C/log/a/0/late"
	end := func(day int) string { return chunkName("C", onDay(day), 1, 0, true) }
	for _, c := range []struct {
		first, second string
		incremental   bool
	}{{late, manifest, false}, {manifest, end(2), true}, {end(2), end(3), true}, {end(2), clustersFolder + "C", false}} {
		testwait.Bubble(t, func(t *testing.T) {
			from, to := newPointStore(t), newPointStore(t)
			from.rounds("C", 1, 3, 1, 2)
			from.bucket.Poke(manifest, []byte("x"))
			from.bucket.SetFaults(func(_, name string) objstore.Fault {
				if strings.HasSuffix(name, tier.ManifestName) {
					from.bucket.Poke(late, []byte("x"))
				}
				return objstore.Fault{}
			})
			if c.incremental {
				to.rounds("C", 1, 1, 1, 2)
			}
			to.expectOrder(c.first, c.second, objstore.Fault{Delay: time.Second})
			_, err := Copy(t.Context(), from.store, to.store, func(int64) {})
			to.check(err)
		})
	}
}

func TestCopyAndVerifyDoNotWaitOncePerObject(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const count = 400
		from, to := newPointStore(t), newPointStore(t)
		for i := 1; i <= count; i++ {
			from.rounds("C", i, i, 1, 2)
			from.bucket.Poke(fmt.Sprintf("C/log/a/%d/%s", i, tier.ManifestName), []byte("x"))
		}
		began := time.Now()
		_, err := Copy(t.Context(), from.store, to.store, func(int64) {})
		to.check(err)
		v := to.verify()
		if took := time.Since(began); v.Chunks != 2*count || took > count*50*time.Millisecond/2 {
			t.Errorf("%d chunks in %v", v.Chunks, took)
		}
	})
}

func TestCopyIncludesAChunkThatItsListingHasMissed(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		from, to := newPointStore(t), newPointStore(t)
		from.writeChunks(3, 10)
		late := chunkName("C", 1, 0, 1, false)
		data := from.bucket.Peek(late)
		from.bucket.Poke(late, nil)
		from.bucket.SetFaults(func(call, _ string) objstore.Fault {
			if call == "get" {
				from.bucket.Poke(late, data)
			}
			return objstore.Fault{}
		})
		if _, err := Copy(t.Context(), from.store, to.store, func(int64) {}); err != nil || to.bucket.Peek(late) == nil {
			t.Errorf("copied %q: %v", to.bucket.Names(""), err)
		}
	})
}

func TestRepeatedCopyDoesNotWaitOncePerPoint(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		from, to := newPointStore(t), newPointStore(t)
		to.rounds("C", 1, 2, 1, 2)
		for _, step := range []struct{ last, failing, newest int }{{100, 90, 2}, {200, 90, 2}, {300, 299, 2}, {600, 0, 600}} {
			from.rounds("C", 1, step.last, 1, 2)
			to.bucket.SetFaults(func(_, name string) objstore.Fault {
				if name == chunkName("C", onDay(step.failing), 1, 0, true) {
					return objstore.Fault{Delay: time.Second, Status: 403}
				}
				return objstore.Fault{}
			})
			began := time.Now()
			_, err := Copy(t.Context(), from.store, to.store, func(int64) {})
			if took := time.Since(began); (err != nil) != (step.failing > 0) || took > 3*time.Second {
				t.Errorf("%+v: %v after %v", step, err, took)
			}
			c, err := openRoot(t.Context(), to.store, "C", nil)
			to.check(err)
			if p, err := c.Point(t.Context(), time.Time{}); err != nil || p.round != onDay(step.newest) || len(c.times) != step.newest {
				t.Errorf("%+v: %d points up to %v: %v", step, len(c.times), p.At, err)
			}
		}
	})
}
