package delivery

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares"
)

var backoffOptions = Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute, Letters: true, Backoff: time.Second, MaxBackoff: 5 * time.Second}

// acquireUpTo runs the timer, and acquires what is available of a log that ends at last.
func acquireUpTo(d *Delivery, now time.Time, last kafkaproto.Offset) []Taken {
	d.Expire(now)
	from, _ := d.Next()
	return d.Take(now, &Wanted{Member: "m", From: from, Batches: []LogBatch{{Last: last}}, Records: 10, Size: 10})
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
		failover.ResumeBackoff(now, nil)
		resumed.ResumeBackoff(now.Add(time.Second/2), d)
		if failover.NextExpiry().Before(due) || !resumed.NextExpiry().Equal(due) {
			t.Fatalf("due at %v; after a failover %v; resumed %v", due, failover.NextExpiry(), resumed.NextExpiry())
		}
		if got := acquireUpTo(d, now, 1); len(got) != 1 || got[0] != (Taken{1, 1, 1}) {
			t.Fatalf("behind a waiting record: %v", got)
		}
		d.SetOptions(Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute})
		if got := acquireUpTo(d, now, 1); len(got) != 1 || got[0] != (Taken{0, 0, 2}) {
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
		d.ResumeBackoff(now, nil)
		if got := acquireUpTo(d, now.Add(minBackoff-1), 0); len(got) > 0 {
			t.Fatalf("delivered early after failover %d: %v", i+1, got)
		}
		now = d.NextExpiry()
	}
	if got := acquireUpTo(d, now.Add(-1), 1); len(got) != 1 || got[0] != (Taken{1, 1, 1}) {
		t.Errorf("a record that was never delivered: %v", got)
	}
}
