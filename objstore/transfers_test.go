package objstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// inVirtualTime runs a test with a bucket that has the default latency and bandwidth.
func inVirtualTime(t *testing.T, test func(t *testing.T, m *Mem, s *Store)) {
	testwait.Bubble(t, func(t *testing.T) {
		m := NewMem(env.System().Clock)
		test(t, m, m.Store("", Options{Env: env.System(), Attempts: 4}))
	})
}

func TestEachOverlapsABoundedNumberOfRequests(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *Mem, s *Store) {
		began := time.Now()
		err := Each(t.Context(), slices.Values(slices.Repeat([]string{"a"}, 10*maxTransfers)), s.Delete)
		if took := time.Since(began); err != nil || took != 10*memLatency {
			t.Errorf("took %v, want ten round trips: %v", took, err)
		}
	})
}

func TestResultsAreUsedInOrderWithinTheMemoryLimit(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		transfers := NewTransfers(t.Context(), 10)
		var held atomic.Int64
		var used []int
		for i, size := range []int64{4, 4, 2, 4, 25, 1, 9} {
			transfers.GoInOrder(size, func(context.Context) error {
				if now := held.Add(size); now > max(10, size) {
					t.Errorf("%d bytes are held", now)
				}
				time.Sleep(time.Duration(10-i) * time.Second)
				return nil
			}, func() error {
				held.Add(-size)
				used = append(used, i)
				return nil
			})
		}
		if err := transfers.Wait(); err != nil || len(used) != 7 || !slices.IsSorted(used) {
			t.Errorf("used %v: %v", used, err)
		}
	})
}

func TestFirstErrorEndsAllTransfers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		transfers := NewTransfers(t.Context(), 0)
		for i := range 2 * maxTransfers {
			transfers.GoInOrder(0, func(ctx context.Context) error {
				if i == 3 {
					return errBroken
				}
				<-ctx.Done()
				return nil
			}, func() error {
				t.Errorf("result %d was used", i)
				return nil
			})
		}
		wantError(t, transfers.Wait(), errBroken)
	})
}

func TestReadDoesNotWaitForBulkRequests(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, m *Mem, s *Store) {
		for range 3 {
			go func() { _ = Each(t.Context(), slices.Values(slices.Repeat([]string{"a"}, 1000)), s.Delete) }()
		}
		synctest.Wait()
		began := time.Now()
		_, err := s.Get(t.Context(), "b", 0, -1, io.Discard)
		if took := time.Since(began); !errors.Is(err, ErrNotFound) || took != memLatency {
			t.Errorf("took %v, want one round trip: %v", took, err)
		}
	})
}

func TestReadsDoNotStarveBulkRequests(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, m *Mem, s *Store) {
		for range 1000 {
			go func() { _, _ = s.Get(t.Context(), "b", 0, -1, io.Discard) }()
		}
		synctest.Wait()
		began := time.Now()
		err := Each(t.Context(), slices.Values([]string{"a"}), s.Delete)
		if took := time.Since(began); err != nil || took > 2*memLatency {
			t.Errorf("took %v: %v", took, err)
		}
	})
}

func TestStalledTransferIsRetriedWithinSeconds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, m *Mem, s *Store) {
		data := make([]byte, 16<<20)
		var got bytes.Buffer
		for _, transfer := range []func() error{
			func() error { _, err := s.Put(t.Context(), "a", bytes.NewReader(data), Absent); return err },
			func() error { _, err := s.Get(t.Context(), "a", 0, -1, &got); return err },
		} {
			began := time.Now()
			time.AfterFunc(100*time.Millisecond, func() { m.SetNetwork(memLatency, 1) }) // in the middle of the body
			time.AfterFunc(time.Second, func() { m.SetNetwork(memLatency, memBandwidth) })
			err := transfer()
			if took := time.Since(began); err != nil || took < 5*time.Second || took > 7*time.Second {
				t.Errorf("took %v: %v", took, err)
			}
		}
		if got.Len() != len(data) {
			t.Errorf("got %d bytes", got.Len())
		}
	})
}

func TestSlowStoreStillWorks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, m *Mem, s *Store) {
		m.SetNetwork(14*time.Second, 0)
		put(t, s, "late", "x", Absent)

		m.SetNetwork(memLatency, 32<<10) // a share of a slow link
		upload := func(ctx context.Context, i int) error {
			_, err := s.Put(ctx, strconv.Itoa(i), bytes.NewReader(make([]byte, 2<<20)), Absent)
			return err
		}
		if err := Each(t.Context(), slices.Values([]int{1, 2, 3, 4, 5, 6, 7, 8}), upload); err != nil {
			t.Error(err)
		}
		wantError(t, Each(t.Context(), slices.Values([]int{9, 10}), upload), errTimeout) // together below LeastSpeed
	})
}

func TestReadEntersAfterACut(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		g := newGate(64)
		for range maxTransfers {
			_, _ = g.enter(t.Context(), bulk)
		}
		g.leave(bulk, 0, true, false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := g.enter(ctx, read); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowUploadMayDrainItsBuffers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, m *Mem, s *Store) {
		m.SetNetwork(8*time.Second, 1<<20) // the latency follows the body
		began := time.Now()
		put(t, s, "a", string(make([]byte, 4<<20)), Absent)
		if took := time.Since(began); took != 12*time.Second {
			t.Errorf("took %v, want one attempt", took)
		}
	})
}
