package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clientquota"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// setQuota sets a quota of all clients without one of their own.
func (b *testBroker) setQuota(kind security.QuotaKind, limit float64) {
	b.t.Helper()
	_, err := b.quorum.Submit(b.t.Context(), controller.AlterQuotas{Entities: []controller.AlterQuota{{
		Entity: security.QuotaEntity{ClientID: security.AllOthers}, Changes: []controller.QuotaValue{{Name: kind.String(), Value: limit}},
	}}})
	if err != nil {
		b.t.Fatal(err)
	}
}

func TestProducerOverQuotaGetsResponseThenIsMuted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withPromptResponses())
		b.createTopic("t", 1)
		b.setQuota(security.ProducerByteRate, 1_450) // measured over ten seconds
		c := b.dial()
		c.produce(produceRequest("t", 0, batchOf("small")))
		large := produceRequest("t", 0, batchOf(strings.Repeat("x", 15_000)))
		first := roundTrip[*kmsg.ProduceResponse](c, large) // the response precedes the throttle time
		if first.ThrottleMillis < 200 {
			t.Fatalf("throttled for %d ms", first.ThrottleMillis)
		}
		throttle := time.Duration(first.ThrottleMillis) * time.Millisecond
		next := c.send(metadataRequest())
		advance(throttle - time.Microsecond)
		c.mustBeWaiting()
		advance(time.Millisecond)
		c.receive(next, metadataRequest())
	})
}

func TestClockStepsNeitherMuteNorCloseAConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		clock := &steppedclock.Clock{}
		b := startBroker(t, withPromptResponses(), func(s *brokerSetup) { s.clock = clock })
		b.createTopic("t", 1)
		b.setQuota(security.ProducerByteRate, 1_450)
		c := b.dial()
		throttled := roundTrip[*kmsg.ProduceResponse](c, produceRequest("t", 0, batchOf(strings.Repeat("x", 15_000))))
		if throttled.ThrottleMillis == 0 {
			t.Fatal("not throttled")
		}
		for _, step := range []time.Duration{-10 * time.Minute, 6 * time.Hour} {
			clock.Step(step)
			advance(15 * time.Second)
			began := time.Now()
			for range 2 {
				roundTrip[*kmsg.MetadataResponse](c, metadataRequest())
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("after a step by %v, two requests took %v", step, took)
			}
		}
	})
}

func TestRequestQuotaDoesNotMuteAcksZero(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withPromptResponses())
		b.createTopic("t", 1)
		b.setQuota(security.RequestPercentage, 1)
		c := b.dial()
		produce := produceRequest("t", 0, batchOf("a"))
		c.produce(produce)
		limit, entity := b.quorum.Image().Quotas().For(security.RequestPercentage, security.Anonymous.Name, c.id)
		b.server.quotas.Record(clientquota.Quota{Kind: security.RequestPercentage, Limit: limit, Entity: entity}, 1000) // handlers take no virtual time
		unacknowledged := produceRequest("t", 0, batchOf("b"))
		unacknowledged.Acks = 0
		began := time.Now()
		c.send(unacknowledged)
		resp := roundTrip[*kmsg.ProduceResponse](c, produce)
		if took := time.Since(began); resp.ThrottleMillis != 1000 || took >= time.Second {
			t.Errorf("the next response came after %v, with a throttle time of %d ms", took, resp.ThrottleMillis)
		}
	})
}

// A response that waited for the disk, a follower or new records mutes a connection whose reader is already waiting for the next request.
func TestDelayedResponseMutesTheConnection(t *testing.T) {
	const throttle = 2 * frameStall
	muted := func(t *testing.T) (*client, *conn, chan *request) {
		row, held := heldRow(true)
		c := startServer(t, []api{row}, withPromptResponses()).dial()
		id := c.send(metadataRequest())
		r := <-held
		c.mustBeWaiting()
		r.throttleTime = throttle
		completeHeld(r)
		c.receive(id, metadataRequest())
		return c, r.conn, held
	}
	for name, first := range map[string]int{"partial size": 2, "partial body": 6} {
		bubble.Run(t, name, func(t *testing.T) {
			c, _, _ := muted(t)
			next := frameFrom(c.id, apiVersionsRequest(3), 7)
			c.sendRaw(next[:first])
			c.mustBeWaiting()
			c.sendRaw(next[first:])
			advance(throttle - time.Microsecond)
			c.mustBeWaiting()
			advance(time.Millisecond)
			c.receive(7, apiVersionsRequest(3))
		})
	}
	bubble.Run(t, "drained", func(t *testing.T) {
		c, served, held := muted(t)
		c.send(metadataRequest())
		c.mustBeWaiting()
		served.drain(errServerClosed)
		advance(time.Millisecond)
		select {
		case r := <-held:
			t.Error("a request was handled while the connection was muted")
			completeHeld(r)
		default:
			c.mustBeClosed()
		}
	})
}

func TestEachRequestOfAProducerAboveItsQuotaHasItsOwnWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		b.setQuota(security.ProducerByteRate, 10_000) // 100,000 at once
		c := b.dial()
		first := roundTrip[*kmsg.ProduceResponse](c, produceRequest("t", 0, batchOf(strings.Repeat("x", 100_500))))
		if first.ThrottleMillis == 0 {
			t.Fatalf("%+v", first)
		}
		began := time.Now()
		next := produceRequest("t", 0, batchOf(strings.Repeat("x", 800)))
		var sent []int32
		for range 5 {
			sent = append(sent, c.send(next))
		}
		var waits time.Duration
		for _, id := range sent[:4] {
			waits += time.Duration(c.receive(id, next).(*kmsg.ProduceResponse).ThrottleMillis) * time.Millisecond
		}
		c.receive(sent[4], next)
		if took := time.Since(began); took < waits*9/10 {
			t.Errorf("the fifth request was answered after %v, and those before had waits of %v together", took, waits)
		}
	})
}

func TestAConsumerAboveItsQuotaGetsNothingForAWhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		c := b.dial()
		for range 3 {
			c.produce(produceRequest("t", 0, batchOf(strings.Repeat("x", 8_000))))
		}
		b.setQuota(security.ConsumerByteRate, 1_000)
		var got []int
		for range 2 {
			req := fetchRequest("t", 0, 0)
			req.Version = 12
			resp := roundTrip[*kmsg.FetchResponse](c, req)
			n := 0
			for _, topic := range resp.Topics {
				n += len(topic.Partitions[0].RecordBatches)
			}
			got = append(got, n)
			if n == 0 {
				if resp.ThrottleMillis == 0 {
					t.Error("no records, and no reason for it")
				}
				return
			}
		}
		t.Errorf("got %v bytes", got)
	})
}

func TestChangesOfTopicsWaitForTheirQuota(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.setQuota(security.ControllerMutationRate, 1)
		c := b.dial()
		create := func(version int16, name string) *kmsg.CreateTopicsResponse {
			return roundTrip[*kmsg.CreateTopicsResponse](c, createRequest(version, newTopicRequest(name, 30, 1)))
		}
		if resp := create(7, "a"); resp.Topics[0].ErrorCode != 0 {
			t.Fatalf("the first change is refused: %+v", resp.Topics[0])
		}
		resp := create(7, "b")
		mustBeCode(t, "second", resp.Topics[0].ErrorCode, kafkaproto.ErrThrottlingQuotaExceeded)
		if resp.ThrottleMillis == 0 {
			t.Error("the answer does not say how long to wait")
		}
		other := b.dial()
		if resp := roundTrip[*kmsg.CreateTopicsResponse](other, createRequest(5, newTopicRequest("c", 1, 1))); resp.Topics[0].ErrorCode != 0 || resp.ThrottleMillis == 0 {
			t.Errorf("an older client: %+v", resp)
		}
	})
}

func TestNodesHaveNoQuota(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		secret, err := nodes.ParseSecret([]byte("0123456789abcdef"))
		must(t, err)
		b := startBroker(t, func(s *brokerSetup) {
			s.nodeLogin = &LoginMechanism{Name: nodes.MechanismName, Begin: func() security.Mechanism { return nodes.NewMechanism(secret, 1) }}
		})
		b.createTopic("t", 1)
		b.setQuota(security.ProducerByteRate, 1)
		c := b.dial()
		c.shake(1, nodes.MechanismName)
		must(t, nodes.LogIn(secret, 2, func(message []byte) ([]byte, error) { return c.authenticate(string(message)).SASLAuthBytes, nil }))
		if resp := roundTrip[*kmsg.ProduceResponse](c, produceRequest("t", 0, batchOf("x"))); resp.ThrottleMillis != 0 {
			t.Errorf("another broker has to wait for %d ms", resp.ThrottleMillis)
		}
	})
}
