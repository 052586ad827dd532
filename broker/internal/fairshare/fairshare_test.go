package fairshare

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

// take returns a lease that must be granted without a wait.
func take(t *testing.T, p *Pool, h *Holder, partial bool, size int64) *Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := p.Lease(h, partial)
	if !l.Await(ctx, size) {
		t.Fatalf("%d bytes were not granted", size)
	}
	return &l
}

// enqueue returns when the lease is waiting. The channel delivers it after the wait.
func enqueue(ctx context.Context, t *testing.T, p *Pool, h *Holder, partial bool, size int64) <-chan *Lease {
	t.Helper()
	done := make(chan *Lease, 1)
	before := p.Waiters()
	go func() {
		l := p.Lease(h, partial)
		l.Await(ctx, size)
		done <- &l
	}()
	testwait.Until(t, "the lease waits", func() bool { return p.Waiters() > before })
	return done
}

func TestStalledRequestsLeaveCapacity(t *testing.T) {
	p := &Pool{Limit: 800}
	var alice, bob Holder
	for _, size := range []int64{300, 300, 5000} {
		take(t, p, &alice, true, size)
	}
	enqueue(t.Context(), t, p, &alice, true, 10)
	enqueue(t.Context(), t, p, &alice, true, 5000)
	if !p.Congested() {
		t.Error("not congested")
	}
	take(t, p, &bob, true, 100).Release()
	take(t, p, &alice, false, 50)
	take(t, p, &alice, false, 50)
	enqueue(t.Context(), t, p, &alice, false, 1)
	take(t, p, &bob, false, 100)
}

func TestCompleteRequestsOfOnePrincipalKeepTheirOrder(t *testing.T) {
	p := &Pool{Limit: 800}
	var h Holder
	take(t, p, &h, false, 400)
	ctx, cancel := context.WithCancel(t.Context())
	large := enqueue(ctx, t, p, &h, false, 400)
	small := enqueue(t.Context(), t, p, &h, false, 5)
	cancel()
	(<-large).Release()
	<-small
	if p.Used() != 405 {
		t.Errorf("%d bytes are used", p.Used())
	}
}

func TestNewPartialRequestOvertakesStalledOnes(t *testing.T) {
	p := &Pool{Limit: 800}
	var h Holder
	first := take(t, p, &h, true, 400)
	var queued []<-chan *Lease
	for range 5 {
		queued = append(queued, enqueue(t.Context(), t, p, &h, true, 400))
	}
	first.Release()
	for _, i := range []int{4, 0, 3, 1, 2} {
		testwait.Until(t, fmt.Sprint("waiter ", i, " is served"), func() bool { return len(queued[i]) == 1 })
		(<-queued[i]).Release()
	}
}

func TestManyPrincipalsTakeTurns(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		p := &Pool{Limit: 800}
		holders := make([]Holder, 3*candidates)
		held := []*Lease{take(t, p, new(Holder), false, 400), take(t, p, new(Holder), false, 400)}
		granted := make(chan *Lease, 2*len(holders))
		for i := range 2 * len(holders) {
			go func() {
				l := p.Lease(&holders[i/2], false)
				l.Await(t.Context(), 400)
				granted <- &l
			}()
			synctest.Wait()
		}
		for i := range 2 * len(holders) {
			held[i].Release()
			if held = append(held, <-granted); held[i+2].holder != &holders[i%len(holders)] {
				t.Fatalf("grant %d is out of turn", i)
			}
		}
		if len(p.completeQueue.principals) != 0 {
			t.Error("principals without waiters remain")
		}
	})
}

func TestGrowingLeasesNeverDeadlock(t *testing.T) {
	p := &Pool{Limit: 1003}
	var holders [3]Holder
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			for n := range 500 {
				size := int64(n*37+i*11)%700 + 2
				l := p.Lease(&holders[i%3], n%3 > 0)
				if l.partial && !l.TryGrow(size/2) || !l.TryGrow(size) {
					l.Await(t.Context(), size)
				}
				l.Complete()
				l.Release()
			}
		})
	}
	wg.Wait()
	if p.Used() != 0 || p.partial.Load() != 0 || p.Waiters() != 0 || holders[0].Bytes() != 0 {
		t.Errorf("%d bytes and %d waiters remain", p.Used(), p.Waiters())
	}
}

func TestQuotaLeavesCapacityForOthers(t *testing.T) {
	q := Quota{Limit: 100}
	alice, bob := q.Charge(new(Holder)), q.Charge(new(Holder))
	if alice.Resize(101) || !alice.Resize(100) || bob.Resize(51) || !bob.Resize(50) {
		t.Fatal("wrong limits")
	}
	if alice.Release(); !bob.Resize(100) {
		t.Error("released memory is not available")
	}
}

func TestLedgerRejectsOnlyMeasuredState(t *testing.T) {
	const size = 10_000
	state := map[string]int64{}
	l := Ledger{Limit: 100 * size, Measure: func() (map[string]int64, bool) { return maps.Clone(state), true }}
	now := time.Unix(1000, 0)
	use := func(user, name string) bool {
		ok := l.Admit(now, Growth{Principal: security.Principal{Name: user}, Name: name, Bytes: size})
		if ok {
			state[name] = size
		}
		return ok
	}
	for range 1000 {
		if !use("alice", "old") {
			t.Fatal("overwriting reached the limit")
		}
	}
	for i := range 1000 {
		use("alice", fmt.Sprint(i))
	}
	if len(state) < 100 || len(state) > 114 || !use("alice", "old") || !use("bob", "other") {
		t.Fatalf("%d names were admitted, or an existing name or another principal was rejected", len(state))
	}
	state["old"] = 30 * size
	if now = now.Add(remeasureInterval); use("alice", "old") {
		t.Error("an existing name grows without limit")
	}
	clear(state)
	if now = now.Add(remeasureInterval); !use("alice", "new") {
		t.Error("expired state still counts")
	}
}

func TestCeilingStopsOnlyThePrincipalsThatKeepAdding(t *testing.T) {
	var size int64
	c := Ceiling{Limit: 800, Measure: func() int64 { return size }}
	now := time.Unix(1000, 0)
	fill := func(user string) int64 {
		before := size
		for range 2000 {
			if now = now.Add(time.Second); !c.Reached(now, 1) || c.Admit(security.Principal{Name: user}, 1) {
				size++
			}
		}
		return size - before
	}
	for i, want := range []int64{900, 100, 100, 100, 0} {
		if got := fill(fmt.Sprint(i)); got != want {
			t.Errorf("principal %d added %d, want %d", i, got, want)
		}
	}
	if size = 500; fill("0") != 400 {
		t.Errorf("after an expiry the state grew to %d", size)
	}
}

func TestLedgerUsageFollowsTheStateWithoutRequests(t *testing.T) {
	sizes := map[string]int64{"g": 90_000}
	l := Ledger{Limit: 100_000, Measure: func() (map[string]int64, bool) { return sizes, true }}
	now := time.Unix(1000, 0)
	wantAfter := func(d time.Duration, want float64) {
		t.Helper()
		now = now.Add(d)
		l.Refresh(now)
		if got := l.Usage(); got != want {
			t.Errorf("usage %v, want %v", got, want)
		}
	}
	wantAfter(0, 0.6) // it has no owner yet
	l.Admit(now, Growth{Name: "g"})
	wantAfter(refreshInterval, 0.9)
	clear(sizes)
	wantAfter(time.Second, 0.9)
	wantAfter(refreshInterval, 0)
}
