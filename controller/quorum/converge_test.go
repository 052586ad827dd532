package quorum

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// lossyNet is one node's network. It loses and delays responses to joins and commands, and holds join requests back until the test
// delivers them. It always holds the first one, so that every node has a late join.
type lossyNet struct {
	env.Net
	joinsLost atomic.Bool // no further join request arrives

	mu      sync.Mutex
	rng     *rand.Rand
	heldAny bool
	held    []heldJoin
}

type heldJoin struct {
	conn    net.Conn
	request []byte
}

func (n *lossyNet) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := n.Net.Dial(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return &lossyConn{Conn: conn, net: n}, nil
}

func (n *lossyNet) takeHeld() []heldJoin {
	n.mu.Lock()
	defer n.mu.Unlock()
	held := n.held
	n.held = nil
	return held
}

// deliverHeld sends the held join requests, and waits for their responses.
func (n *lossyNet) deliverHeld() {
	for _, h := range n.takeHeld() {
		_ = h.conn.SetDeadline(time.Now().Add(2 * joinTimeout))
		if _, err := h.conn.Write(h.request); err == nil {
			_, _ = readFrame(h.conn)
		}
		_ = h.conn.Close()
	}
}

type lossyConn struct {
	net.Conn
	net   *lossyNet
	held  atomic.Bool // the connection belongs to a heldJoin
	lose  atomic.Bool
	delay atomic.Int64
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if len(p) < frameHeader || int(binary.BigEndian.Uint32(p)) != len(p)-4 {
		return c.Conn.Write(p)
	}
	isJoin := p[frameHeader-1] == reqJoin
	if !isJoin && p[frameHeader-1] != reqTimedCommand {
		return c.Conn.Write(p)
	}
	n := c.net
	n.mu.Lock()
	defer n.mu.Unlock()
	switch fate := n.rng.IntN(4); {
	case isJoin && n.joinsLost.Load():
		return 0, net.ErrClosed
	case isJoin && (fate == 0 || !n.heldAny):
		n.heldAny = true
		n.held = append(n.held, heldJoin{c.Conn, slices.Clone(p)})
		c.held.Store(true)
		return len(p), c.Conn.SetReadDeadline(time.Now()) // the sender gives up
	case fate == 1:
		c.lose.Store(true)
	case fate == 2:
		c.delay.Store(n.rng.Int64N(int64(2 * joinBackoff)))
	}
	return c.Conn.Write(p)
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(c.delay.Swap(0)))
	if c.lose.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *lossyConn) Close() error {
	if c.held.Load() {
		return nil
	}
	return c.Conn.Close()
}

// lossyNode is a running node of a lossyCluster.
type lossyNode struct {
	*Quorum
	out *lossyNet
}

// lossyCluster changes a quorum's membership at random, and knows which role each node must end up with.
type lossyCluster struct {
	t       *testing.T
	network *faultynet.Network
	rng     *rand.Rand
	nodes   map[int32]*lossyNode
	votes   map[int32]bool
	disks   byte
}

// start opens a node with an empty disk. While cut is set, it can send requests but gets no log.
func (c *lossyCluster) start(id int32, cut bool) *lossyNode {
	if cut {
		c.network.Set(faultynet.Dropping, func(f faultynet.Flow) bool { return f.To == id && f.Dialer != id })
	}
	node := newTestNode(c.t, env.NewMem())
	node.id = id
	o := node.options(bubble.Listen(c.t))
	attach(c.network, &o)
	n := &lossyNode{out: &lossyNet{Net: o.Env.Net, rng: rand.New(rand.NewPCG(c.rng.Uint64(), 0))}}
	c.disks++
	o.DirectoryID[2] = c.disks
	o.Env.Net = n.out
	for _, other := range c.ids() {
		o.Join = append(o.Join, c.nodes[other].options.Advertise)
	}
	c.rng.Shuffle(len(o.Join), func(i, j int) { o.Join[i], o.Join[j] = o.Join[j], o.Join[i] })
	var err error
	if n.Quorum, err = Open(context.Background(), o); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		_ = n.Close()
		for _, h := range n.out.takeHeld() {
			_ = h.conn.Close()
		}
	})
	c.nodes[id] = n
	return n
}

func (c *lossyCluster) ids() []int32 { return slices.Sorted(maps.Keys(c.nodes)) }

// withVote returns the IDs of the nodes that must be voters, or of those that must not.
func (c *lossyCluster) withVote(vote bool) []int32 {
	return slices.DeleteFunc(c.ids(), func(id int32) bool { return c.votes[id] != vote })
}

func (c *lossyCluster) pick(ids []int32) int32 { return ids[c.rng.IntN(len(ids))] }

func (c *lossyCluster) leader() (leader *Quorum) {
	testwait.Until(c.t, "a leader", func() bool {
		for _, n := range c.nodes {
			if n.leader.isActiveController() {
				leader = n.Quorum
			}
		}
		return leader != nil
	})
	return leader
}

// join adds a node. If interrupted, the leader changes between its admission and its promotion, and none of its later requests arrives.
func (c *lossyCluster) join(id int32, interrupted bool) {
	c.t.Logf("node %d joins, interrupted: %v", id, interrupted)
	n := c.start(id, interrupted)
	if !interrupted {
		return
	}
	testwait.Until(c.t, "the node is admitted", func() bool {
		_, admitted := c.leader().findMember(n.id)
		return admitted && c.leader().raft.Load().Barrier(0).Error() == nil
	})
	n.out.joinsLost.Store(true)
	old := c.leader()
	testwait.Until(c.t, "another leader", func() bool {
		old.StepDown()
		return c.leader() != old
	})
	c.network.Heal()
}

// setVote promotes or demotes a node through a random one, and retries as an operator would. The leader may change meanwhile.
func (c *lossyCluster) setVote(id int32, vote bool) {
	c.t.Logf("node %d gets vote: %v", id, vote)
	command, already := alter(controller.RemoveVoter, c.nodes[id].Quorum), kafkaproto.ErrVoterNotFound
	if vote {
		command, already = alter(controller.AddVoter, c.nodes[id].Quorum), kafkaproto.ErrDuplicateVoter
	}
	via := c.nodes[c.pick(c.ids())]
	defer c.maybeChangeLeader()()
	testwait.Until(c.t, "the change is acknowledged", func() bool {
		_, err := via.Submit(testContext(c.t), command)
		return err == nil || errors.Is(err, already)
	})
	c.votes[id] = vote
}

// maybeChangeLeader may transfer the leadership after a random delay. The result waits for that.
func (c *lossyCluster) maybeChangeLeader() (wait func()) {
	var transfer sync.WaitGroup
	if delay := c.rng.Int64N(int64(joinBackoff)); c.rng.IntN(2) == 0 {
		leader := c.leader()
		transfer.Go(func() {
			time.Sleep(time.Duration(delay))
			leader.StepDown()
		})
	}
	return transfer.Wait
}

// replaceDisk restarts a node with an empty disk.
func (c *lossyCluster) replaceDisk(id int32) {
	c.t.Logf("node %d loses its disk", id)
	if err := c.nodes[id].Close(); err != nil {
		c.t.Fatal(err)
	}
	delete(c.nodes, id)
	defer c.maybeChangeLeader()()
	c.start(id, false)
}

// converge waits until every node's configuration has exactly the running nodes, in their expected roles.
func (c *lossyCluster) converge() {
	c.t.Helper()
	var want []string
	for _, id := range c.ids() {
		want = append(want, fmt.Sprintf("%s voter=%v", c.nodes[id].id, c.votes[id]))
	}
	deadline := time.Now().Add(time.Minute)
	for _, n := range c.nodes {
		for {
			var got []string
			for _, s := range n.Quorum.servers() {
				node, _ := nodeOf(s.ID)
				got = append(got, fmt.Sprintf("%s voter=%v", s.ID, n.Quorum.Members()[node]))
			}
			if slices.Sort(got); slices.Equal(got, want) {
				break
			}
			if time.Now().After(deadline) {
				c.t.Fatalf("node %s has the members\n%q, want\n%q", n.id, got, want)
			}
			time.Sleep(catchUpPollInterval)
		}
	}
}

func (c *lossyCluster) deliverLateJoins() {
	c.t.Log("late joins arrive")
	c.leader()
	for _, id := range c.ids() {
		c.nodes[id].out.deliverHeld()
	}
}

func TestMembershipConvergesDespiteLostAndDelayedResponses(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 3
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				c := &lossyCluster{t: t, network: faultynet.New(t, bubble.Net(t)), rng: rand.New(rand.NewPCG(seed, 1)), nodes: map[int32]*lossyNode{}, votes: map[int32]bool{}}
				for id := int32(1); id <= 4; id++ {
					c.votes[id] = true
					c.join(id, id > 2 && c.rng.IntN(3) == 0)
					c.converge()
				}
				for range 6 {
					voters, observers := c.withVote(true), c.withVote(false)
					switch step := c.rng.IntN(5); {
					case step == 0 && len(observers) > 0:
						c.setVote(c.pick(observers), true)
					case step == 1 && len(observers) > 0:
						c.replaceDisk(c.pick(observers))
					case step == 2 && len(voters) > 2:
						c.replaceDisk(c.pick(voters))
					case len(voters) > 2:
						c.setVote(c.pick(voters), false)
					default:
						c.deliverLateJoins()
					}
					c.converge()
				}
				c.deliverLateJoins()
				c.converge()
				awaitRoles(t, c.leader(), c.votes)
			})
		})
	}
}
