package gateway

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Arrivals applies steps 1 and 5 of late.go on the node that executes the requests. Its zero value is ready for use.
type Arrivals struct {
	mu sync.Mutex
	// current and previous hold when each request last arrived. Together they cover at least ArrivalWindow.
	current, previous map[requestDigest]time.Time
	rotated           time.Time
}

type requestDigest struct {
	principal security.Principal
	key       int16
	body      uint64
}

var digestSeed = maphash.MakeSeed()

// Arrival is a request that is about to be executed.
type Arrival struct {
	Header      kafkaproto.RequestHeader
	Body        []byte
	Request     kmsg.Request // the decoded Body
	Principal   security.Principal
	FromGateway bool
	// At is when it arrived, and WindowStart when the previous request of its connection did.
	At, WindowStart time.Time
}

// Admit reports whether a request may still act. It must also see those of direct connections, which may be retries.
func (a *Arrivals) Admit(r Arrival, clock env.Clock) bool {
	if !needsWindow(r.Header.Key) {
		return true
	}
	digest := requestDigest{r.Principal, r.Header.Key, maphash.Bytes(digestSeed, r.Body)}
	if end, ok := r.Request.(*kmsg.EndTxnRequest); ok { // an abort also overtakes a commit
		digest.body = maphash.String(digestSeed, end.TransactionalID)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := clock.Now()
	overtaken := a.current[digest].After(r.WindowStart) || a.previous[digest].After(r.WindowStart)
	timed := r.FromGateway && r.Header.CorrelationID&timedBit != 0
	if timed && (overtaken || now.Sub(r.WindowStart) > ArrivalWindow) {
		return false
	}
	if now.Sub(a.rotated) > ArrivalWindow {
		a.previous = a.current
		a.current = map[requestDigest]time.Time{}
		a.rotated = now
	}
	if r.At.After(a.current[digest]) {
		a.current[digest] = r.At
	}
	return true
}
