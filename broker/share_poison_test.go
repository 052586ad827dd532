package broker

import (
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// A client that fails at a batch or a record drops the rest of the response. These tests show that this cannot use up the deliveries of
// other records.

// startWithUnreadable starts a broker whose topic t has one record in partition 0, and then an unreadable batch of three in partition p.
func startWithUnreadable(t *testing.T, partitions, p int32) (b *testBroker) {
	testwait.Until(t, "the batch is not in the sample", func() bool {
		b = startSharing(t, partitions, withConfig("log.message.validation=sampled"))
		b.createTopic("probation", 1)
		c := b.dial()
		c.mustProduce("t", 0, "a")
		for range 100 {
			roundTrip[*kmsg.ProduceResponse](c, produceRequest("probation", 0, badbatch.Good(1)))
		}
		return roundTrip[*kmsg.ProduceResponse](c, produceRequest("t", p, badbatch.Padded(1))).Topics[0].Partitions[0].ErrorCode == 0
	})
	return b
}

// acquires fetches, and compares the acquired ranges without decoding their records.
func (s *sharer) acquires(want string) {
	s.b.t.Helper()
	resp := roundTrip[*kmsg.ShareFetchResponse](s.client, s.request())
	for _, topic := range resp.Topics {
		for i := range topic.Partitions {
			topic.Partitions[i].Records = nil
		}
	}
	s.wants(s.show(resp), want)
}

// load has the leader load the share state of all partitions without acquiring records, so that later fetches see them in session order.
func (s *sharer) load() {
	s.b.t.Helper()
	key := s.b.shareKey()
	topic, _ := s.b.quorum.Image().Topic("t")
	deliveries := s.b.server.sharing.deliveries
	options := deliveries.Options(s.group)
	for key.Partition = 0; int(key.Partition) < len(topic.Partitions); key.Partition++ {
		part, err := s.b.server.findPartition(s.b.quorum.Image(), partitionKey{name: "t", partition: key.Partition})
		if err != nil {
			s.b.t.Fatal(err)
		}
		testwait.Until(s.b.t, "the share state is loaded", func() bool {
			_, err := deliveries.Take(key, part, &options, &leader.Wanted{})
			return err == nil && deliveries.Available(key, part, &options, nil) < math.MaxInt32
		})
	}
}

func TestUnreadableBatchIsNotCombinedWithRetries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startWithUnreadable(t, 1, 0)
		b.setGroup("g", "share.redelivery.backoff.ms", "3600000")
		anna := b.share("anna")
		anna.acquires("0: 0-0/1")
		anna.acknowledge(0, "2")
		b.endBackoffs()
		anna.acquires("0: 0-0/2")
		anna.acquires("0: 1-3/1")
		anna.acknowledge(0, "2222")
		b.endBackoffs()
		b.dial().mustProduce("t", 0, "b")
		anna.acquires("0: 0-0/3")
		anna.acquires("0: 4-4/1")
		b.dial().mustProduce("t", 0, "c")
		anna.acquires("0: 1-3/2")
		anna.acquires("0: 5-5/1")
	})
}

func TestUnreadableBatchIsNotCombinedWithOtherPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startWithUnreadable(t, 3, 1)
		producer := b.dial()
		producer.mustProduce("t", 2, "b")
		anna := b.share("anna")
		anna.load()
		anna.acquires("0: 0-0/1, 2: 0-0/1")
		producer.mustProduce("t", 0, "c")
		producer.mustProduce("t", 2, "d")
		anna.acquires("1: 0-2/1") // the other partitions do not starve it
		anna.acquires("0: 1-1/1, 2: 1-1/1")
	})
}

func TestLastDeliveryAfterACrashIsAloneInItsResponse(t *testing.T) {
	const lock = 30 * time.Second
	for name, c := range map[string]struct {
		fail func(*sharer)
		last []string
	}{
		"expired lock": {func(*sharer) { advance(lock) }, []string{"0: 0-0/3", "1: 0-0/3"}},
		"closed session": {func(s *sharer) {
			s.epoch = -1
			s.fetch()
		}, []string{"0: 0-0/3", "1: 0-0/3"}},
		"release": {func(s *sharer) {
			req := s.request("0:0-0:2", "1:0-0:2")
			req.MaxRecords = 0
			roundTrip[*kmsg.ShareFetchResponse](s.client, req)
		}, []string{"0: 0-0/3, 1: 0-0/3"}},
	} {
		for mode, backoff := range map[string]string{"without backoff": "0", "with backoff": "1"} {
			bubble.Run(t, name+" "+mode, func(t *testing.T) {
				b := startSharing(t, 2)
				b.setGroup("g", "share.delivery.count.limit", "3")
				b.setGroup("g", "share.redelivery.backoff.ms", backoff)
				b.dial().mustProduce("t", 0, "a")
				b.dial().mustProduce("t", 1, "b")
				anna := b.share("anna")
				anna.load()
				for _, want := range []string{"0: 0-0/1, 1: 0-0/1", "0: 0-0/2, 1: 0-0/2"} {
					anna.acquires(want)
					c.fail(anna)
					advance(time.Second)
					anna.load() // the end of the last session unloads the state
				}
				for _, want := range c.last {
					anna.acquires(want)
				}
			})
		}
	}
}

func TestBusyPartitionsDoNotStarveALastDelivery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 2)
		b.setGroup("g", "share.delivery.count.limit", "3")
		b.setGroup("g", "share.redelivery.backoff.ms", "1")
		producer := b.dial()
		producer.mustProduce("t", 1, "a")
		anna := b.share("anna")
		anna.load()
		for _, want := range []string{"1: 0-0/1", "1: 0-0/2"} {
			anna.acquires(want)
			advance(31 * time.Second)
		}
		for _, want := range []string{"0: 0-0/1", "1: 0-0/3", "0: 1-2/1, 1: 1-3/1"} {
			producer.mustProduce("t", 0, "new")
			producer.mustProduce("t", 1, "new")
			anna.acquires(want)
		}
	})
}
