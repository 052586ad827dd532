package modeltest

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxInFlight is the number of a producer's batches that a partition can deduplicate.
const maxInFlight = 5

// interruptUpload pipelines writes to a diskless partition while the store holds their uploads, and may kill a node at that moment.
// The acknowledged batches must be in the log once and in the order of sending. An idempotent producer then sends all of them again.
type interruptUpload struct {
	target
	Batches    []string // at most maxInFlight
	Idempotent bool     `json:",omitempty"`
	uploadFault
	HoldMs int    `json:",omitempty"`
	Kill   string `json:",omitempty"` // "leader", or "uploader", which is the gateway if the client uses one
	// KillLate delays the kill until the responses have arrived, so that the node's cache can't stand in for a missing object.
	KillLate bool `json:",omitempty"`
	Switch   bool `json:",omitempty"` // diskless.enable is turned off after the first write
}

// uploadFault describes what happens to the WAL uploads that the store holds.
type uploadFault struct {
	OnlyFirst bool   `json:",omitempty"` // later uploads overtake it
	Store     string // when the object is stored: "before" or "after" the hold, or "never"
	Lose      bool   `json:",omitempty"` // the response
}

func (op *interruptUpload) generate(g *generator) {
	batches := append(g.batches(), g.batches()...)
	*op = interruptUpload{
		target: target{Partition: g.target().Partition}, Batches: batches[:min(len(batches), maxInFlight)], Idempotent: !g.oneIn(3),
		uploadFault: uploadFault{g.oneIn(2), pick(g, "before", "after", "never"), g.oneIn(3)},
		HoldMs:      pick(g, 0, 0, 0, 50, 50, 500, (epochsToCollect+1)*int(gcInterval.Milliseconds())),
		Kill:        pick(g, "", "leader", "uploader"), KillLate: g.oneIn(3), Switch: g.oneIn(5),
	}
}

// pipelinedWrite is one request of an interruptUpload. base and err are valid when done is closed.
type pipelinedWrite struct {
	batch   *batch
	request *kmsg.ProduceRequest
	done    chan struct{}
	base    int64
	err     error
}

func (op *interruptUpload) apply(r *run) {
	p := r.partition(op.target)
	if !p.topic.diskless {
		return
	}
	original := p.topic.config
	unlimited := original // retention would remove the producer's state
	unlimited.RetentionMs = 0
	unlimited.RetentionBytes = 0
	r.configure(p.topic, unlimited)
	r.startAllNodes()
	r.awaitFullISR()

	writes := op.prepare(r, p)
	op.interrupt(r, p, writes)
	for _, w := range writes {
		r.log.Info("pipelined write", "offset", w.base, "error", w.err)
		if op.Idempotent {
			w.resend(r, p)
		}
		if w.err == nil {
			r.must("pipelined writes keep their order", p.acknowledge(w.batch, w.base))
		} else if code, ok := errors.AsType[*kerr.Error](w.err); ok && !code.Retriable {
			r.failf("a failed upload is retriable", "%v: %v", p, w.err)
		}
	}
	r.writeAs("writes resume", p, "+", nil)
	r.verify(p, readOptions{})
	r.configure(p.topic, original)
}

// prepare writes one record first. It waits out earlier faults, and gives the partition the producer's sequence.
func (op *interruptUpload) prepare(r *run, p *partition) (writes []*pipelinedWrite) {
	from := noProducer
	sequence := int32(-1)
	if op.Idempotent {
		pr := r.initProducer(anyBroker{}, nil, 0)
		r.must("idempotent write is acknowledged", r.writeSequenced(pr, p, r.newBatch(p, "+", nil), produceRequest))
		from = pr.identity
		sequence = pr.last[p].nextSequence
	} else {
		r.writePlain(p, "+", nil)
	}
	for _, keys := range op.Batches {
		b := r.newBatch(p, keys, nil)
		req := produceRequest(p, b.encode(from, sequence))
		req.TimeoutMillis += int32(op.HoldMs)
		writes = append(writes, &pipelinedWrite{batch: b, request: req, done: make(chan struct{})})
		if op.Idempotent {
			sequence += int32(len(keys))
		}
	}
	return writes
}

// interrupt returns when each write has a result.
func (op *interruptUpload) interrupt(r *run, p *partition, writes []*pipelinedWrite) {
	leader := r.awaitLeader(p)
	uploader := r.route(leader, kmsg.Produce)
	conn, err := r.dial(uploader)
	r.must("node accepts connections", err)
	defer conn.Close()
	hold := &uploadHold{uploadFault: op.uploadFault, root: r.root(), reached: make(chan struct{}), released: make(chan struct{})}
	r.store.hold.Store(hold)
	defer r.store.hold.Store(nil)

	go readResults(conn, writes)
	for i, w := range writes {
		if i == 1 && op.Switch {
			r.switchDiskless(p.topic)
		}
		if r.writeRequest(conn, w.request) != nil {
			conn.Close() // fails the remaining writes
		}
		select {
		case <-hold.reached:
		case <-w.done: // rejected before the upload
		}
		time.Sleep(2 * uploadInterval) // so that the next batch goes into another object
	}
	time.Sleep(time.Duration(op.HoldMs) * time.Millisecond)

	victim := map[string]int32{"leader": leader, "uploader": uploader.node}[op.Kill]
	if victim != 0 && !op.KillLate {
		r.node(victim).Kill()
	}
	close(hold.released)
	<-writes[len(writes)-1].done
	if victim != 0 && op.KillLate {
		r.node(victim).Kill()
	}
	r.down = victim
}

func readResults(conn net.Conn, writes []*pipelinedWrite) {
	for _, w := range writes {
		resp := w.request.ResponseKind().(*kmsg.ProduceResponse)
		if w.err = readResponse(conn, resp); w.err == nil {
			w.base, w.err = produceResult(resp)
		}
		close(w.done)
	}
}

func (w *pipelinedWrite) resend(r *run, p *partition) {
	var base int64
	r.await("idempotent write is acknowledged", func() (err error) {
		base, err = r.sendProduce(p, w.request)
		return err
	})
	if w.err == nil && base != w.base {
		r.failf("retry is deduplicated", "%v: the batch at offset %d was written again at %d", p, w.base, base)
	}
	w.base = base
	w.err = nil
}

// uploadHold blocks one cluster's WAL uploads until it is released. Retries after the release get the same fault without the wait.
type uploadHold struct {
	uploadFault
	root     string
	uploads  atomic.Int32
	reached  chan struct{} // closed by the first upload
	released chan struct{}
}

func (h *uploadHold) takes(root string) bool {
	if root != h.root {
		return false
	}
	first := h.uploads.Add(1) == 1
	if first {
		close(h.reached)
	}
	return first || !h.OnlyFirst
}

func (h *uploadHold) serve(w http.ResponseWriter, req *http.Request, store http.HandlerFunc) {
	body, err := io.ReadAll(req.Body) // so that the upload can outlive its sender
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	req.Body = io.NopCloser(bytes.NewReader(body))
	resp := httptest.NewRecorder()
	switch h.Store {
	case "before":
		store(resp, req)
		<-h.released
	case "after":
		<-h.released
		store(resp, req)
	default:
		<-h.released
		resp.WriteHeader(http.StatusServiceUnavailable)
	}
	if h.Lose {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), resp.Header())
	w.WriteHeader(resp.Code)
	_, _ = resp.Body.WriteTo(w) // the sender may be gone
}
