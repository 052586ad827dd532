package delivery

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

var backoffOptions = Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute, Letters: true, Backoff: time.Second, MaxBackoff: 5 * time.Second}

// acquireUpTo runs the timer, and acquires what is available of a log that ends at last.
func acquireUpTo(d *Delivery, now time.Time, last kafkaproto.Offset) []Taken {
	d.Expire(now)
	from, _ := d.Next()
	taken, _ := d.Take(now, &Wanted{Member: "m", From: from, Batches: []LogBatch{{Last: last}}, Records: 10, Size: 10}, nil)
	return taken
}

func releaseAll(d *Delivery, now time.Time) shares.Change {
	d.Release("m")
	change, _ := d.TakeWrite()
	d.Written(now, true)
	return change
}

func TestBackoffDoublesUntilTheDeadLetter(t *testing.T) {
	for _, expires := range []bool{false, true} {
		d, now := New(backoffOptions, &shares.State{}), time.Unix(1000, 0)
		acquireUpTo(d, now, 0)
		for i, minBackoff := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second} {
			if expires {
				now = d.NextExpiry()
				d.Expire(now)
			} else {
				releaseAll(d, now)
			}
			due := d.NextExpiry()
			if got := due.Sub(now); got < minBackoff || got > min(minBackoff*6/5, backoffOptions.MaxBackoff) {
				t.Fatalf("backoff %d is %v, want %v plus jitter", i+1, got, minBackoff)
			}
			if got := acquireUpTo(d, due.Add(-1), 0); len(got) > 0 {
				t.Fatalf("delivered early: %v", got)
			}
			now = due
			if got := acquireUpTo(d, now, 0); len(got) != 1 || int(got[0].Count) != i+2 {
				t.Fatalf("delivery %d: %v", i+2, got)
			}
		}
		releaseAll(d, now)
		if letters := d.TakeLetters(); len(letters) != 1 || !d.NextExpiry().IsZero() {
			t.Errorf("at the delivery limit: letters %v, timer %v", letters, d.NextExpiry())
		}
	}
}

func TestBackoffIsJitteredAndNeverShorterAfterAReload(t *testing.T) {
	distinct := map[time.Duration]bool{}
	for i := range 50 {
		d, now := New(backoffOptions, &shares.State{}), time.Unix(int64(1000+i), 0)
		acquireUpTo(d, now, 0)
		stored := &shares.State{Batches: releaseAll(d, now).Batches}
		due := d.NextExpiry()
		distinct[due.Sub(now)] = true

		failover, resumed := New(backoffOptions, stored), New(backoffOptions, stored)
		failover.Resume(now, nil)
		resumed.Resume(now.Add(time.Second/2), d)
		if failover.NextExpiry().Before(due) || !resumed.NextExpiry().Equal(due) {
			t.Fatalf("due at %v; after a failover %v; resumed %v", due, failover.NextExpiry(), resumed.NextExpiry())
		}
		if got := acquireUpTo(d, now, 1); len(got) != 1 || got[0] != (Taken{First: 1, Last: 1, Count: 1}) {
			t.Fatalf("behind a waiting record: %v", got)
		}
		d.SetOptions(Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute})
		if got := acquireUpTo(d, now, 1); len(got) != 1 || got[0] != (Taken{First: 0, Last: 0, Count: 2}) {
			t.Fatalf("after the backoff was switched off: %v", got)
		}
	}
	if len(distinct) < 10 {
		t.Errorf("only %d different backoffs", len(distinct))
	}
}

// The leader fails while a member has the record, so neither a release nor an expiry is stored.
func TestAcquiredRecordBacksOffAfterAFailover(t *testing.T) {
	d, now := New(backoffOptions, &shares.State{}), time.Unix(1000, 0)
	for i, minBackoff := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second, 5 * time.Second, 5 * time.Second} {
		if got := acquireUpTo(d, now, 0); len(got) != 1 || int(got[0].Count) != min(i+1, backoffOptions.MaxDeliveries) {
			t.Fatalf("delivery %d: %v", i+1, got)
		}
		stored, _ := d.TakeWrite()
		d = New(backoffOptions, &shares.State{Batches: stored.Batches})
		d.Resume(now, nil)
		if got := acquireUpTo(d, now.Add(minBackoff-1), 0); len(got) > 0 {
			t.Fatalf("delivered early after failover %d: %v", i+1, got)
		}
		now = d.NextExpiry()
	}
	if got := acquireUpTo(d, now.Add(-1), 1); len(got) != 1 || got[0] != (Taken{First: 1, Last: 1, Count: 1}) {
		t.Errorf("a record that was never delivered: %v", got)
	}
}

func TestFailedWriteIsRepeatedWithABackoff(t *testing.T) {
	d, now := New(backoffOptions, &shares.State{}), time.Unix(1000, 0)
	d.Take(now, &Wanted{Member: "m", Batches: []LogBatch{{Last: 1}, {First: 2, Last: 2, Skip: true}}, Records: 10, Size: 10}, nil)
	d.Acknowledge(now, "m", []Ack{{First: 1, Last: 1, Types: []AckType{Accept}}})
	d.TakeWrite()
	d.Written(now, false)
	if _, ok := d.TakeWrite(); ok {
		t.Fatal("a failed write is retried by itself")
	}
	d.StoreStart()
	want := []shares.Batch{{Last: 1, Count: 1}, {First: 2, Last: 2, State: shares.Archived, Count: math.MaxInt16}}
	if got, _ := d.TakeWrite(); !slices.Equal(got.Batches, want) {
		t.Errorf("the next write has %v, want the acquisition and the marker, but not the acknowledgement", got.Batches)
	}
}

func TestOnlyRecordsThatWereReleasedAloneAreNotIsolated(t *testing.T) {
	o := backoffOptions
	o.MaxDeliveries = 3
	for name, test := range map[string]struct {
		fail func(*Delivery, time.Time, Taken)
		want int
	}{
		"released": {func(d *Delivery, now time.Time, r Taken) {
			d.Acknowledge(now, "m", []Ack{{r.First, r.Last, []AckType{Release}}})
		}, 2},
		"connection lost": {func(d *Delivery, _ time.Time, _ Taken) { d.Release("m") }, 1},
		"lock expired":    {func(d *Delivery, now time.Time, _ Taken) { d.Expire(now.Add(o.LockFor)) }, 1},
	} {
		now := time.Unix(1000, 0)
		d := New(o, &shares.State{Batches: []shares.Batch{{Count: 1}, {First: 1, Last: 1, State: shares.Acknowledged}, {First: 2, Last: 2, Count: 1}}})
		for _, r := range acquireUpTo(d, now, 2) {
			test.fail(d, now, r)
		}
		d.TakeWrite()
		d.Written(now, true)
		if got := acquireUpTo(d, now.Add(time.Hour), 2); len(got) != test.want {
			t.Errorf("%s: the last delivery has %v, want %d records", name, got, test.want)
		}
	}
}

// The member gets only a part of a batch because of MaxInFlight, and a transaction marker follows that batch.
func TestSkippedBatchDoesNotArchiveTheRestOfAPartialBatch(t *testing.T) {
	for _, backoff := range []time.Duration{0, time.Second} {
		d := New(Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute, Backoff: backoff, MaxBackoff: backoff}, &shares.State{})
		batches := []LogBatch{{Last: 149}, {First: 150, Last: 150, Skip: true}}
		got, _ := d.Take(time.Unix(1000, 0), &Wanted{Member: "m", Batches: batches, Records: 500, Size: 500, Exact: true}, nil)
		if len(got) != 1 || got[0].Last != 99 || d.End() != 100 {
			t.Errorf("acquired %v, and continues at %d", got, d.End())
		}
	}
}

// The stored state does not tell whether a single record was released, or has crashed its member.
func TestLastDeliveryIsApartAfterAFailover(t *testing.T) {
	for stored := int16(1); int(stored) < backoffOptions.MaxDeliveries; stored++ {
		d, now := New(backoffOptions, &shares.State{Batches: []shares.Batch{{Count: stored}}}), time.Unix(1000, 0)
		for count := stored + 1; int(count) <= backoffOptions.MaxDeliveries; count++ {
			want := Taken{Count: count, Apart: int(count) == backoffOptions.MaxDeliveries}
			if got := acquireUpTo(d, now, 0); len(got) != 1 || got[0] != want {
				t.Fatalf("loaded after %d deliveries: got %v, want %v", stored, got, want)
			}
			d.HandBack("m") // the member closes after each failure
			d.TakeWrite()
			d.Written(now, true)
		}
	}
}
