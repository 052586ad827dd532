package quorum

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// DiskBypass provides quorum operations for a node whose disk is slow or stalled. None of them needs Raft's main loop,
// the store or the watchers, which may all be waiting for that disk. Only Apply is safe for concurrent use.
type DiskBypass struct {
	Quorum *Quorum

	resignations int
	resignedAt   time.Time
	accepted     atomic.Pointer[acceptedHeartbeat] // the last one that another node has acknowledged
}

// acceptedHeartbeat identifies the active controller that accepted a heartbeat or another command, and the metadata
// index in its response.
type acceptedHeartbeat struct {
	server raft.Server
	index  uint64
}

// Resign makes another voter start an election, if this node is the active controller.
//
// Raft's heartbeats need no disk, so the other voters never time out on a leader that cannot append. StepDown cannot
// help, because it runs in the main loop. Resign sends Raft's TimeoutNow itself. If the receiver loses the election,
// its new term still deposes this node.
//
// This node cannot store that term, so it may continue to consider itself the leader. Resign therefore acts only while
// the other voters still accept its requests. They must also be a majority by themselves: a controller that only renews
// sessions is better than none.
func (b *DiskBypass) Resign(ctx context.Context) error {
	q := b.Quorum
	term := q.raft.Load().CurrentTerm()
	now := q.options.Env.Clock.Now()
	window := q.responseWindow()
	// After two windows, voters that follow a successor no longer count as responding to this node.
	if !q.transport.leadsIn(term) || now.Sub(b.resignedAt) < 2*window {
		return nil
	}
	voters := votersOf(q.servers())
	successors := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool {
		p, ok := q.progress.get(s.ID, term)
		return s.ID == q.id || !ok || now.Sub(p.ackedSendTime) > window
	})
	if len(successors) <= len(voters)/2 {
		return nil
	}
	slices.SortStableFunc(successors, func(x, y raft.Server) int {
		return cmp.Compare(q.progress.matchIndex(y.ID), q.progress.matchIndex(x.ID))
	})
	to := successors[b.resignations%len(successors)] // the first choice may have a stalled disk too
	b.resignations++
	b.resignedAt = now
	sent := make(chan error, 1)
	q.spawn(func() {
		sent <- q.transport.TimeoutNow(to.ID, to.Address, q.transport.timeoutNow(q.id), &raft.TimeoutNowResponse{})
	})
	select {
	case err := <-sent:
		return err
	case <-ctx.Done():
		return fmt.Errorf("voter %s does not respond: %w", to.ID, ctx.Err())
	}
}

// Heartbeat delivers a broker heartbeat to the active controller. It sends it to all voters, because this node may have
// missed an election. Unlike [Quorum.Submit] it does not wait for the resulting metadata, and so it does not renew the
// lease.
func (b *DiskBypass) Heartbeat(ctx context.Context, h controller.BrokerHeartbeat) error {
	return b.Submit(ctx, h)
}

// Submit is like Heartbeat, for any controller.Repeatable command. It discards the result. Just after Resign it skips
// this node, which would execute the command and then wait for its disk.
func (b *DiskBypass) Submit(ctx context.Context, c controller.Command) error {
	q := b.Quorum
	voters := votersOf(q.servers())
	if v := q.follower.view.Load(); v != nil && v.leader.known {
		voters = []raft.Server{{ID: raft.ServerID(v.leader.server), Address: raft.ServerAddress(v.leader.address)}}
	}
	if q.options.Env.Clock.Now().Sub(b.resignedAt) < q.responseWindow() {
		voters = slices.DeleteFunc(voters, func(s raft.Server) bool { return s.ID == q.id })
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(voters))
	for _, voter := range voters {
		requests.Go(func() { results <- b.submitTo(ctx, voter, c) })
	}
	errs := []error{errors.New("no active controller accepted the request")}
	for range voters {
		err := <-results
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (b *DiskBypass) submitTo(ctx context.Context, voter raft.Server, command controller.Command) error {
	q := b.Quorum
	if voter.ID == q.id {
		c := newCall(command)
		c.remote = true // does not wait for the watchers
		return q.submitToDriver(ctx, c).err
	}
	body, err := controller.EncodeCommand(nil, command)
	if err != nil {
		return err
	}
	l := q.stream.standby.link(voter.ID)
	if l == nil {
		connection := &leaderLink{q: q, purpose: purposeRequest}
		defer connection.close()
		if l, err = connection.get(ctx, leadership{server: string(voter.ID), address: string(voter.Address)}); err != nil {
			return fmt.Errorf("voter %s is unreachable", voter.ID)
		}
	}
	f, _, err := l.command(ctx, body, q.closing)
	if err != nil {
		return fmt.Errorf("voter %s: %w", voter.ID, err)
	}
	index, _, ok := f.splitIndex()
	if f.kind != respValue || !ok {
		return fmt.Errorf("voter %s rejected it", voter.ID)
	}
	b.accepted.Store(&acceptedHeartbeat{voter, index})
	return nil
}

// CatchUp advances an image at least to the result of the last Heartbeat. It fetches the committed batches as a
// metadata follower does (tree.go), but neither stores them nor passes them to the watchers. After an error it returns
// the image that it has reached.
func (b *DiskBypass) CatchUp(ctx context.Context, image *controller.Image) (*controller.Image, error) {
	if local := b.Quorum.LatestImage(); local.LastIndex() > image.LastIndex() {
		image = local
	}
	target := b.accepted.Load()
	if target == nil || image.LastIndex() >= target.index {
		return image, nil
	}
	err := b.fetch(ctx, target, image.LastIndex(), func(in io.Reader) (uint64, error) {
		next, err := readNextImage(in, image)
		if err == nil {
			image = next
		}
		return image.LastIndex(), err
	})
	return image, err
}

// Apply is CatchUp for a disk that is only slow: it applies the batches to this node's own metadata, and so passes them to the watchers.
//
// The metadata is then ahead of the node's Raft log, as it is on a metadata follower that becomes a member. That is safe because the
// batches are committed, and the node neither votes nor acknowledges entries by its metadata. When Raft delivers them later, they are stale.
func (b *DiskBypass) Apply(ctx context.Context) error {
	q := b.Quorum
	target, from := b.accepted.Load(), q.LatestImage().LastIndex()
	if target == nil || from >= target.index {
		return nil
	}
	return b.fetch(ctx, target, from, func(in io.Reader) (uint64, error) {
		f, err := readFrame(in)
		if err == nil && f.kind != frameView {
			err = q.follower.apply(f, in)
		}
		if errors.Is(err, controller.ErrStale) {
			err = nil // Raft has applied the batch first
		}
		return q.LatestImage().LastIndex(), err
	})
}

// fetch requests the batches after an index, and calls read for each message until the index that it returns has reached the target.
func (b *DiskBypass) fetch(ctx context.Context, target *acceptedHeartbeat, index uint64, read func(io.Reader) (uint64, error)) error {
	conn, _, err := b.Quorum.stream.dialPeer(string(target.server.Address), string(target.server.ID), purposeFollow, dialTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := conn.Write(frame{id: index, kind: notifyIndex}.bytes()); err != nil {
		return err
	}
	for in := bufio.NewReader(conn); index < target.index; {
		if index, err = read(in); err != nil {
			return fmt.Errorf("fetch metadata from voter %s: %w", target.server.ID, err)
		}
	}
	return nil
}

// readNextImage applies the next message of a metadata source to an image.
func readNextImage(in io.Reader, image *controller.Image) (*controller.Image, error) {
	switch f, err := readFrame(in); {
	case err != nil:
		return nil, err
	case f.kind == frameView:
		return image, nil
	case f.kind == frameBatch && len(f.body) >= 8:
		next, _, err := image.ApplyBatch(f.id, binary.BigEndian.Uint64(f.body), f.body[8:])
		return next, err
	case f.kind == frameSnapshot:
		return controller.ReadSnapshot(&snapshotChunkReader{in: in, chunk: f.body})
	default:
		return nil, fmt.Errorf("unexpected frame of kind %d with %d bytes", f.kind, len(f.body))
	}
}
