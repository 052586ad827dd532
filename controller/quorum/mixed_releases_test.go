package quorum

import (
	"errors"
	"io"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// peerRelease is what a release sends in its hellos.
type peerRelease struct {
	named release
	level int16 // its highest streambus.version; 0 for the first release, which lists no features
	old   bool
}

var (
	release090   = peerRelease{level: 8, old: true}
	release0100  = peerRelease{level: 9}
	peerReleases = map[string]peerRelease{
		"0.1.0":                 {old: true},
		"0.9.0":                 release090,
		"0.10.0":                release0100,
		"named before previous": {named: previousRelease - 1, level: 9, old: true},
		"named previous":        {named: previousRelease, level: 9},
		"next":                  {named: thisRelease + 1, level: 9},
	}
)

// fakePeer accepts every hello as a node of some release, and then closes the connection.
type fakePeer struct {
	t       *testing.T
	self    hello
	address string
	release atomic.Pointer[peerRelease]
}

func startFakePeer(t *testing.T, l net.Listener, self hello, r peerRelease) *fakePeer {
	p := &fakePeer{t: t, self: self, address: l.Addr().String()}
	p.release.Store(&r)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = readHello(c) // the caller reports a failure
			r, response := p.release.Load(), self
			response.Info.release = r.named
			if r.level > 0 {
				response.Info.features = []controller.FeatureRange{{Name: controller.StreambusVersion, Max: r.level}}
			}
			_ = response.write(c)
			_ = c.Close()
		}
	}()
	return p
}

// call returns the connection and the rejection.
func (p *fakePeer) call(to *Quorum, purpose byte) (net.Conn, string) {
	p.t.Helper()
	c, err := env.DialTCP(p.t.Context(), to.options.Env.Net, to.options.Advertise, dialTimeout)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = c.Close() })
	request := p.self
	request.Purpose = purpose
	request.Release = p.release.Load().named
	err = request.write(c)
	response, readErr := readHelloResponse(c)
	if err = errors.Join(err, readErr); err != nil {
		p.t.Fatal(err)
	}
	return c, response.Rejection
}

// replaceWithFakePeer stops a node, and listens at its address.
func replaceWithFakePeer(t *testing.T, q *Quorum, r peerRelease) *fakePeer {
	t.Helper()
	err := q.Close()
	l, listenErr := bubble.Net(t).Listen("tcp", q.options.Advertise)
	if err = errors.Join(err, listenErr); err != nil {
		t.Fatal(err)
	}
	return startFakePeer(t, l, q.hello(""), r)
}

const upgradePath = "upgrade all nodes to 0.10.0 first, or stop all nodes"

func withEachPeerRelease(t *testing.T, test func(*testing.T, peerRelease)) {
	for name, r := range peerReleases {
		bubble.Run(t, name, func(t *testing.T) { test(t, r) })
	}
}

func TestMemberOfAnOldReleaseIsRejectedInBothDirections(t *testing.T) {
	withEachPeerRelease(t, func(t *testing.T, r peerRelease) {
		_, quorums := openThreeNodes(t)
		q := leaderOf(t, quorums)
		peer := replaceWithFakePeer(t, quorumsExcept(quorums, q)[0], r)
		conn, _, err := q.stream.dialPeer(peer.address, peer.self.serverID(), purposeRaft, dialTimeout)
		if err == nil {
			_ = conn.Close()
		}
		if (err != nil) != r.old || errors.Is(err, errOldRelease) != r.old {
			t.Errorf("the connection to it ends with %v", err)
		}
		purposes := []byte{purposeRaft, purposeRequest, purposeHeartbeat, purposeFollow, purposeSnapshot}
		for _, purpose := range purposes {
			if _, rejection := peer.call(q, purpose); (rejection != "") != r.old || strings.Contains(rejection, upgradePath) != r.old {
				t.Errorf("its connection of purpose %d gets the rejection %q", purpose, rejection)
			}
		}
		peer.release.Store(&release0100)
		if _, rejection := peer.call(q, purposeRaft); rejection != "" {
			t.Errorf("after its upgrade to the previous release: %s", rejection)
		}
	})
}

func TestRunningMemberOfAnOldReleaseKeepsItsNodeID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		q := leaderOf(t, quorums)
		peer := replaceWithFakePeer(t, quorumsExcept(quorums, q)[0], release090)
		holder := raft.Server{ID: raft.ServerID(peer.self.serverID()), Address: raft.ServerAddress(peer.address)}
		successor := raft.Server{ID: raft.ServerID(hello{NodeID: peer.self.NodeID, DirectoryID: [16]byte{9}}.serverID()), Address: "127.0.0.1:1"}
		want := errIdentityTaken(holder).Error()
		for check, err := range map[string]error{"removal": q.membership.checkStopped(holder), "takeover": q.identities.checkTakeover(holder, successor)} {
			if err == nil || err.Error() != want {
				t.Errorf("%s: got %v, want %s", check, err, want)
			}
		}
	})
}

func TestNodeOfAnOldReleaseCannotJoin(t *testing.T) {
	withEachPeerRelease(t, func(t *testing.T, r peerRelease) {
		q := ready(t, newTestNode(t, env.NewMem()).open())
		peer := startFakePeer(t, bubble.Listen(t), hello{NodeID: 2, DirectoryID: [16]byte{2}}, r)
		id := peer.self.serverID()
		if conn, rejection := peer.call(q, purposeRequest); rejection == "" {
			l := newLink(conn)
			defer l.close()
			f, err := l.request(testContext(t), reqJoin, append([]byte{0, byte(len(id))}, id+peer.address...), nil)
			if err != nil || strings.Contains(string(f.body), upgradePath) != r.old {
				t.Errorf("the join ends with %q, %v", f.body, err)
			}
		}
		if _, member := q.findMember(raft.ServerID(id)); member == r.old {
			t.Errorf("it is a member: %t", member)
		}
		if _, rejection := peer.call(q, purposeRequest); strings.Contains(rejection, upgradePath) != r.old {
			t.Errorf("its next attempt gets the rejection %q", rejection)
		}
	})
}

func TestEmptyNodeCannotJoinAnOldRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		peer := startFakePeer(t, bubble.Listen(t), hello{NodeID: 2, ClusterID: "old"}, release090)
		o := newTestNode(t, env.NewMem()).options(bubble.Listen(t))
		o.Join = []string{peer.address}
		q, err := Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		if err := q.WaitReady(testContext(t)); !errors.Is(err, errOldRelease) {
			t.Errorf("the start ends with %v", err)
		}
	})
}

func TestCheckPeersFindsAStoredMemberAndChangesNothing(t *testing.T) {
	withEachPeerRelease(t, func(t *testing.T, r peerRelease) {
		_, quorums := openThreeNodes(t)
		q := ready(t, quorums[0])
		o := Options{Env: q.options.Env, Dir: q.options.Dir, NodeID: q.options.NodeID}
		if err := errors.Join(q.Close(), quorums[1].Close()); err != nil {
			t.Fatal(err)
		}
		if IsUpgrade(o.Env.FS, o.Dir) {
			t.Error("every restart counts as an upgrade")
		}
		replaceWithFakePeer(t, quorums[2], r)
		before := filesBelow(o.Env.FS, o.Dir)
		if err := CheckPeers(o); (err != nil) != r.old || errors.Is(err, errOldRelease) != r.old {
			t.Errorf("the check ends with %v", err)
		}
		if len(before) == 0 || !maps.Equal(before, filesBelow(o.Env.FS, o.Dir)) {
			t.Error("the directory has changed")
		}
	})
}

func TestCheckPeersIgnoresAnotherNodeAtAStoredAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		q := ready(t, quorums[0])
		address := quorums[2].options.Advertise
		err := errors.Join(q.Close(), quorums[2].Close())
		l, listenErr := bubble.Net(t).Listen("tcp", address)
		if err = errors.Join(err, listenErr); err != nil {
			t.Fatal(err)
		}
		startFakePeer(t, l, hello{NodeID: 7}, release090)
		o := Options{Env: q.options.Env, Dir: q.options.Dir, NodeID: q.options.NodeID}
		if err := CheckPeers(o); err != nil {
			t.Error(err)
		}
		o.Join = []string{address}
		if err := CheckPeers(o); !errors.Is(err, errOldRelease) {
			t.Errorf("at a configured address: %v", err)
		}
	})
}

func filesBelow(fs env.FS, dir string) map[string]string {
	files := map[string]string{}
	names, _ := fs.List(dir) // it fails for a file
	for _, name := range names {
		path := filepath.Join(dir, name)
		if content, err := fs.ReadFile(path); err == nil {
			files[path] = string(content)
		}
		maps.Copy(files, filesBelow(fs, path))
	}
	return files
}

// Release 0.10.0 reads the last byte of a request as a flag that it ignores, and skips unknown lines of a response.
func TestHelloRequestNamesTheRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := bubble.Listen(t)
		defer l.Close()
		s := stream{net: bubble.Net(t), self: func(string) hello { return hello{NodeID: 3} }}
		go func() { _, _, _ = s.dialPeerAt(l.Addr().String(), "", purposeProbe, dialTimeout) }()
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		want := "SBCL\x01\x02\x00\x00\x00\x03" + strings.Repeat("\x00", 16+3*2) + string([]byte{byte(thisRelease)})
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
			t.Errorf("sent %q (%v), want %q", got, err, want)
		}
	})
}
