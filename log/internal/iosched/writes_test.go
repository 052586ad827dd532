package iosched

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// A write to a device takes its latency and the time of the transfer.
type device struct {
	latency time.Duration
	rate    float64 // bytes per second
}

func (v device) time(bytes int) time.Duration {
	return v.latency + time.Duration(float64(bytes)/v.rate*float64(time.Second))
}

// copyTo writes for five seconds, with a millisecond of computation for each 2 MB. It returns the rate, and the time of the longest write.
func (v device) copyTo(t *testing.T, p float64, awaited bool) (rate float64, longest time.Duration) {
	const duration = 5 * time.Second
	s := newBusyScheduler()
	w := s.NewSteadyTask(pressure(p)).NewWorker().NewWriter()
	for end := time.Now().Add(duration); time.Now().Before(end); {
		if awaited {
			s.WAL.Begin(1000)
			s.WAL.End()
			s.WAL.NoteAwaited()
		}
		bytes := w.PieceBytes()
		if bytes%MinPieceBytes != 0 || bytes > MaxWriteBytes {
			t.Fatalf("a piece of %d bytes", bytes)
		}
		time.Sleep(time.Duration(bytes / 2))
		if err := w.Write(bytes, func() error { time.Sleep(v.time(bytes)); return nil }); err != nil {
			t.Fatal(err)
		}
		rate += float64(bytes) / duration.Seconds()
		longest = max(longest, v.time(bytes))
	}
	if err := w.Wait(); err != nil {
		t.Fatal(err)
	}
	return rate, longest
}

func TestWritesFollowTheLatencyOfTheDevice(t *testing.T) {
	const ms = time.Millisecond
	for _, v := range []device{{ms, 125e6}, {ms, 500e6}, {ms, 1e9}, {ms / 10, 1e9}, {10 * ms, 125e6}} {
		testwait.Bubble(t, func(t *testing.T) {
			small := v.time(MinPieceBytes)
			if rate, _ := v.copyTo(t, 1, false); rate < 0.75*v.rate {
				t.Errorf("%+v: %.0f MB/s when it is behind", v, rate/1e6)
			}
			if rate, longest := v.copyTo(t, 1, true); rate < 0.45*v.rate || longest > max(2*small, ms)*5/4 {
				t.Errorf("%+v: %.0f MB/s and writes of %v beside waiting producers", v, rate/1e6, longest)
			}
			if _, longest := v.copyTo(t, 0, true); longest > max(small*5/4, ms/2)*5/4 {
				t.Errorf("%+v: writes of %v although it keeps up", v, longest)
			}
		})
	}
}

func TestAWriteReportsTheErrorOfThePreviousOne(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for p, overlaps := range map[float64]bool{0: false, 1: true} {
			w := newBusyScheduler().NewTask(pressure(p)).NewWorker().NewWriter()
			err := w.Write(w.PieceBytes(), func() error { time.Sleep(time.Millisecond); return io.ErrShortWrite })
			if w.InFlight() != overlaps {
				t.Errorf("pressure %.0f: in flight: %t", p, w.InFlight())
			}
			if overlaps {
				err = w.Write(MinPieceBytes, func() error { t.Error("a write follows a failed one"); return nil })
			}
			if !errors.Is(err, io.ErrShortWrite) || w.InFlight() {
				t.Errorf("pressure %.0f: %v, in flight: %t", p, err, w.InFlight())
			}
		}
	})
}
