package broker

import (
	"errors"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func initProducer(version int16) *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = version
	return req
}

func TestInitProducerIDNeverGivesAnIDTwice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		var mu sync.Mutex
		seen := map[int64]bool{}
		var wg sync.WaitGroup
		for i := range 6 {
			c := b.dial()
			wg.Go(func() {
				for range 400 {
					resp := roundTrip[*kmsg.InitProducerIDResponse](c, initProducer(int16(i)))
					mu.Lock()
					if resp.ErrorCode != 0 || resp.ProducerEpoch != 0 || seen[resp.ProducerID] {
						t.Errorf("v%d: %+v", i, resp)
					}
					seen[resp.ProducerID] = true
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		if len(seen) != 2400 {
			t.Errorf("%d ids", len(seen))
		}
	})
}

func TestInitProducerIDResumeGetsANewID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		first := roundTrip[*kmsg.InitProducerIDResponse](c, initProducer(5))
		req := initProducer(5)
		req.ProducerID, req.ProducerEpoch = first.ProducerID, first.ProducerEpoch
		again := roundTrip[*kmsg.InitProducerIDResponse](c, req)
		if again.ErrorCode != 0 || again.ProducerID == first.ProducerID || again.ProducerEpoch != 0 {
			t.Errorf("%+v after %+v", again, first)
		}
		req.ProducerEpoch = -1
		mustBeCode(t, "an id without an epoch", roundTrip[*kmsg.InitProducerIDResponse](c, req).ErrorCode, kafkaproto.ErrInvalidRequest)
	})
}

func TestInitProducerIDRejectsInvalidTransactionalRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		p := b.initProducer("known")
		for _, test := range []struct {
			what, id string
			timeout  int32
			producer int64
			epoch    int16
			want     *kafkaproto.Error
		}{
			{"an empty id", "", 1000, -1, -1, kafkaproto.ErrInvalidRequest},
			{"no time", "new", 0, -1, -1, kafkaproto.ErrInvalidTransactionTimeout},
			{"less than no time", "new", -1, -1, -1, kafkaproto.ErrInvalidTransactionTimeout},
			{"too much time", "new", 900_001, -1, -1, kafkaproto.ErrInvalidTransactionTimeout},
			{"an id without an epoch", "known", 1000, p.producer, -1, kafkaproto.ErrInvalidRequest},
			{"another's id", "known", 1000, p.producer + 1000, 0, kafkaproto.ErrProducerFenced},
		} {
			req := initProducer(4)
			req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &test.id, test.timeout, test.producer, test.epoch
			resp := roundTrip[*kmsg.InitProducerIDResponse](p.client, req)
			mustBeCode(t, test.what, resp.ErrorCode, test.want)
			if resp.ProducerID != -1 || resp.ProducerEpoch != -1 {
				t.Errorf("%s: %+v", test.what, resp)
			}
		}
	})
}

func TestInitProducerIDIsRetriableWhileNoBlockCanBeHad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		b.quorum.reject = func(c controller.Command) error { return errors.New("no leader") }
		c := b.dial()
		resp := roundTrip[*kmsg.InitProducerIDResponse](c, initProducer(4))
		mustBeCode(t, "no block", resp.ErrorCode, kafkaproto.ErrCoordinatorLoadInProgress)
		b.quorum.reject = nil
		mustBeCode(t, "a block", roundTrip[*kmsg.InitProducerIDResponse](c, initProducer(4)).ErrorCode, nil)
	})
}
