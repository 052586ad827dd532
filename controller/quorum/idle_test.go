package quorum

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// countingTransport counts the Raft heartbeats that a leader sends.
type countingTransport struct {
	*transport
	heartbeats *atomic.Int64
}

func (c countingTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(args) {
		c.heartbeats.Add(1)
	}
	return c.transport.AppendEntries(id, target, args, resp)
}

func TestRaftHeartbeatsDoNotGrowWithBrokerHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var heartbeats atomic.Int64
		_, quorums := openThreeWith(t, func(o *Options) {
			o.wrapTransport = func(t *transport) raft.Transport { return countingTransport{t, &heartbeats} }
		})
		leader := leaderOf(t, quorums)
		beat := controller.BrokerHeartbeat{ID: leader.options.NodeID, Epoch: register(t, leader, 1)}
		heartbeats.Store(0)
		var beating sync.WaitGroup
		for range 400 { // those of 100 brokers in two seconds
			beating.Go(func() {
				sent := time.Now()
				if _, err := leader.Submit(t.Context(), beat); err != nil || time.Since(sent) > 250*time.Millisecond {
					t.Errorf("after %v of virtual time: %v", time.Since(sent), err)
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		beating.Wait()
		if n := heartbeats.Load(); n > 2*15 {
			t.Errorf("%d Raft heartbeats to two followers in two seconds", n)
		}
	})
}

type countingPipeline struct {
	raft.AppendPipeline
	sent int
}

func (p *countingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sent++
	return nil, nil
}

func TestIdleLeaderRepeatsItsCommitIndexOnlyIfNeeded(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	members := &progress{now: func() time.Time { return now }, lastIndex: func() uint64 { return 5 }}
	inner := &countingPipeline{}
	p := &idlePipeline{AppendPipeline: inner, progress: members, id: "2", fetchTimeout: 2 * time.Second}
	request := raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, LeaderCommitIndex: 4}
	var roundTrip time.Duration
	step := func(what string, want int) {
		t.Helper()
		now = now.Add(100 * time.Millisecond)
		members.mu.Lock()
		m := members.members["2"]
		m.term = 1
		m.ackedSendTime = now.Add(-roundTrip)
		members.members = map[raft.ServerID]memberProgress{"2": m}
		members.mu.Unlock()
		inner.sent = 0
		if _, err := p.AppendEntries(&request, nil); err != nil || inner.sent != want {
			t.Fatalf("%s: %d requests, %v", what, inner.sent, err)
		}
	}
	step("first request", 1)
	step("repeat", 0)
	request.LeaderCommitIndex = 5
	step("new commit index", 1)
	for range 19 {
		step("repeat", 0)
	}
	step("after the fetch timeout", 1)
	members.recordFailure("2")
	step("after a failure", 1)
	step("repeat", 0)
	roundTrip = time.Second
	step("slow network", 1)
	step("slow network", 1)
	roundTrip = 0
	request.Entries = []*raft.Log{{Index: 6}}
	step("entries", 1)
	step("entries", 1)
}

func TestStandbyLinkFollowsANewVoterPromptly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		_, observer := addBroker(t, 10, leader)
		_, promoted := addBroker(t, 11, leader)
		time.Sleep(idleMembershipPoll + time.Second/2)
		mustAlter(t, leader, alter(controller.AddVoter, promoted))
		added := time.Now()
		testwait.Until(t, "the observer has a link to the new voter", func() bool { return observer.stream.standby.link(promoted.id) != nil })
		if took := time.Since(added); took > 4*membershipPoll {
			t.Errorf("that took %v of virtual time", took)
		}
	})
}

// warningCounter counts the warnings with a text.
type warningCounter struct {
	slog.Handler
	text  string
	count *atomic.Int64
}

func (h warningCounter) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h warningCounter) Handle(_ context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn && strings.Contains(r.Message, h.text) {
		h.count.Add(1)
	}
	return nil
}

func TestMetadataFollowerDoesNotWarnOfElections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		addObserverMembers(t, leader)
		var warnings atomic.Int64
		n := newTestNode(t, env.NewMem())
		n.id = 20
		n.change = func(o *Options) {
			o.Join, o.Observer, o.MayFollow = []string{leader.options.Advertise}, true, true
			o.Logger = slog.New(warningCounter{o.Logger.Handler(), "election", &warnings})
		}
		if ready(t, n.open()).follower.view.Load() == nil {
			t.Fatal("the node is a member")
		}
		time.Sleep(3 * defaultFetchTimeout)
		if warnings.Load() > 0 {
			t.Errorf("%d warnings", warnings.Load())
		}
	})
}

func TestOnlyTheNewestHeartbeatIsRetriedPromptly(t *testing.T) {
	w := &forwarder{q: &Quorum{options: Options{NodeID: 1, Defaults: controller.Defaults{SessionTimeout: 5 * time.Second}}}}
	older := w.numberHeartbeat(controller.BrokerHeartbeat{ID: 1})
	shutdown := w.numberHeartbeat(controller.BrokerHeartbeat{ID: 1, WantShutdown: true})
	newest := w.numberHeartbeat(controller.BrokerHeartbeat{ID: 1})
	other := w.numberHeartbeat(controller.CreateTopics{})
	for _, number := range []uint64{shutdown, newest, other} {
		if delay := w.retryDelay(20, number); delay > maxRetryBackoff {
			t.Errorf("command %d waits for %v", number, delay)
		}
	}
	if delay := w.retryDelay(0, older); delay != time.Second {
		t.Errorf("a superseded heartbeat waits for %v", delay)
	}
}

// Raft's leadership transfer sends in a loop, and relies on the pipeline to block.
func TestDroppedRequestsCannotSpin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		sent := &countingPipeline{}
		p := leader.transport.withoutRepeats(follower.id, sent)
		request := &raft.AppendEntriesRequest{Term: leader.raft.Load().CurrentTerm(), PrevLogEntry: 1}
		began := time.Now()
		for range 100 {
			_, _ = p.AppendEntries(request, nil)
		}
		if time.Since(began) == 0 {
			t.Error("no request has blocked")
		}
	})
}
