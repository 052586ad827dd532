package modeltest

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// disturbance happens while records wait.
type disturbance struct {
	Elect int32 `json:",omitempty"`
	Kill  int32 `json:",omitempty"`
}

func (g *generator) disturbance() disturbance {
	return disturbance{pick(g, 0, g.node()), pick(g, 0, 0, g.node())}
}

func (d disturbance) disturb(r *run, at target) {
	if d.Elect != 0 {
		(&elect{anyTarget{target: at}, d.Elect}).apply(r)
	}
	if d.Kill != 0 {
		(&stopNode{Node: d.Kill, Kill: true}).apply(r)
	}
}

// delayDelivery gives a topic a delay that outlasts the run, then a short one, then none. partition.observe rejects early records.
type delayDelivery struct {
	target
	disturbance
	DelayMs int64
}

func (op *delayDelivery) generate(g *generator) {
	*op = delayDelivery{g.target(), g.disturbance(), pick[int64](g, 1, 50, 300)}
}

func (op *delayDelivery) apply(r *run) {
	p := r.partition(op.target)
	original := p.topic.config
	unlimited := original
	unlimited.RetentionMs = 0
	r.configure(p.topic, unlimited)

	r.setDelay(p.topic, time.Hour.Milliseconds(), "LogAppendTime")
	waiting := r.writePlain(p, "ab", nil)
	r.offload(p)
	op.disturb(r, op.target)
	r.await("waiting records are kept and hidden", func() error {
		_, err := r.fetchDue(p, waiting.base) // OFFSET_OUT_OF_RANGE is not retried
		return err
	})

	r.setDelay(p.topic, op.DelayMs, "LogAppendTime")
	last := r.writePlain(p, "c", nil)
	r.await("records become due", func() error {
		end, err := r.fetchDue(p, last.base)
		if err == nil && end <= last.base {
			return fmt.Errorf("%v is due up to offset %d, want %d", p, end, last.base+1)
		}
		return ignore(err, kerr.OffsetOutOfRange) // verify checks whether retention was allowed to delete them
	})
	r.verify(p, readOptions{})
	r.setDelay(p.topic, 0, "CreateTime")
	r.configure(p.topic, original)
}

func (r *run) setDelay(t *topic, millis int64, timestampType string) {
	r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, map[string]string{"delivery.delay.ms": fmt.Sprint(millis), "message.timestamp.type": timestampType})
	t.delayMs = millis
}

// fetchDue fetches without waiting for the end offset first, and returns the high watermark.
func (r *run) fetchDue(p *partition, from int64) (int64, error) {
	resp, err := r.fetch(p, p, readUncommitted, from, 0)
	if err != nil {
		return 0, err
	}
	batches, err := decodeBatches(resp.RecordBatches)
	r.must("batches are valid", err)
	var fetched view
	fetched.add(batches, nil)
	for _, got := range fetched.records {
		_, err := p.observe(got, readUncommitted)
		r.must("delayed records match the model", err)
	}
	return resp.HighWatermark, nil
}

// releaseShared releases records under a redelivery backoff, and consumes until they return. Each fetch has its own share session.
type releaseShared struct {
	target
	disturbance
	BackoffMs int64
	Overtake  bool `json:",omitempty"` // more records than the in-flight window pass the waiting ones
}

func (op *releaseShared) generate(g *generator) {
	*op = releaseShared{target: g.target(), disturbance: g.disturbance(), BackoffMs: pick[int64](g, 100, 700)}
	op.Overtake = op.BackoffMs == 100
}

func (op *releaseShared) apply(r *run) {
	p := r.partition(op.target)
	(&consumeShared{op.target, 500}).apply(r)
	setBackoff := func(millis int64) {
		r.setConfigs(kmsg.ConfigResourceTypeGroupConfig, shareGroup, map[string]string{"share.redelivery.backoff.ms": fmt.Sprint(millis)})
	}
	if setBackoff(op.BackoffMs); op.Overtake {
		setBackoff(time.Hour.Milliseconds())
	}
	r.writePlain(p, "ab", nil)
	r.await("share group releases", func() error {
		retryAt := time.Now().Add(time.Duration(op.BackoffMs) * time.Millisecond)
		return r.fetchAndAcknowledge(p, 5, acknowledgeRelease, func(rec *record) {
			rec.retryAt = retryAt
			rec.delivered = false
		})
	})
	op.disturb(r, op.target)
	if op.Overtake {
		r.overtakeWaiting(p)
		setBackoff(op.BackoffMs)
	}
	r.drainShared(p)
	setBackoff(0)
	for _, rec := range p.records {
		rec.retryAt = time.Time{}
	}
}

// overtakeWaiting consumes more records than the smallest in-flight window, while earlier ones are in a backoff that outlasts the run.
func (r *run) overtakeWaiting(p *partition) {
	setWindow := func(records string) {
		r.setConfigs(kmsg.ConfigResourceTypeGroupConfig, shareGroup, map[string]string{"share.partition.max.record.locks": records})
	}
	setWindow("100")
	defer setWindow("2000")
	for range 11 {
		r.writePlain(p, "abcdeabcde", nil)
	}
	r.await("share group passes the waiting records", func() error {
		last := r.writePlain(p, "f", nil) // a new one each time, because a leader change makes acquired records wait too
		if err := r.fetchAndAccept(p, 500); err != nil {
			return err
		}
		if rec := last.records[0]; !rec.delivered && rec.expiresAt == never && slices.Contains(r.read(p, readCommitted, readOptions{}), rec) {
			return fmt.Errorf("%v: %v was not delivered", p, rec)
		}
		return nil
	})
}
