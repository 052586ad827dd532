package partition

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/validate"
)

const sampledByDefault = "log.message.validation=sampled"

// trusted returns the Sampler of a connection whose next batches are not in the sample.
func trusted() *Sampler { return &Sampler{passed: probationBatches, skip: 10} }

func (n *testNode) accepts(p *Partition, s *Sampler, records []byte) bool {
	n.t.Helper()
	r := AppendRequest{Records: slices.Clone(records), Acks: 1, Timeout: time.Hour, Client: true, Version: 13, CurrentLeaderEpoch: -1, Sampler: s}
	return n.request(p, r).wait().Err == nil
}

func garbage() []byte { return badbatch.Unreadable(int64(testTime))["garbage"] }

// fixedRand always returns the same number.
type fixedRand struct {
	env.Rand
	n uint64
}

func (r fixedRand) Uint64() uint64 { return r.n }

func TestSampledValidationChecksTheFirstBatchesAndASample(t *testing.T) {
	n := startNode(t, "never")
	settings := n.one("t", "message.validation", "sampled").topic.Load()
	good, bad := badbatch.Good(int64(testTime)), garbage()
	const gap = 7
	m := &Manager{env: env.Env{Clock: n.manager.env.Clock, Rand: fixedRand{n: gap}}}
	var s Sampler
	for i := range probationBatches + 3*(gap+1) {
		probe := s
		_, err := settings.named("probe").validateSampled(m, &validate.Request{Records: bad, Client: true, Version: 13, Now: testTime}, &probe)
		if want := i < probationBatches || (i-probationBatches)%(gap+1) == gap; (err != nil) != want {
			t.Errorf("as batch %d, garbage gives %v", i, err)
		}
		for _, records := range [][]byte{good, batch("uncompressed batches do not count")} {
			_, err = settings.validateSampled(m, &validate.Request{Records: records, Client: true, Version: 13, Now: testTime}, &s)
			n.must(err)
		}
	}
}

func TestFailureEndsSamplingForTheConnectionAndTheTopic(t *testing.T) {
	corrupt := badbatch.Good(int64(testTime))
	corrupt[len(corrupt)-1] ^= 1
	for name, c := range map[string]struct {
		records  []byte
		sampler  *Sampler
		accepted bool
	}{
		"invalid records":   {garbage(), &Sampler{passed: probationBatches}, false},
		"wrong CRC":         {corrupt, trusted(), false},
		"future timestamp":  {badbatch.Good(int64(testTime) + 1e9), trusted(), false},
		"corrected header":  {badbatch.Overstated(int64(testTime), int64(testTime)+1), &Sampler{}, true},
		"corrected offsets": {badbatch.Unreadable(int64(testTime))["equal offsets"], &Sampler{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "never", sampledByDefault)
			topic, other := n.topic("t", 2), n.one("other")
			if n.accepts(n.partition(topic, 0), c.sampler, c.records) != c.accepted || n.manager.Summary().SamplingFailures != 1 {
				t.Fatal("wrong result, or the failure was not counted")
			}
			n.happen(setConfigs("t", "retention.ms", "-1")...)
			if n.accepts(n.partition(topic, 1), trusted(), garbage()) {
				t.Error("another connection escapes full validation")
			}
			if !n.accepts(other, trusted(), garbage()) {
				t.Error("another topic lost its sampling")
			}
			later := &Manager{env: env.Env{Clock: env.NewFakeClock(n.manager.now().Add(fullValidationPeriod)), Rand: n.manager.env.Rand}}
			skips := func(s *Sampler) bool {
				r := &validate.Request{Records: garbage(), Client: true, Version: 13, Now: testTime}
				_, err := n.partition(topic, 0).topic.Load().validateSampled(later, r, s)
				return err == nil
			}
			c.sampler.skip = 10
			if !skips(trusted()) || skips(c.sampler) {
				t.Error("after the period, all connections but the failed one must be sampled again")
			}
		})
	}
}

func TestSamplingAppliesOnlyWhereNoRecordIsNeeded(t *testing.T) {
	n := startNode(t, "never", sampledByDefault)
	for topic, c := range map[string]struct {
		configs []string
		sampled bool
	}{
		"default":             {nil, true},
		"same-codec":          {[]string{"compression.type", "gzip"}, true},
		"append-time":         {[]string{"message.timestamp.type", "LogAppendTime"}, true},
		"delayed":             {[]string{"delivery.delay.ms", "1000"}, true},
		"full":                {[]string{"message.validation", "full"}, false},
		"compacted":           {[]string{"cleanup.policy", "delete,compact"}, false},
		"recompressed":        {[]string{"compression.type", "lz4"}, false},
		"record-limit":        {[]string{"max.decompressed.message.bytes", "1000"}, false},
		"schemas":             {[]string{"confluent.value.schema.validation", "true"}, false},
		"__share_group_state": {nil, false},
	} {
		if got := n.accepts(n.one(topic, c.configs...), trusted(), garbage()); got != c.sampled {
			t.Errorf("%s accepts garbage: %v", topic, got)
		}
	}
	if n.accepts(n.one("no-connection"), nil, garbage()) {
		t.Error("an append without a connection was not validated")
	}
	strict := startNode(t, "never")
	if strict.accepts(strict.one("t"), trusted(), garbage()) {
		t.Error("sampling is the default")
	}
}

func TestLeaderKnowsWhichBatchesItHasValidated(t *testing.T) {
	n := startNode(t, "never")
	p := n.one("t")
	epoch, _ := p.Epoch()
	expect := func(when string, want kafkaproto.Offset) {
		t.Helper()
		if got := p.ValidatedFrom(epoch); got != want {
			t.Errorf("%s: validated from %d, want %d", when, got, want)
		}
	}
	n.send(p, 1, batch("validated")).waitOK()
	expect("by default", 0)

	n.happen(setConfigs("t", "message.validation", "sampled")...)
	if !n.accepts(p, trusted(), garbage()) {
		t.Fatal("the batch was validated")
	}
	n.happen(setConfigs("t", "message.validation", "full")...)
	expect("after sampling", math.MaxInt64)

	n.bump()
	n.manager.Apply(n.img, controller.Changes{All: true})
	expect("for the previous epoch", math.MaxInt64)
	epoch, _ = p.Epoch()
	expect("in the next epoch", 1+badbatch.Offsets)

	n.bump()
	n.manager.Apply(n.img, controller.Changes{All: true})
	epoch, _ = p.Epoch()
	mirrored := *p.topic.Load()
	mirrored.mirror = true
	p.topic.Store(&mirrored)
	copied := kafkaproto.Batch(garbage())
	copied.SetBaseOffset(1 + badbatch.Offsets)
	copied.SetPartitionLeaderEpoch(epoch - 1)
	_, err := Mirror{p, epoch}.Append(copied, copied.BaseOffset())
	n.must(err)
	expect("on a mirror", math.MaxInt64)
}
