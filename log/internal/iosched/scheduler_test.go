package iosched

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// These tests run in synctest bubbles, where work takes exactly as long as it sleeps.

func newBusyScheduler() *Scheduler {
	var appended atomic.Int64
	return New(env.System().Clock, func() int64 { return appended.Add(1) })
}

func pressure(p float64) func() float64 { return func() float64 { return p } }

// work runs pieces of a millisecond for a second, and returns the share of that time in which the task has worked.
func work(r Runner) float64 {
	pieces := 0
	for end := time.Now().Add(time.Second); time.Now().Before(end); pieces++ {
		r.Do(func() { time.Sleep(time.Millisecond) })
	}
	return float64(pieces) / 1000
}

func wantShare(t *testing.T, what string, got, want float64) {
	t.Helper()
	if got < want*0.95 || got > want*1.05 {
		t.Errorf("%s: %.3f of the time, want %.3f", what, got, want)
	}
}

func TestShareFollowsLoadAndPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newBusyScheduler()
		wantShare(t, "beside producers", work(s.NewTask(pressure(0))), 1.0/3)
		wantShare(t, "falling behind", work(s.NewTask(pressure(0.5))), 2.0/3)
		wantShare(t, "far behind", work(s.NewTask(pressure(1))), 1)
		s.SetCPUBusy(true)
		wantShare(t, "busy processors", work(s.NewTask(pressure(0))), 1.0/6)
		wantShare(t, "busy processors, far behind", work(s.NewTask(pressure(1))), 1)
		wantShare(t, "no producers", work(New(env.System().Clock, func() int64 { return 0 }).NewTask(pressure(0))), 1)
		s.Close()
		wantShare(t, "closed", work(s.NewTask(pressure(0))), 1)
	})
}

func TestTasksShareOneBudgetAndTakeTurns(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newBusyScheduler()
		var running, overlaps, pieces atomic.Int32
		var wg sync.WaitGroup
		counts := make([]int, 4)
		for i := range counts {
			wg.Go(func() {
				task := s.NewTask(pressure(0))
				for end := time.Now().Add(time.Second); time.Now().Before(end); counts[i]++ {
					task.Do(func() {
						if running.Add(1) > 1 && counts[i] > 0 { // the first piece needs no reservation
							overlaps.Add(1)
						}
						time.Sleep(time.Millisecond)
						running.Add(-1)
					})
					pieces.Add(1)
				}
			})
		}
		wg.Wait()
		wantShare(t, "all tasks", float64(pieces.Load())/1000, 1.0/3)
		if overlaps.Load() > 0 || slices.Max(counts)-slices.Min(counts) > 1 {
			t.Errorf("%d overlaps, pieces by task: %v", overlaps.Load(), counts)
		}
	})
}

func TestBlockedTaskDelaysNoOther(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newBusyScheduler()
		var wg sync.WaitGroup
		began := time.Now()
		wg.Go(func() { s.NewTask(pressure(0)).Do(func() { time.Sleep(time.Minute) }) })
		wantShare(t, "the other task", work(s.NewTask(pressure(0))), 1.0/3)
		wg.Wait()
		if pause := time.Since(began) - time.Minute; pause > maxWait {
			t.Errorf("a pause of %v after the stall", pause)
		}
	})
}

func TestWorkerIsChargedForComputingButNotForWaiting(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newBusyScheduler()
		w := s.NewTask(pressure(0)).NewWorker()
		time.Sleep(time.Second)
		w.Resume()
		if w.Yield(); s.Paused() > 0 {
			t.Errorf("paused for %v after waiting", s.Paused())
		}
		for range 100 {
			time.Sleep(100 * time.Microsecond)
			w.Yield()
		}
		if s.Paused() < 19*time.Millisecond || s.Paused() > 20*time.Millisecond { // the last slice is incomplete
			t.Errorf("paused for %v after 10 ms of work", s.Paused())
		}
	})
}

func TestLevelFollowsTheSlowdownOfSyncs(t *testing.T) {
	const ms = time.Millisecond
	s := newBusyScheduler()
	task := s.NewTask(pressure(0))
	// run makes every fourth sync overlap a piece.
	run := func(quiet, overlapping time.Duration) level {
		for i := range 10 * feedbackWindow {
			if i%4 == 3 {
				task.run(func() {})
				s.ObserveSync(overlapping)
			} else {
				s.ObserveSync(quiet)
			}
		}
		return level(s.feedback.level.Load())
	}
	for _, c := range []struct {
		name               string
		quiet, overlapping time.Duration
		want               level
	}{
		{"harmless pieces", ms, ms * 5 / 4, maxSharedLevel},
		{"pieces that delay syncs", ms, 3 * ms, 0},
		{"harmless again", ms, ms, maxSharedLevel},
		{"a heavier load slows all syncs", 10 * ms, 10 * ms, maxSharedLevel},
	} {
		if got := run(c.quiet, c.overlapping); got != c.want {
			t.Errorf("%s: level %d, want %d", c.name, got, c.want)
		}
	}
}

// fixedPieces is a Runner that counts its pieces.
type fixedPieces struct{ pieces int }

func (*fixedPieces) PieceBytes() int { return MinPieceBytes }
func (r *fixedPieces) Do(f func())   { r.pieces++; f() }

func TestFileReadsInPieces(t *testing.T) {
	h, err := env.NewMem().Create("/file")
	if err != nil {
		t.Fatal(err)
	}
	data := bytes.Repeat([]byte("0123456789"), MinPieceBytes/4)
	if _, err := h.WriteVAt([][]byte{data}, 0); err != nil {
		t.Fatal(err)
	}
	var r fixedPieces
	got := make([]byte, 2*len(data))
	if n, err := (File{h, &r}).ReadAt(got[:len(data)-7], 7); err != nil || !bytes.Equal(got[:n], data[7:]) || r.pieces != 3 {
		t.Errorf("%d bytes in %d pieces: %v", n, r.pieces, err)
	}
	if n, err := (File{h, &r}).ReadAt(got, 0); !errors.Is(err, io.EOF) || !bytes.Equal(got[:n], data) {
		t.Errorf("beyond the end: %d bytes, %v", n, err)
	}
}

func TestShrinkEndsExactlyOrAtTheFirstError(t *testing.T) {
	var sizes []int64
	a := shrinkAlignment
	record := func(size int64) error { sizes = append(sizes, size); return nil }
	if err := Shrink(&fixedPieces{}, 7*a/2+5, 100, record); err != nil || !slices.Equal(sizes, []int64{3 * a, 2 * a, a, 100}) {
		t.Errorf("%v: %v", sizes, err)
	}
	sizes = nil
	if err := Shrink(&fixedPieces{}, 100, 100, record); err != nil || !slices.Equal(sizes, []int64{100}) {
		t.Errorf("only preallocated space: %v: %v", sizes, err)
	}
	var r fixedPieces
	if err := Shrink(&r, 1<<30, 0, func(int64) error { return io.ErrClosedPipe }); !errors.Is(err, io.ErrClosedPipe) || r.pieces != 1 {
		t.Errorf("%d steps: %v", r.pieces, err)
	}
}
