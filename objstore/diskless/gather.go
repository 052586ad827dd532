package diskless

// A round of replication takes more bytes than a few references do. Gateways therefore upload at the same moments (writer.untilDue), and
// a leader appends the references of their small batches together.

import (
	"sync"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	// gatherFraction is the part of the upload interval for which a reference waits.
	gatherFraction = 10
	// maxGatheredBytes is the size of a batch that is worth a round of replication.
	maxGatheredBytes = 8 << 10
)

// gathering holds the appends that wait for others.
type gathering struct {
	running fifolock.Mutex // keeps the appends in order

	mu      sync.Mutex
	appends []func()
	timer   env.Timer
}

// Gather calls appendReferences for the references that a gateway has sent, at once or after a moment. It keeps the order of its calls, and
// precedes the callbacks of later calls of Add.
func (s *Service) Gather(references []byte, appendReferences func()) {
	g := &s.gathering
	g.mu.Lock()
	waits := RecordBytes(references) < maxGatheredBytes
	if g.appends = append(g.appends, appendReferences); waits && g.timer == nil {
		g.timer = s.o.Env.Clock.AfterFunc(s.o.UploadInterval/gatherFraction, g.run)
	}
	g.mu.Unlock()
	if !waits {
		g.run()
	}
}

// run returns when the appends of all earlier calls of Gather have run.
func (g *gathering) run() {
	g.running.Lock()
	defer g.running.Unlock()
	g.mu.Lock()
	appends := g.appends
	if g.timer != nil {
		g.timer.Stop()
	}
	g.appends, g.timer = nil, nil
	g.mu.Unlock()
	for _, f := range appends {
		f()
	}
}
