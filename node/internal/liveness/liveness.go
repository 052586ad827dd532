package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/peer"
)

// liveness keeps clients from being sent to brokers that have just died.
//
// A client asks for metadata within a millisecond of its leader's death, before the controller, or even this node, can have
// noticed. Told of the dead leader once more, it may not ask again for seconds (metadata.min.age of franz-go: five). So before each
// answer that names brokers, this node asks all brokers that it is connected to for a sign of life. If one has died, the answer
// waits until the controller has fenced it and others lead.
type liveness struct {
	n      *Node
	rounds rounds // of questions to all brokers; those who ask at the same time share one

	departed departed

	mu       sync.Mutex
	suspects map[int32]suspect // by node id
}

// suspect is one registration of a broker whose connection broke.
type suspect struct {
	epoch int64
	until time.Time // the controller should have fenced it by then
}

const (
	signTimeout  = 100 * time.Millisecond
	fenceTimeout = 1500 * time.Millisecond
	probeTimeout = 300 * time.Millisecond // how long a broker that could not be asked is tried to be asked again
	fencePoll    = time.Millisecond
	probePause   = 10 * time.Millisecond
)

// AwaitFencing returns when the metadata names no dead broker, as far as this node can tell within fenceTimeout.
func (l *liveness) AwaitFencing(ctx context.Context) {
	clock := l.n.o.Env.Clock
	end := clock.Now().Add(fenceTimeout)
	if len(l.n.peers.Connected()) > 0 {
		l.rounds.wait(ctx)
	}
	for l.anySuspect() && clock.Now().Before(end) && l.pause(ctx, fencePoll) {
	}
}

// JustDied returns whether clients are still told of a fenced broker.
func (l *liveness) JustDied(id int32) bool { return l.departed.has(id) }

func (l *liveness) pause(ctx context.Context, wait time.Duration) bool {
	t := l.n.o.Env.Clock.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-ctx.Done():
	case <-l.n.ending.Done():
	}
	return false
}

// askAll asks all brokers that this node is connected to.
func (l *liveness) askAll() {
	var all sync.WaitGroup
	for _, id := range l.n.peers.Connected() {
		all.Go(func() { l.ask(id) })
	}
	all.Wait()
}

// ask asks one broker for a sign of life. A broker that does not answer in time is no suspect: its session decides.
func (l *liveness) ask(id int32) {
	if err := l.requestVersions(id, signTimeout); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		l.connectionFailed(id, peer.SignLane, err)
	}
}

func (l *liveness) requestVersions(id int32, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(l.n.ending, timeout)
	defer cancel()
	_, err := l.n.peers.Do(ctx, id, peer.SignLane, kmsg.NewPtrApiVersionsRequest())
	return err
}

// connectionFailed is told of connections that broke or were refused (peer.Events).
func (l *liveness) connectionFailed(id int32, _ int, err error) {
	b, ok := l.n.quorum.Image().Broker(id)
	if !ok || !b.Active() || errors.Is(err, peer.ErrClosed) || l.n.ending.Err() != nil {
		return
	}
	suspected := suspect{b.Epoch, l.n.o.Env.Clock.Now().Add(fenceTimeout)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if was, known := l.suspects[id]; known && was.epoch == suspected.epoch {
		return
	}
	if l.suspects == nil {
		l.suspects = make(map[int32]suspect)
	}
	l.suspects[id] = suspected
	l.n.running.Go(func() { l.probe(id, suspected.epoch) })
}

// probe clears a broker that answers, or of which nothing can be told. Only a refused connection proves that a process is dead. That a
// connection is accepted does not prove that it lives: a process that is being killed accepts connections for some milliseconds more.
func (l *liveness) probe(id int32, epoch int64) {
	clock := l.n.o.Env.Clock
	for end := clock.Now().Add(probeTimeout); clock.Now().Before(end); {
		err := l.requestVersions(id, signTimeout)
		if errors.Is(err, peer.ErrRefused) {
			return
		}
		if err == nil || !l.pause(l.n.ending, probePause) {
			break
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.suspects[id].epoch == epoch {
		delete(l.suspects, id)
	}
}

// anySuspect says whether the metadata, as clients are told it now, still names a broker that may be dead.
func (l *liveness) anySuspect() (waiting bool) {
	image, now := l.n.quorum.Image(), l.n.o.Env.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, s := range l.suspects {
		b, ok := image.Broker(id)
		switch {
		case !ok || !b.Active() || b.Epoch != s.epoch:
			delete(l.suspects, id)
		case !now.After(s.until):
			waiting = true
		} // else the controller does not fence it: later answers do not wait for that again
	}
	return waiting
}
