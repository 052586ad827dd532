package quorum

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const (
	// sourceSilence is how long a follower stays with a source that is of no use. It must be well below a broker's session: a heartbeat
	// returns only when its node has the metadata that the answer rests on. It must also exceed the round-trip time.
	sourceSilence = 2 * time.Second
	// sourceCheck is how often a follower looks whether its best source is another one, and answers.
	sourceCheck = 2 * time.Second
)

// followedKey is where the store has the addresses of the members, on a node that follows. With them it finds its cluster after a restart,
// whatever its configuration names, and never founds another one.
const followedKey = "FollowedMembers"

var errUselessSource = errors.New("the metadata source has no leader or is lagging")

// follower gets the metadata of a node that is no member (tree.go).
type follower struct {
	q      *Quorum
	view   atomic.Pointer[view] // nil: this node does not follow
	needed atomic.Uint64        // an index that is committed, by an answer of the leader
	lost   atomic.Bool          // it has no source that works
}

// remembered returns the addresses of the members that this directory has followed.
func (f *follower) remembered() []string {
	text, _ := f.q.store.Get([]byte(followedKey)) // the only error is that there are none
	return strings.Fields(string(text))
}

// see takes a view, and returns false if it is none or has an earlier leader than the last one.
func (f *follower) see(body []byte) bool {
	v, ok := parseView(body)
	old := f.view.Load()
	if !ok || old != nil && v.leader.term < old.leader.term {
		return false
	}
	if old == nil || !slices.Equal(old.members, v.members) {
		var addresses []byte
		for _, s := range v.members {
			addresses = fmt.Appendln(addresses, s.Address)
		}
		_ = f.q.store.Set([]byte(followedKey), addresses) // its errors are fatal
	}
	f.setView(&v)
	return true
}

func (f *follower) setView(v *view) {
	f.view.Store(v)
	f.lost.Store(false)
	f.q.driver.wake()
}

func (f *follower) behind() bool { return f.q.fsm.image.Load().LastIndex() < f.needed.Load() }

func (f *follower) sources() []raft.Server {
	members := f.view.Load().members
	return sourcesOf(f.q.options.NodeID, members, followersOf(f.q.fsm.image.Load(), members))
}

// run follows one source after the other, until this node is a member or the quorum closes.
func (f *follower) run() {
	q := f.q
	q.options.Logger.Info("metadata quorum has enough members, following it as an observer")
	var failed []raft.Server // since a source worked last
	for !q.joined() {
		if q.stream.isClosing() || q.fatal.failed() {
			return
		}
		left := slices.DeleteFunc(f.sources(), func(s raft.Server) bool { return slices.Contains(failed, s) })
		if len(left) == 0 {
			f.askForMembers()
			failed = nil
			continue
		}
		began := time.Now()
		err := f.follow(left[0])
		if worked := !f.lost.Swap(true); worked && time.Since(began) >= sourceCheck {
			failed = nil
		}
		failed = append(failed, left[0])
		q.options.Logger.Debug("switching metadata source", "source", left[0].ID, "reason", err)
	}
	f.setView(nil)
}

// askForMembers asks the configured addresses for the members when none of the known ones works. All may have been replaced.
func (f *follower) askForMembers() {
	q := f.q
	q.stream.retrying("metadata_fetch", errors.New("cannot fetch metadata from any quorum member"), "members", f.remembered())
	q.stream.retrying("quorum_join", q.askToJoin(q.others()))
	q.stream.pause(joinPause)
}

// follow takes the metadata from a source until that fails, or a better one answers.
func (f *follower) follow(from raft.Server) error {
	q := f.q
	conn, _, err := q.stream.call(string(from.Address), string(from.ID), purposeFollow, dialTimeout)
	if err != nil {
		return err
	}
	over, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		f.awaitBetterSource(from, over)
		_ = conn.Close()
	}()
	defer func() {
		close(over)
		<-watched
	}()
	if _, err := conn.Write(frame{id: q.fsm.image.Load().LastIndex(), kind: tellIndex}.bytes()); err != nil {
		return err
	}
	return f.receive(bufio.NewReader(impatientReader{conn}))
}

// awaitBetterSource also returns when over or the quorum is closed.
func (f *follower) awaitBetterSource(current raft.Server, over <-chan struct{}) {
	ticker := time.NewTicker(sourceCheck)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-over:
			return
		case <-f.q.closing:
			return
		}
		if best := f.sources()[0]; best != current && !f.behind() && f.knowsLeader(best) {
			return
		}
	}
}

// knowsLeader asks a source for its view, and for no events.
func (f *follower) knowsLeader(s raft.Server) bool {
	conn, _, err := f.q.stream.call(string(s.Address), string(s.ID), purposeFollow, probeTimeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, _ = conn.Write(frame{id: ^uint64(0), kind: tellIndex}.bytes()) // after an error the read fails, too
	first, err := readFrame(impatientReader{conn})
	return err == nil && len(first.body) > 0
}

// receive applies what a source sends. It returns nil once this node is a member.
func (f *follower) receive(in io.Reader) error {
	for useful := time.Now(); time.Since(useful) < sourceSilence; {
		next, err := readFrame(in)
		if err != nil || f.q.joined() {
			return err
		}
		if next.kind != sendView {
			if err := f.apply(next, in); err != nil {
				return err
			}
		} else if !f.see(next.body) || f.behind() {
			continue
		}
		useful = time.Now()
	}
	return errUselessSource
}

// apply applies a batch, or the snapshot that begins with this frame. Metadata that this release can't read is fatal, as on a member.
func (f *follower) apply(next frame, in io.Reader) (err error) {
	switch {
	case next.kind == sendBatch && len(next.body) >= 8:
		err = f.q.fsm.applyBatch(next.id, binary.BigEndian.Uint64(next.body), next.body[8:])
	case next.kind == sendSnapshot:
		parts := &snapshotParts{in: in, part: next.body}
		if err = f.q.fsm.Restore(io.NopCloser(parts)); parts.err != nil {
			return parts.err
		}
	default:
		return fmt.Errorf("unexpected frame of kind %d with %d bytes", next.kind, len(next.body))
	}
	if err != nil && !errors.Is(err, controller.ErrStale) {
		f.q.fatal.report(err)
	}
	return err
}

// tellProgress tells the leader, before a heartbeat, how far this node is, if that has changed.
func (f *follower) tellProgress(ctx context.Context, l *link) {
	if index := f.q.fsm.image.Load().LastIndex(); f.view.Load() != nil && l.toldIndex.Swap(index) != index {
		_ = l.write(ctx, frame{id: index, kind: tellIndex}) // the heartbeat meets the same error
	}
}

// impatientReader fails if no byte arrives for sourceSilence.
type impatientReader struct{ conn net.Conn }

func (r impatientReader) Read(b []byte) (int, error) {
	_ = r.conn.SetReadDeadline(time.Now().Add(sourceSilence))
	return r.conn.Read(b)
}

// snapshotParts reads a snapshot out of frames. A snapshot marks its own end, so no frame behind it is read.
type snapshotParts struct {
	in   io.Reader
	part []byte
	err  error // of the connection
}

func (s *snapshotParts) Read(b []byte) (int, error) {
	for len(s.part) == 0 {
		next, err := readFrame(s.in)
		if err == nil && next.kind != sendSnapshot {
			err = fmt.Errorf("unexpected frame of kind %d within a snapshot", next.kind)
		}
		if err != nil {
			s.err = err
			return 0, err
		}
		s.part = next.body
	}
	n := copy(b, s.part)
	s.part = s.part[n:]
	return n, nil
}
