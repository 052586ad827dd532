package quorum

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestEachSourceHasAtMost32Followers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var members []raft.Server
		var followers []*controller.Broker
		for id := range int32(1000) {
			if b := (&controller.Broker{ID: id}); id%120 == 0 {
				members = append(members, serverOf(b))
			} else {
				followers = append(followers, b)
			}
		}
		busiest := func(down raft.Server) (maxFollowers int) {
			served := map[raft.Server]int{}
			for _, b := range followers {
				source := slices.DeleteFunc(sourcesOf(b.ID, members, followers), func(s raft.Server) bool { return s == down })[0]
				if id, _ := nodeOf(source.ID); id >= b.ID && !slices.Contains(members, source) {
					t.Fatalf("%d follows %d, which may follow it", b.ID, id)
				}
				served[source]++
				maxFollowers = max(maxFollowers, served[source])
			}
			return maxFollowers
		}
		if n := busiest(raft.Server{}); n != treeDegree {
			t.Errorf("a source has %d followers", n)
		}
		for _, down := range []raft.Server{members[3], serverOf(followers[0])} {
			if n := busiest(down); n > treeDegree+4 {
				t.Errorf("without %s a source has %d followers", down.ID, n)
			}
		}
	})
}

func TestRecentBatchesHaveNoGap(t *testing.T) {
	var r recentBatches
	for i := range uint64(5) {
		r.add(fingerprint{Index: 2*i + 2}, 1, make([]byte, maxRecentBytes/4))
	}
	for from, want := range map[uint64]uint64{0: 0, 2: 0, 4: 6, 5: 0, 8: 10} { // 0: a snapshot
		if b, wait := r.after(from); b.index != want || wait != nil {
			t.Errorf("after %d comes %d, want %d", from, b.index, want)
		}
	}
	_, wait := r.after(10)
	r.add(fingerprint{Index: 12}, 1, make([]byte, maxRecentBytes+1))
	<-wait
	if b, wait := r.after(10); b.frame != nil || wait != nil {
		t.Error("a batch that is too large is not replaced by a snapshot")
	}
}

// addBroker starts a broker that joins as an observer, and registers it. It echoes the identity of each forwarded
// client.
func addBroker(t *testing.T, id int32, via *Quorum) (*testNode, *Quorum) {
	t.Helper()
	n := newTestNode(t, env.NewMem())
	n.id = id
	n.change = func(o *Options) {
		o.Join, o.Observer, o.MayFollow = []string{via.options.Advertise}, true, true
		o.ServeClient = func(c net.Conn, client string) {
			_, _ = io.WriteString(c, client)
			_ = c.Close()
		}
	}
	q := ready(t, n.open())
	c := controller.RegisterBroker{ID: id, Incarnation: [16]byte{1}, Features: controller.SupportedFeatures(), Site: q.Site()}
	submit[any](t, q, controller.UnfenceBroker{ID: id, Epoch: submit[controller.RegisterBrokerResult](t, q, c).Epoch})
	return n, q
}

// addObserverMembers fills all vacancies for non-voting members.
func addObserverMembers(t *testing.T, via *Quorum) (observers []*Quorum) {
	for id := range int32(maxObserverMembers) {
		_, q := addBroker(t, 10+id, via)
		observers = append(observers, q)
	}
	return observers
}

// sourceOf returns the node that sends a follower its metadata, or nil if none of the given nodes does.
func sourceOf(follower *Quorum, among ...*Quorum) (source *Quorum) {
	for _, q := range among {
		for _, s := range q.inbound.list() {
			if s.caller.Purpose == purposeFollow && s.caller.NodeID == follower.options.NodeID {
				source = q
			}
		}
	}
	return source
}

func awaitSameImage(t *testing.T, a, b *Quorum) {
	t.Helper()
	testwait.Until(t, "both have the same image", func() bool {
		var x, y bytes.Buffer
		return errors.Join(a.Image().WriteSnapshot(&x), b.Image().WriteSnapshot(&y)) == nil && bytes.Equal(x.Bytes(), y.Bytes())
	})
}

func TestAFollowerWorksLikeAMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		members := append(addObserverMembers(t, leader), leader)
		mustCreate(t, leader, "before")
		for _, q := range members {
			awaitSameImage(t, q, leader)
			q.fsm.recent.reset(fingerprintOf(q.Image())) // so followers begin with a snapshot
		}
		n, first := addBroker(t, 20, leader)
		_, second := addBroker(t, 21, first)
		if first.hasRaftState() || second.hasRaftState() || len(leader.servers()) != len(members) {
			t.Fatal("the quorum has taken more members")
		}
		mustCreate(t, second, "own")
		if second.Image().NumTopics() != 2 {
			t.Error("Submit returned on a follower before it had seen its change")
		}
		b, _ := second.Image().Broker(21)
		submit[any](t, second, controller.BrokerHeartbeat{ID: b.ID, Epoch: b.Epoch})
		s := awaitMembers(t, first, 1, maxObserverMembers+2)
		if o := s.Observers[maxObserverMembers+1]; o.ID != 21 || o.LogEndOffset != s.HighWatermark || o.LastCaughtUp.IsZero() {
			t.Errorf("%+v at %d", o, s.HighWatermark)
		}
		for _, id := range []int32{10, 20} {
			c, err := second.CallBroker(id, "alice", 20*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			if text, err := io.ReadAll(c); errors.Join(err, c.Close()) != nil || string(text) != "alice" {
				t.Errorf("node %d says %q, %v", id, text, err)
			}
		}

		_ = first.Close()
		n.change = func(o *Options) { o.MayFollow, o.Observer, o.MustExist = true, true, true } // no address to join: it must not bootstrap a cluster
		awaitSameImage(t, ready(t, n.open()), leader)

		_ = second.Close()
		testwait.Until(t, "a follower that is dead is fenced", func() bool { return !leader.Image().Active(21) })
	})
}

func TestAFollowerLearnsOfANewLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		voters := openThree(t)
		addObserverMembers(t, ready(t, voters[0]))
		_, follower := addBroker(t, 20, voters[0])
		_ = leaderOf(t, voters).Close()
		registerAs(t, follower, 30, 1)
		if !follower.Image().Active(30) || follower.hasRaftState() {
			t.Error("it lacks its change, or is a member")
		}
	})
}

// Not in a bubble: it makes a node hang on a mutex.
func TestTheTreeRepairsItself(t *testing.T) {
	t.Parallel()
	leader := ready(t, newTestNode(t, env.NewMem()).open())
	members := append(addObserverMembers(t, leader), leader)
	n, parent := addBroker(t, 20, leader)
	for id := range int32(treeDegree*len(members) - 1) { // stopped brokers fill the other positions below the members
		submit[any](t, leader, controller.RegisterBroker{ID: 21 + id, Incarnation: [16]byte{1}, Site: parent.Site()})
	}
	_, child := addBroker(t, 250, leader)
	awaitParent := func() {
		t.Helper()
		testwait.Until(t, "a follower follows a follower", func() bool { return sourceOf(child, parent) != nil && sourceOf(child, members...) == nil })
	}
	awaitParent()
	mustCreate(t, child, "through-the-parent")
	func() {
		parent.fsm.mu.Lock() // it still sends views
		defer parent.fsm.mu.Unlock()
		mustCreate(t, child, "while-the-parent-hangs")
	}()
	awaitParent()
	_ = parent.Close()
	mustCreate(t, child, "while-the-parent-is-down")
	testwait.Until(t, "the dead parent is fenced", func() bool { return !leader.Image().Active(20) })
	parent, err := Open(context.Background(), n.options(listenAt(t, parent.options.Advertise)))
	if err != nil {
		t.Fatal(err)
	}
	defer parent.Close()
	b, _ := leader.Image().Broker(20)
	submit[any](t, ready(t, parent), controller.UnfenceBroker{ID: b.ID, Epoch: b.Epoch})
	awaitParent()
	mustCreate(t, leader, "at-last")
	awaitSameImage(t, child, leader)
}

func TestRunningFollowerIsPromotedToVoter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		addObserverMembers(t, leader)
		_, follower := addBroker(t, 20, leader)
		var last uint64
		follower.Watch(func(img *controller.Image, _ controller.Changes) {
			if img.LastIndex() < last {
				t.Errorf("the image goes back from %d to %d", last, img.LastIndex())
			}
			last = img.LastIndex()
		})
		for i := range trailingLogs {
			mustCreate(t, leader, fmt.Sprint("t", i))
		}
		if err := leader.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, follower, "after-the-snapshot")
		testwait.Until(t, "it votes", func() bool {
			_, _ = follower.Submit(testContext(t), controller.AlterQuorum{Change: controller.AddVoter, ID: 20, Directory: follower.options.DirectoryID})
			return len(votersOf(leader.servers())) == 2
		})
		testwait.Until(t, "it leads", func() bool {
			leader.StepDown()
			return follower.leader.isActiveController() && follower.follower.view.Load() == nil
		})
		registerAs(t, follower, 30, 1)
		awaitSameImage(t, follower, leader)
	})
}

func TestNoMetadataFollowersBelowTheirFeatureLevel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		if mustFollow(controller.NewImage(), slices.Repeat([]raft.Server{{Suffrage: raft.Nonvoter}}, 20), "7.x", false) {
			t.Error("a node is told to follow")
		}
	})
}

// Whatever a source sends, a follower neither panics nor hangs.
func FuzzFollow(f *testing.F) {
	var snapshot bytes.Buffer
	_ = controller.NewImage().WriteSnapshot(&snapshot)
	f.Add(frame{kind: frameSnapshot, body: snapshot.Bytes()}.bytes())
	f.Add(frame{kind: frameSnapshot, body: snapshot.Bytes()[:5]}.bytes())
	f.Add(frame{1, frameBatch, controller.NewImage().Batch(0, nil).Encode(make([]byte, 8))}.bytes())
	f.Add(frame{kind: frameView, body: view{members: []raft.Server{{ID: "0.x"}}}.bytes()}.bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		in := bytes.NewReader(data)
		first, err := readFrame(in)
		if err != nil {
			return
		}
		if v, ok := parseView(first.body); ok && len(sourcesOf(1, v.members, nil)) == 0 {
			t.Error("a view without a source")
		}
		q := &Quorum{fatal: newFatal(nil, slog.New(slog.DiscardHandler))}
		q.fsm = newFSM(func(*controller.Image, controller.Changes) {}, q.fatal)
		_ = (&follower{q: q}).apply(first, in)
	})
}

// A leader without a lease may serve if no controller can be active, so stopped observers must not count as a lost majority.
func TestFollowerCountsOnlyVotersInAStoppedMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		voters := openThree(t)
		observers := addObserverMembers(t, ready(t, voters[0]))
		_, follower := addBroker(t, 20, voters[0])
		testwait.Until(t, "the follower has a view of all members", func() bool { return len(follower.Members()) == len(voters)+len(observers) })
		if got, want := follower.Members(), voters[0].Members(); !maps.Equal(got, want) {
			t.Errorf("the follower has the roles %v, want %v", got, want)
		}
		for _, q := range observers {
			_ = q.Close()
		}
		time.Sleep(2 * pingTimeout) // virtual time, in which the follower would find their ports closed
		if follower.MajorityStopped() {
			t.Error("a majority counts as stopped while all voters run")
		}
		_ = voters[0].Close()
		_ = voters[1].Close()
		testwait.Until(t, "the follower detects the stopped majority", follower.MajorityStopped)
	})
}

func TestViewKeepsTheRoles(t *testing.T) {
	members := []raft.Server{{ID: raft.ServerID(serverID(1, [16]byte{1}))}, {ID: raft.ServerID(serverID(2, [16]byte{2})), Suffrage: raft.Nonvoter}}
	if v, ok := parseView(view{leader: leadership{id: 1}, members: members}.bytes()); !ok || !slices.Equal(v.members, members) {
		t.Errorf("the view is parsed as %+v", v)
	}
}
