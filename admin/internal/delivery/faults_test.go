package delivery

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestBrokenConnectionsAreNotTheEnd(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 10)
		c.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return nil, errors.New("close the connection"), true
		})
		member := c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, UntilEnd: true})
		if _, err := member.Poll(t.Context(), 100); err == nil || errors.Is(err, ErrEnd) {
			t.Errorf("got %v", err)
		}
	})
}

func TestFiniteConsumerRetriesAfterALongJoin(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 10)
		crashed := c.member(Start{})
		c.drain(crashed, settle)
		crashed.Suspend()
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.NotLeaderForPartition})
		member := c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, UntilEnd: true})
		if polled, err := member.Poll(t.Context(), 100); err != nil || len(polled.Records) != 10 {
			t.Error(polled, err)
		}
	})
}

// The member's heartbeats do not reach the coordinator, so another request is the first to learn that it was expelled.
func TestExpelledMemberCommitsNothing(t *testing.T) {
	for _, learnsBy := range []string{"commit", "join"} {
		t.Run(learnsBy, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.check(c.CreateTopic("a", 2, nil))
				c.fill("a", 0, 10)
				c.fill("a", 1, 10)
				first := c.member(Start{})
				c.drain(first, settle)
				id := first.identity().id
				var isolated atomic.Bool
				isolated.Store(true)
				c.ControlKey(int16(kmsg.Heartbeat), func(r kmsg.Request) (kmsg.Response, error, bool) {
					c.KeepControl()
					return r.ResponseKind(), nil, isolated.Load() && r.(*kmsg.HeartbeatRequest).MemberID == id
				})
				time.Sleep(time.Minute)
				c.fill("a", 0, 10)
				c.fill("a", 1, 10)
				second := c.member(Start{})
				c.drain(second, settle)
				second.ConfirmAll()
				if learnsBy == "join" {
					first.Client().ForceRebalance()
					time.Sleep(settle)
				}
				first.Confirm(at(0, 10), at(1, 10))
				time.Sleep(time.Second)
				isolated.Store(false)
				got := c.drain(first, time.Minute)
				if len(got.events[Revoked]) != 2 || len(got.events[Committed])+len(got.offsets) > 0 || len(first.Assignment()) != 1 {
					t.Errorf("the member has %v after %+v", first.Assignment(), got)
				}
				c.expectCommitted(20, 20)
			})
		})
	}
}

func TestCloseDuringARebalanceCommitsAndLeaves(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 6, nil))
		for p := range int32(6) {
			c.fill("a", p, 5)
		}
		closing, slow := c.member(Start{}), c.member(Start{})
		time.Sleep(settle)
		c.drain(closing, settle)
		c.drain(slow, settle)
		third := c.member(Start{})
		time.Sleep(settle)
		closing.Release()
		time.Sleep(settle) // it now waits in JoinGroup for the slow member
		kept := closing.Assignment()
		closing.ConfirmAll()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		c.check(closing.Close(ctx))
		slow.ConfirmAll()
		time.Sleep(settle)
		if len(kept) == 0 || c.committed()[kept[0].Partition] != 5 || len(slow.Assignment())+len(third.Assignment()) != 6 {
			t.Errorf("offsets %v after closing with %v; the others have %v and %v", c.committed(), kept, slow.Assignment(), third.Assignment())
		}
	})
}

func TestCommitsResumeWhenAMissingTopicReturns(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 5)
		member := c.member(Start{})
		c.drain(member, settle)
		missing := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "a", Err: kerr.UnknownTopicOrPartition, Count: -1})
		c.drain(member, settle)
		if err := member.Commit(t.Context(), at(0, 5)); !errors.Is(err, kerr.UnknownTopicOrPartition) {
			t.Errorf("a commit for a missing topic: %v", err)
		}
		missing.Remove()
		c.drain(member, settle)
		c.expectCommitted(5)
	})
}

func TestRecordsConfirmedInAdvanceDoNotFillTheWindow(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 100)
		member := c.member(Start{})
		member.SetWindow(10)
		c.drain(member, settle)
		member.Confirm(at(0, 50))
		c.drain(member, settle).expect(t, 0, 10, 60)
	})
}

// recreateWithLag recreates the topic a. The returned function makes a broker report the deleted one once.
func recreateWithLag(c *cluster) (lag func()) {
	c.check(c.CreateTopic("a", 1, nil))
	client, err := c.connect()
	c.check(err)
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("a")}}
	outdated, err := req.RequestWith(c.t.Context(), client)
	c.check(errors.Join(err, c.DeleteTopic("a"), c.CreateTopic("a", 1, nil)))
	return func() {
		c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
			return outdated, nil, len(r.(*kmsg.MetadataRequest).Topics) > 0
		})
	}
}

func TestOutdatedMetadataDoesNotLast(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		lag := recreateWithLag(c)
		p := c.producer(ProducerOptions{Timeout: time.Minute})
		c.check(produce(p, numbered("a", 0, 1)...)[0])
		lag()
		c.Fault(failProduce("a", kerr.NotEnoughReplicas, 1))
		c.check(produce(p, numbered("a", 0, 1)...)[0])

		member := c.member(Start{})
		c.drain(member, settle).expect(t, 0, 0, 2)
		member.ConfirmAll()
		lag()
		c.drain(member, time.Minute)
		c.check(produce(p, numbered("a", 0, 1)...)[0])
		c.drain(member, settle).expect(t, 0, 2, 3)
	})
}

func TestProducerWithoutRetriesFindsTheNewLeader(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(errors.Join(c.CreateTopic("a", 1, nil), c.MoveTopicPartition("a", 0, 0)))
		p := c.producer(ProducerOptions{Timeout: time.Minute}, kgo.RecordRetries(0), kgo.DisableIdempotentWrite())
		c.check(errors.Join(produce(p, numbered("a", 0, 1)...)[0], c.MoveTopicPartition("a", 0, 1)))
		expectFailure(t, produce(p, numbered("a", 0, 1)...)[0], kerr.NotLeaderForPartition, true)
		c.check(produce(p, numbered("a", 0, 1)...)[0])
	})
}
