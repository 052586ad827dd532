package diskless

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestUploadsFollowIntervalAndSize(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		for n := range 100 {
			c.add(s, n, n+1)
			time.Sleep(100 * time.Millisecond)
		}
		s.Flush(t.Context())
		if n := c.puts.Swap(0); n != 41 {
			t.Errorf("%d uploads in 10 s", n)
		}
		if c.write(s, 0, 60); c.puts.Load() != 10 {
			t.Errorf("%d uploads for ten full objects", c.puts.Load())
		}
	})
}

func TestDeliveryKeepsOrderUnderSlowAndLostResponses(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		random := rand.New(rand.NewPCG(1, 2))
		faults := make([]objstore.Fault, 300)
		for i := range faults {
			faults[i] = objstore.Fault{Delay: time.Duration(random.IntN(900)) * time.Millisecond, Lost: i%20 == 3}
		}
		c.inject(faults...)
		c.write(c.service(), 0, 500)
		if len(c.errs) > 0 {
			t.Fatal(c.errs[0])
		}
		c.inject(objstore.Fault{})
		reader := c.service()
		for n := range 500 {
			c.expect(reader, n)
		}
	})
}

func TestHangingUploadIsHedged(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		c.inject(objstore.Fault{Delay: time.Hour}, objstore.Fault{})
		if c.write(c.service(), 0, 1); len(c.errs) > 0 {
			t.Fatal(c.errs[0])
		}
		c.expect(c.service(), 0)
	})
}

func TestOutageFailsWritesAndEndsWithoutThem(t *testing.T) {
	for _, fault := range []objstore.Fault{{Delay: time.Hour}, {Status: http.StatusForbidden}, {Lost: true}} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			s := c.service()
			c.inject(fault)
			c.write(s, 0, 100)
			c.add(s, 0, 1)
			if status := s.Status(); len(c.errs) != 101 || !errors.Is(c.errs[100], kafkaproto.ErrKafkaStorageError) || status.WriteErr == nil {
				t.Fatalf("%+v: %d errors, status %+v", fault, len(c.errs), status)
			}
			c.inject(objstore.Fault{})
			time.Sleep(uploadTimeout + maxProbeBackoff)
			if status := s.Status(); status.WriteErr != nil || status.PendingBytes != 0 {
				t.Fatalf("%+v: after the outage: %+v", fault, status)
			}
			c.write(s, 0, 1)
			c.expect(c.service(), 0)
		})
	}
}

func TestSlowStoreBoundsMemory(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.inject(objstore.Fault{Delay: 3 * time.Second})
		for n := range 200 {
			c.add(s, n, n+1)
			if pending := s.Status().PendingBytes; pending > s.o.MemoryBytes/4+11_000 {
				t.Fatalf("%d bytes are pending", pending)
			}
		}
		if s.Flush(t.Context()); len(c.errs) > 0 {
			t.Fatalf("one producer must be slowed down, not rejected: %v", c.errs[0])
		}
		var producers sync.WaitGroup
		for range 100 {
			producers.Go(func() { c.write(s, 0, 1) })
		}
		producers.Wait()
		// At most 25 batches fit into the writer, and 9 callers may wait.
		if n := len(c.errs); n < 66 || n > 80 || s.Status().WriteErr != errOverloaded {
			t.Errorf("%d of 100 producers were rejected, status %v", n, s.Status().WriteErr)
		}
	})
}

func TestBurstIsSlowedDownWithoutErrors(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.inject(objstore.Fault{Delay: 200 * time.Millisecond})
		var producers sync.WaitGroup
		for range 100 {
			producers.Go(func() { c.write(s, 0, 5) })
		}
		if producers.Wait(); len(c.references) != 500 {
			t.Errorf("%d batches were rejected: %v", len(c.errs), c.errs[0])
		}
	})
}

func TestSlowStoreDoesNotKeepTheMemoryOfOrdinaryTopics(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.inject(objstore.Fault{Delay: stallTime * 9 / 10})
		var producers sync.WaitGroup
		var blocked atomic.Int32
		for range 1000 {
			producers.Go(func() {
				blocked.Add(1)
				c.add(s, 0, 1)
				blocked.Add(-1)
			})
		}
		time.Sleep(8 * time.Second)
		if n := blocked.Load(); n > 9 {
			t.Errorf("%d callers hold 10 KB each", n)
		}
		producers.Wait()
		s.Flush(t.Context())

		rejected := len(c.errs)
		for range 50 {
			producers.Go(func() { c.write(s, 0, 1) })
		}
		if producers.Wait(); len(c.errs) != rejected {
			t.Errorf("%d batches of a later burst were rejected", len(c.errs)-rejected)
		}
	})
}

func TestAdmitRejectsExpiredEpochsAndFailedUploads(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.write(s, 0, 1)
		c.inject(objstore.Fault{Lost: true})
		for range 2 { // the second fails without an upload
			s.Add(t.Context(), batch(0), 0, func(references []byte, _ error) {
				if !errors.Is(s.Admit(references), ErrUnavailable) {
					t.Error("a failed upload was admitted")
				}
			})
			s.Flush(t.Context())
		}
		for epoch := uint32(1); epoch <= 3; epoch++ {
			c.epoch.Store(epoch)
			if err := s.Admit(c.references[0]); (err == nil) != (epoch < 3) {
				t.Errorf("epoch 1 in epoch %d: %v", epoch, err)
			}
		}
	})
}

func TestCongestedStoreGetsNoHedges(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.inject(objstore.Fault{Delay: time.Hour})
		c.write(s, 0, 1)
		c.inject(objstore.Fault{})
		time.Sleep(time.Minute)
		c.inject(objstore.Fault{Delay: 8 * time.Second})
		c.write(s, 0, 24) // until then, the slowness could be that of single requests
		c.references = nil
		synctest.Wait()
		c.puts.Store(0)
		c.write(s, 0, 24)
		if synctest.Wait(); len(c.references) != 24 || c.puts.Load() != 4 {
			t.Errorf("%d batches were written with %d uploads", len(c.references), c.puts.Load())
		}
	})
}

func TestThrottlingCostsOnlyLatency(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusTooManyRequests, http.StatusInternalServerError} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			s := c.service()
			c.inject(objstore.Fault{Status: status})
			time.AfterFunc(uploadTimeout-2*maxRetryBackoff, func() { c.inject(objstore.Fault{}) })
			if c.write(s, 0, 12); len(c.errs) > 0 || c.puts.Load() > 40 {
				t.Fatalf("status %d: %d uploads for two objects, errors %v", status, c.puts.Load(), c.errs)
			}
			for n := range 12 {
				c.expect(s, n)
			}
		})
	}
}

func TestOneStalledRequestDelaysNoWriteForLong(t *testing.T) {
	stall := []objstore.Fault{{Delay: time.Minute}, {}}
	for name, prepare := range map[string]func(*cluster, *Service){
		"after throttling": func(c *cluster, _ *Service) {
			c.inject(append(slices.Repeat([]objstore.Fault{{Status: http.StatusServiceUnavailable}}, 5), stall...)...)
		},
		"after a slow upload": func(c *cluster, s *Service) {
			c.inject(objstore.Fault{Status: http.StatusInternalServerError})
			time.AfterFunc(3*time.Second, func() { c.inject(objstore.Fault{}) })
			c.write(s, 0, 1)
			c.inject(stall...)
		},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			s := c.service()
			prepare(c, s)
			began := time.Now()
			if c.write(s, 1, 2); len(c.errs) > 0 || time.Since(began) > 4*time.Second {
				t.Errorf("%s: errors %v after %v", name, c.errs, time.Since(began))
			}
		})
	}
}

func TestOnlyABacklogShortensTheInterval(t *testing.T) {
	for age, want := range map[time.Duration]time.Duration{interval: interval, time.Second: interval / backlogSpeedup} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			c.bucket.SetNetwork(0, 0) // only the interval is measured
			s := c.service()
			c.write(s, 0, 1)
			c.write(s, 1, 2)
			began := time.Now()
			c.add(s, 2, 3)
			s.ProducerBlocked(kafkaproto.Timestamp(began.Add(-age).UnixMilli()))
			if s.Flush(t.Context()); time.Since(began) != want {
				t.Errorf("with records of the age %v, the upload took %v", age, time.Since(began))
			}
			if c.write(s, 3, 4); time.Since(began) != max(2*want, interval) {
				t.Errorf("with records of the age %v, the next upload ended after %v", age, time.Since(began))
			}
		})
	}
}

func TestGatheredReferencesKeepTheirOrder(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.write(s, 0, 1)
		var order []int
		gather := func(n int, references []byte) { s.Gather(references, func() { order = append(order, n) }) }
		if gather(0, nil); len(order) > 0 {
			t.Fatal("a small batch has not waited")
		}
		if gather(1, c.references[0]); len(order) < 2 {
			t.Fatal("a large batch has waited")
		}
		gather(2, nil)
		for n := range 7 { // they fill an object, which is uploaded at once
			s.Add(t.Context(), batch(n), 0, func([]byte, error) { order = append(order, 3) })
		}
		s.Flush(t.Context())
		gather(4, nil)
		time.Sleep(interval / gatherFraction)
		if synctest.Wait(); !slices.IsSorted(order) || len(order) != 11 {
			t.Errorf("the order is %v", order)
		}
	})
}
