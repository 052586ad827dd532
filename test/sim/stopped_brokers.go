package sim

import (
	"errors"
	"sync"
	"time"
)

// stoppedBrokers models how a broker without a lease learns that another one has stopped (node/internal/liveness): it probes in the
// background, and a refused connection counts for a while. The other broker may have started again by then.
type stoppedBrokers struct {
	l *process

	mu     sync.Mutex
	probes [firstControllerID]stopProbe // by broker id
}

type stopProbe struct {
	running, portClosed bool
	finished            time.Duration
}

const (
	stopProbeInterval = 250 * time.Millisecond
	probeLifetime     = 5 * time.Second
)

// stopped is partition.Options.Stopped.
func (b *stoppedBrokers) stopped(id int32) bool {
	l := b.l
	b.mu.Lock()
	defer b.mu.Unlock()
	last := b.probes[id]
	age := l.s.now() - last.finished
	if !last.running && age >= stopProbeInterval {
		last.running = true
		b.probes[id] = last
		l.s.after(0, &event{owner: l.n, process: l, what: "probe a broker", do: func() { b.probe(id) }})
	}
	return last.portClosed && age < probeLifetime
}

func (b *stoppedBrokers) probe(id int32) {
	l := b.l
	l.s.call(l.n.id, id, laneAlive, func(_ *process, reply func(any)) { reply(nil) }, func(_ any, err error) {
		l.s.after(0, &event{owner: l.n, process: l, what: "broker probed", do: func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.probes[id] = stopProbe{portClosed: errors.Is(err, errPortClosed), finished: l.s.now()}
		}})
	})
}
