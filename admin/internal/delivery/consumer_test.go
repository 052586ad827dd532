package delivery

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// settle is long enough for a rebalance.
const settle = 15 * time.Second

func TestOnlyConfirmedRecordsAreCommitted(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 50)
		member := c.member(Start{})
		member.SetWindow(20)
		c.drain(member, settle).expect(t, 0, 0, 20)
		c.expectCommitted(0)
		member.Confirm(at(0, 5))
		member.Confirm(at(0, 3), at(1, 9))
		c.drain(member, settle).expect(t, 0, 20, 25)
		c.check(member.Close(t.Context()))
		c.expectCommitted(5)
	})
}

func TestFirstPositionsAreStored(t *testing.T) {
	for name, start := range map[string]func() Start{
		"latest": func() Start { return Start{Latest: true} },
		"time":   func() Start { return Start{Time: time.Now()} },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.check(c.CreateTopic("a", 2, nil))
				c.fill("a", 0, 3)
				time.Sleep(time.Minute)
				commits := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.RequestTimedOut, Count: -1})
				member := c.member(start())
				c.drain(member, settle)
				c.fill("a", 1, 2)
				if got := c.drain(member, settle); len(got.offsets)+len(got.events) > 0 {
					t.Errorf("before the first positions are stored: %+v", got)
				}
				commits.Remove()
				c.drain(member, settle).expect(t, 1, 0, 2)
				member.Suspend()
				c.expectCommitted(3, 0)
			})
		})
	}
}

func TestFailingPartitionDoesNotHoldUpOthers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 2, nil))
		c.fill("a", 0, 3)
		c.fill("a", 1, 3)
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets, kmsg.Fetch}, Partitions: []int32{0}, Err: kerr.KafkaStorageError, Count: -1})
		member := c.member(Start{})
		got := c.drain(member, settle)
		got.expect(t, 0, 0, 0)
		got.expect(t, 1, 0, 3)
		fault.Remove()
		c.drain(member, settle).expect(t, 0, 0, 3)
	})
}

// shareGroup starts a member with ten unconfirmed records on each of two partitions, and then another one.
func shareGroup(c *cluster, o ConsumerOptions, opts ...kgo.Opt) (first, second *Consumer, revoking []Position) {
	c.check(c.CreateTopic("a", 2, nil))
	c.fill("a", 0, 10)
	c.fill("a", 1, 10)
	o.Group, o.Topics, o.Events = "g", []string{"a"}, true
	first = c.consumer(o, opts...)
	c.drain(first, settle)
	second = c.member(Start{}, opts...)
	return first, second, c.drain(first, settle).events[Revoking]
}

func TestHandoverWaitsForConfirmations(t *testing.T) {
	for _, assignor := range []string{"cooperative-sticky", "range"} {
		t.Run(assignor, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				first, second, revoking := shareGroup(c, ConsumerOptions{}, kgo.Balancers(Balancer(assignor)))
				c.fill("a", 0, 2)
				c.fill("a", 1, 2)
				if got := c.drain(second, settle); len(revoking) == 0 || len(got.offsets) > 0 {
					t.Fatalf("revoking %v; the second member already got %+v", revoking, got)
				}
				first.Confirm(revoking...)
				got := c.drain(second, settle)
				moved := second.Assignment()[0].Partition
				got.expect(t, moved, 10, 12)
				second.ConfirmAll()
				if revoked := c.drain(first, settle).events[Revoked]; !slices.ContainsFunc(revoked, func(p Position) bool { return p.Partition == moved && p.Offset == 10 }) {
					t.Errorf("revoked: %v", revoked)
				}
				first.Confirm(at(moved, 11))
				if err := first.Commit(t.Context(), at(moved, 1)); !errors.As(err, new(*NotAssignedError)) {
					t.Errorf("a commit of a lost partition: %v", err)
				}
				if got := c.committed()[moved]; got != 12 {
					t.Errorf("the offset of the moved partition is %d", got)
				}
			})
		})
	}
}

func TestHandoverEndsWithoutConfirmations(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"timeout": 20 * time.Second, "release": 0} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				first, second, revoking := shareGroup(c, ConsumerOptions{ConfirmTimeout: timeout})
				moved := revoking[0].Partition
				if first.Confirm(at(moved, 4)); timeout == 0 {
					first.Release()
				}
				c.drain(second, timeout+settle).expect(t, moved, 4, 10)
			})
		})
	}
}

func TestDeletedRecordsAreReported(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		member := c.member(Start{Latest: true})
		c.drain(member, settle)
		c.check(member.Close(t.Context()))
		c.fill("a", 0, 10)
		c.check(c.DeleteRecords("a", 0, 6))
		member = c.member(Start{Latest: true})
		got := c.drain(member, settle)
		got.expect(t, 0, 6, 10)
		if want := []Skip{{TopicPartition{"a", 0}, 0, 6, Deleted}}; !slices.Equal(got.skips, want) {
			t.Errorf("skips %v, want %v", got.skips, want)
		}
		c.expectCommitted(0)
	})
}

func TestRecreatedTopicIsReadFromItsBeginning(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		member := c.member(Start{Latest: true})
		c.drain(member, settle)
		c.fill("a", 0, 5)
		c.drain(member, settle).expect(t, 0, 0, 5)
		stale := member.Positions()
		c.check(errors.Join(c.DeleteTopic("a"), c.CreateTopic("a", 2, nil)))
		c.fill("a", 0, 8)
		c.fill("a", 1, 2)
		got := c.drain(member, time.Minute)
		got.expect(t, 0, 0, 8)
		got.expect(t, 1, 0, 2)
		if len(got.skips) == 0 || got.skips[0].Reason != Recreated {
			t.Errorf("skips: %v", got.skips)
		}
		member.Confirm(stale...)
		c.expectCommitted(0, 0)
	})
}

func TestSeeksTakeEffect(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 10)
		member := c.member(Start{Latest: true})
		c.drain(member, settle)
		seek := func(offset int64) drained {
			c.check(member.Seek(t.Context(), map[TopicPartition]int64{{"a", 0}: offset}))
			member.ConfirmAll()
			return c.drain(member, settle)
		}
		seek(Earliest).expect(t, 0, 0, 10)
		c.expectCommitted(0)
		seek(7).expect(t, 0, 7, 10)
		seek(Latest).expect(t, 0, 0, 0)
		c.expectCommitted(10)
		if got := seek(99); !slices.Equal(got.skips, []Skip{{TopicPartition{"a", 0}, 99, 10, Truncated}}) {
			t.Errorf("a seek beyond the end: %+v", got)
		}
		c.expectCommitted(10)
		if err := member.Seek(t.Context(), map[TopicPartition]int64{{"a", 1}: 0}); !errors.As(err, new(*NotAssignedError)) {
			t.Errorf("a seek on a partition that is not assigned: %v", err)
		}
	})
}

func TestUnreadRecordsAreNotConfirmed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 10)
		member := c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, UntilEnd: true})
		c.fill("a", 0, 1)
		polled, err := member.Poll(t.Context(), 100)
		if err != nil || len(polled.Records) != 10 {
			t.Fatal(polled, err)
		}
		member.Unread(4)
		member.ConfirmAll()
		c.expectCommitted(6)
		if polled, err := member.Poll(t.Context(), 100); err != nil || len(polled.Records) != 4 || polled.Records[0].Offset != 6 {
			t.Fatal(polled, err)
		}
		if _, err := member.Poll(t.Context(), 100); !errors.Is(err, ErrEnd) {
			t.Errorf("at the end: %v", err)
		}
	})
}

func TestLeaderChangesLoseAndRepeatNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		member := c.member(Start{})
		for round := range int64(5) {
			c.fill("a", 0, 10)
			c.ShufflePartitionLeaders()
			got := c.drain(member, settle)
			if got.expect(t, 0, 10*round, 10*round+10); len(got.skips) > 0 {
				t.Errorf("skips: %v", got.skips)
			}
		}
	})
}

func TestFetchSessionsListOnlyChangedPartitions(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const partitions = 6 * minSessionPartitions
		c.check(c.CreateTopic("a", partitions, nil))
		member := c.member(Start{})
		c.drain(member, minSessionAge+settle)
		large := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Observe: true, Count: -1, When: func(req kmsg.Request) bool {
			return slices.ContainsFunc(req.(*kmsg.FetchRequest).Topics, func(t kmsg.FetchRequestTopic) bool { return len(t.Partitions) > 1 })
		}})
		for round, disturb := range []func(){
			func() {},
			func() {
				if large.Hits() > 0 {
					t.Errorf("%d requests have listed unchanged partitions", large.Hits())
				}
				c.ShufflePartitionLeaders()
			},
			func() {
				c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, TopLevel: true, Err: kerr.FetchSessionIDNotFound, Count: 3})
			},
		} {
			disturb()
			c.fill("a", 7, 3)
			c.drain(member, settle).expect(t, 7, int64(3*round), int64(3*round+3))
		}
		c.check(member.Seek(t.Context(), map[TopicPartition]int64{{"a", 7}: 2}))
		c.drain(member, settle).expect(t, 7, 2, 9)
	})
}

// contended is a Memory for which other consumers wait.
type contended struct{ polled bool }

func (m *contended) Polled()          { m.polled = true }
func (m *contended) Processed()       { m.polled = false }
func (*contended) BlocksOthers() bool { return true }

func TestFullWindowYieldsMemory(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 30)
		memory := &contended{}
		member := c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, Memory: memory})
		member.SetWindow(10)
		for from := int64(0); from < 30; from += 10 {
			if c.drain(member, settle).expect(t, 0, from, from+10); memory.polled {
				t.Error("a consumer that cannot deliver holds fetched records")
			}
			member.ConfirmAll()
		}
	})
}

func (c *cluster) resume(text string) *Consumer {
	cursor, err := ParseCursor(text, "g")
	c.check(err)
	return c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, Events: true, Resume: cursor}, kgo.InstanceID(cursor.Instance()))
}

func TestCursorIsCommittedBeforeItsPartitionsMove(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 2, nil))
		c.fill("a", 0, 10)
		c.fill("a", 1, 10)
		first := c.member(Start{}, kgo.InstanceID("one"))
		c.drain(first, settle)
		second := c.member(Start{})
		c.drain(first, settle)
		cursor := first.Cursor().String()
		first.Suspend()
		c.drain(second, settle)
		c.expectCommitted(0, 0)
		first = c.resume(cursor)
		a, b := c.drain(first, settle), c.drain(second, settle)
		if len(a.offsets)+len(b.offsets) > 0 || len(second.Assignment()) != 1 {
			t.Fatalf("the first member got %+v, and the second %+v", a, b)
		}
		if lost := a.events[Revoked]; len(lost) != 1 || lost[0].TopicPartition != second.Assignment()[0] || lost[0].Offset != 10 {
			t.Errorf("revoked: %v", lost)
		}
		c.expectCommitted(10, 10)
	})
}

func TestCursorOutlivesItsSessionButNotAReset(t *testing.T) {
	for name, test := range map[string]struct{ reset, want int64 }{
		"no reset": {-1, 10}, "before the window": {2, 2}, "to its start": {4, 4}, "within it": {9, 9},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.check(c.CreateTopic("a", 1, nil))
				c.fill("a", 0, 10)
				member := c.member(Start{}, kgo.InstanceID("one"))
				c.drain(member, settle)
				c.check(member.Commit(t.Context(), at(0, 4)))
				cursor := member.Cursor().String()
				member.Suspend()
				time.Sleep(time.Hour)
				outside := c.consumer(ConsumerOptions{Group: "g", Partitions: map[TopicPartition]int64{{"a", 0}: FromGroup}})
				if test.reset >= 0 {
					c.check(outside.Commit(t.Context(), at(0, test.reset)))
				}
				for range 2 { // a client that loses the response presents its cursor again
					member = c.resume(cursor)
					c.drain(member, settle).expect(t, 0, test.want, 10)
					c.expectCommitted(test.want)
					member.Suspend()
				}
			})
		})
	}
}

func TestNewPartitionsAndTopicsAreReadFromTheirBeginning(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 3)
		member := c.member(Start{Latest: true}, kgo.InstanceID("one"))
		matching := c.consumer(ConsumerOptions{Group: "h", Topics: []string{"^[ab]$"}, Regex: true, Start: Start{Latest: true}})
		c.drain(member, settle)
		text := member.Cursor().String()
		member.Suspend()
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 2}}
		_, err := req.RequestWith(t.Context(), matching.Client())
		c.check(errors.Join(err, c.CreateTopic("b", 3, nil)))
		c.fill("a", 1, 4)
		c.fill("b", 2, 5)
		cursor, err := ParseCursor(text, "g")
		c.check(err)
		member = c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, Start: Start{Latest: true}, Resume: cursor}, kgo.InstanceID("one"))
		c.drain(member, settle).expect(t, 1, 0, 4)
		got := c.drain(matching, 10*time.Minute)
		got.expect(t, 0, 0, 0)
		got.expect(t, 1, 0, 4)
		got.expect(t, 2, 0, 5)
	})
}

func TestFiniteConsumerReportsAnOffsetBeyondTheLog(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 10)
		c.check(c.consumer(ConsumerOptions{Group: "g", Partitions: map[TopicPartition]int64{{"a", 0}: FromGroup}}).Commit(t.Context(), at(0, 15)))
		member := c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, UntilEnd: true})
		if polled, err := member.Poll(t.Context(), 100); err != nil || polled.Skip == nil || polled.Skip.Reason != Truncated {
			t.Fatal(polled, err)
		}
		if polled, err := member.Poll(t.Context(), 100); err != nil || len(polled.Records) != 10 {
			t.Fatal(polled, err)
		}
	})
}

func TestConfirmationBeforeTheFirstAssignmentCounts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 10)
		member := c.member(Start{})
		member.Confirm(at(0, 6))
		c.drain(member, settle).expect(t, 0, 6, 10)
		c.expectCommitted(6)
	})
}

func TestInvalidCursorsAreRejected(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		c.fill("a", 0, 1)
		member := c.member(Start{})
		c.drain(member, settle)
		text := member.Cursor().String()
		if _, err := ParseCursor(text, "other"); err == nil || !strings.Contains(err.Error(), "another group") {
			t.Errorf("another group's: %v", err)
		}
		for n := range len(text) {
			if _, err := ParseCursor(text[:n], "g"); err == nil {
				t.Errorf("the first %d bytes are accepted", n)
			}
		}
	})
}

func TestOffsetSetCountsRecords(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var set offsetSet
	var model []int64
	next := int64(0)
	for range 5000 {
		switch offset := next - random.Int64N(20); random.IntN(6) {
		case 0:
			set.removeBefore(offset)
			model = slices.DeleteFunc(model, func(o int64) bool { return o < offset })
		case 1:
			set.removeFrom(offset)
			model = slices.DeleteFunc(model, func(o int64) bool { return o >= offset })
		default:
			next += 1 + random.Int64N(2)
			set.add([]*kgo.Record{{Offset: next}})
			model = append(model, next)
		}
		if set.size != len(model) {
			t.Fatalf("%+v, want %v", set, model)
		}
	}
}
