package partition

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
)

// laggingRegistry knows no schema. Its value is its CatchUp.
type laggingRegistry func() error

func (r laggingRegistry) CatchUp() error                                                 { return r() }
func (r laggingRegistry) Inspector(string, topicconfig.Validation) topicconfig.Inspector { return r }
func (laggingRegistry) Missed() bool                                                     { return true }
func (laggingRegistry) InspectRecord(_, _ []byte, _ kafkaproto.RawHeaders) string {
	return "unknown schema"
}

func changeSettings(p *Partition, change func(*topicSettings)) {
	settings := *p.topic.Load()
	change(&settings)
	p.topic.Store(&settings)
}

// rejectionExit is one way in which Append rejects a batch.
type rejectionExit struct {
	configs       []string
	transactional bool
	final         bool                             // the producer does not retry, so its next batch must be accepted
	before        func(*Partition, *AppendRequest) // runs before Append
	validated     func(*Partition)                 // runs between the validation and the log
	upload        func(*Partition) error           // replaces the first half of Append
	after         func(*testNode, *Partition)      // runs after Append has returned
}

func resign(p *Partition)       { p.stopServing(errNotLeader, leaderHint{2, 9}) }
func becomeMirror(p *Partition) { changeSettings(p, func(t *topicSettings) { t.mirror = true }) }

var validatesSchemas = []string{"confluent.value.schema.validation", "true"}

var rejectionExits = map[string]rejectionExit{
	"not the leader":      {before: func(p *Partition, _ *AppendRequest) { resign(p) }},
	"mirror":              {before: func(p *Partition, _ *AppendRequest) { becomeMirror(p) }},
	"resigned meanwhile":  {validated: resign},
	"mirror meanwhile":    {validated: becomeMirror},
	"after recompression": {validated: resign, configs: []string{"compression.type", "gzip"}},
	"handover": {
		validated: func(p *Partition) { p.manager.handOverAll(handoverOf(p)) },
		after:     func(n *testNode, _ *Partition) { n.advance(time.Minute) },
	},
	"registry unavailable": {configs: validatesSchemas, before: func(_ *Partition, r *AppendRequest) {
		r.Schemas = laggingRegistry(func() error { return errors.New("timeout") })
	}},
	"resigned while the registry caught up": {configs: validatesSchemas, before: func(p *Partition, r *AppendRequest) {
		r.Schemas = laggingRegistry(func() error { resign(p); return nil })
	}},
	"no diskless store":          {configs: []string{"diskless.enable", "true"}},
	"failed upload":              {upload: func(*Partition) error { return storageError(diskless.ErrUnavailable) }},
	"resigned during the upload": {upload: func(p *Partition) error { resign(p); return nil }},
	"failed verification": {transactional: true, after: func(n *testNode, _ *Partition) {
		(<-n.verifier.calls).done(kafkaproto.ErrCoordinatorNotAvailable)
	}},
	"resigned during the verification": {transactional: true, after: func(_ *testNode, p *Partition) { resign(p) }},
	"too large":                        {final: true, configs: []string{"max.message.bytes", "10"}},
	"corrupt":                          {final: true, before: func(_ *Partition, r *AppendRequest) { r.Records[len(r.Records)-2]++ }},
}

func TestEveryRetriableRejectionKeepsTheProducersOrder(t *testing.T) {
	for name, exit := range rejectionExits {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				n := startNode(t, "always", "remote.log.storage.system.enable=true")
				n.verifier = newFakeVerifier()
				n.restart()
				p := n.one("orders", exit.configs...)
				rejection := exit.run(n, p)
				_, err := p.log().Append(log.Append{
					Data: build(producer(7, 0, 1, exit.transactional), "second"), Epoch: 9, Origin: log.OriginClient, Done: func(error) {},
				})
				if rejection == nil || exit.final && err != nil || !exit.final && !errors.Is(err, kafkaproto.ErrOutOfOrderSequenceNumber) {
					t.Errorf("first batch: %v; second batch: %v", rejection, err)
				}
			})
		})
	}
}

// run returns the error for a new producer's first batch.
func (e rejectionExit) run(n *testNode, p *Partition) error {
	records := build(producer(7, 0, 0, e.transactional), "first")
	result := make(chan error, 1)
	r := AppendRequest{
		Records: records, Acks: -1, Timeout: time.Minute, Client: true, Version: 11, CurrentLeaderEpoch: -1, TransactionalID: "id",
		Release: func() { clear(records) }, Done: func(r AppendResult) { result <- r.Err },
	}
	if e.validated != nil {
		r.AdmitProducer = func() error { e.validated(p); return nil }
	}
	if e.before != nil {
		e.before(p, &r)
	}
	if e.upload != nil {
		r.Records = nil
		p.uploads.Add(1)
		p.appendUploaded(newPendingAppend(p, &r), records, &r, e.upload(p))
	} else {
		p.Append(r)
	}
	if e.after != nil {
		e.after(n, p)
	}
	return <-result
}
