package delivery

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func failProduce(topic string, code *kerr.Error, count int) kfake.Fault {
	return kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: topic, Err: code, Count: count}
}

func expectFailure(t *testing.T, err error, code *kerr.Error, mayBeStored bool) {
	t.Helper()
	if failure, ok := errors.AsType[*ProduceError](err); !ok || failure.Code != code || failure.MayBeStored != mayBeStored {
		t.Errorf("got %v, want %s, possibly stored: %v", err, code.Message, mayBeStored)
	}
}

func TestOversizedRecordFailsAlone(t *testing.T) {
	// After NOT_LEADER_OR_FOLLOWER the whole batch may be stored, so its parts must keep their sequence numbers.
	for name, uncertain := range map[string]bool{"first attempt": false, "retry": true} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.check(c.CreateTopic("a", 1, map[string]string{"max.message.bytes": "500"}))
				if uncertain {
					c.Fault(failProduce("a", kerr.NotLeaderForPartition, 1))
				}
				records := numbered("a", 0, 300)
				records[100].Value = make([]byte, 600)
				var want []string
				for i, err := range produce(c.producer(ProducerOptions{}), records...) {
					if i == 100 {
						expectFailure(t, err, kerr.MessageTooLarge, false)
					} else if want = append(want, fmt.Sprint(i)); err != nil || records[i].Offset != int64(len(want)-1) {
						t.Fatalf("record %d: offset %d, %v", i, records[i].Offset, err)
					}
				}
				if got := c.stored("a", 0); !slices.Equal(got, want) {
					t.Errorf("stored: %v", got)
				}
			})
		})
	}
}

func TestFailuresReportWhetherTheRecordMayBeStored(t *testing.T) {
	for code, mayBeStored := range map[*kerr.Error]bool{
		kerr.NotEnoughReplicas: false, kerr.TopicAuthorizationFailed: false, kerr.NotEnoughReplicasAfterAppend: true, kerr.NotLeaderForPartition: true,
	} {
		t.Run(code.Message, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.check(c.CreateTopic("a", 1, nil))
				fault := c.Fault(failProduce("a", code, -1))
				p := c.producer(ProducerOptions{Timeout: 10 * time.Second})
				expectFailure(t, produce(p, numbered("a", 0, 1)...)[0], code, mayBeStored)
				fault.Remove()
				began := time.Now()
				c.check(produce(p, &kgo.Record{Topic: "a", Value: []byte("next")})[0])
				if waited := time.Since(began); waited > 0 {
					t.Errorf("the next record waited %s of virtual time", waited)
				}
				if got := c.stored("a", 0); got[len(got)-1] != "next" || len(got) > 1 && !mayBeStored {
					t.Errorf("stored: %v", got)
				}
			})
		})
	}
}

func TestMissingAndRecreatedTopics(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		p := c.producer(ProducerOptions{Timeout: time.Minute})
		expectFailure(t, produce(p, numbered("a", 0, 1)...)[0], kerr.UnknownTopicOrPartition, false)
		for partitions := int32(3); partitions > 0; partitions-- {
			c.check(c.CreateTopic("a", partitions, nil))
			errs := produce(p, &kgo.Record{Topic: "a", Partition: partitions}, &kgo.Record{Topic: "a", Partition: partitions - 1})
			expectFailure(t, errs[0], kerr.InvalidRequest, false)
			if got := c.stored("a", partitions-1); errs[1] != nil || len(got) != 1 {
				t.Errorf("%d records, %v", len(got), errs[1])
			}
			c.check(c.DeleteTopic("a"))
		}
	})
}

func TestStalledCallerDoesNotBlockOthers(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(errors.Join(c.CreateTopic("stalled", 1, nil), c.CreateTopic("a", 1, nil)))
		c.Fault(failProduce("stalled", kerr.NotEnoughReplicas, -1))
		p := c.producer(ProducerOptions{}, kgo.MaxBufferedBytes(1<<20))
		var read atomic.Int64
		ctx, interrupt := context.WithCancel(t.Context())
		var stream sync.WaitGroup
		stream.Go(func() {
			err := p.Stream(ctx, func() (*kgo.Record, error) {
				read.Add(1)
				return &kgo.Record{Topic: "stalled", Value: make([]byte, 10_000)}, nil
			}, func(_ int64, _ *kgo.Record, err error) { expectFailure(t, err, kerr.NetworkException, false) })
			if !errors.Is(err, context.Canceled) {
				t.Errorf("the interrupted stream: %v", err)
			}
		})
		time.Sleep(time.Minute)
		if n := read.Load(); n < 100 || n > 110 {
			t.Errorf("the stream has buffered %d records of 10 kB", n)
		}
		c.check(errors.Join(produce(p, numbered("a", 0, 10)...)...))
		interrupt()
		p.Close("stopping")
		stream.Wait()
	})
}

func TestNoGapsStoresNothingAfterAFailure(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, map[string]string{"max.message.bytes": "500"}))
		records := numbered("a", 0, 300)
		records[100].Value = make([]byte, 600)
		p := c.producer(ProducerOptions{NoGaps: true})
		errs := append(produce(p, records...), produce(p, numbered("a", 0, 1)...)...)
		if got := c.stored("a", 0); len(got) != 100 || slices.Contains(errs[100:], nil) {
			t.Errorf("%d records are stored, want the 100 before the rejected one", len(got))
		}
		p = c.producer(ProducerOptions{NoGaps: true})
		c.check(errors.Join(produce(p, numbered("a", 0, 1)...)[0], c.DeleteTopic("a"), c.CreateTopic("a", 1, nil)))
		expectFailure(t, produce(p, numbered("a", 0, 1)...)[0], kerr.UnknownTopicID, false)
	})
}

// slowConn delays its next response, and so all later ones, once it has sent the value "slow".
type slowConn struct {
	net.Conn
	slow atomic.Bool
}

func (c *slowConn) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte("slow")) {
		c.slow.Store(true)
	}
	return c.Conn.Write(request)
}

func (c *slowConn) Read(p []byte) (int, error) {
	if c.slow.Swap(false) {
		time.Sleep(5 * time.Second)
	}
	return c.Conn.Read(p)
}

func TestSlowTopicsDelayOthersOnlyWhenAllLanesAreInUse(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.wrap = func(conn net.Conn) net.Conn { return &slowConn{Conn: conn} }
		var extra []*kgo.Client
		p := c.producer(ProducerOptions{Connect: func() (*kgo.Client, error) {
			client, err := c.connect()
			extra = append(extra, client)
			return client, err
		}})
		for i := range maxLanes + 1 {
			c.check(errors.Join(c.CreateTopic(fmt.Sprint(i), 1, nil), c.MoveTopicPartition(fmt.Sprint(i), 0, 0)))
		}
		var callers sync.WaitGroup
		for slow := 1; slow <= maxLanes; slow++ {
			callers.Go(func() {
				if err := produce(p, &kgo.Record{Topic: fmt.Sprint(slow), Value: []byte("slow")})[0]; err != nil {
					t.Error(err)
				}
			})
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			c.check(produce(p, &kgo.Record{Topic: "0", Value: fmt.Append(nil, slow)})[0])
			if waited := time.Since(began); (waited > time.Second) != (slow == maxLanes) {
				t.Errorf("beside %d slow topics, a record waited %s of virtual time", slow, waited)
			}
		}
		callers.Wait()
		if got := c.stored("0", 0); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
			t.Errorf("stored across lanes: %v", got)
		}
		p.Close("stopping")
		if len(extra) != maxLanes-1 || slices.ContainsFunc(extra, func(client *kgo.Client) bool { return client.Context().Err() == nil }) {
			t.Errorf("%d further clients, which must all be closed", len(extra))
		}
	})
}

func TestThrottleTimeDoesNotCountTowardsTheTimeout(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 1, nil))
		var code atomic.Int32
		c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.ProduceResponse)
			resp.ThrottleMillis = 40_000
			resp.Topics = []kmsg.ProduceResponseTopic{{Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: int16(code.Load())}}}}
			return resp, nil, true
		})
		p := c.producer(ProducerOptions{Timeout: 30 * time.Second, BatchBytes: 1})
		began := time.Now()
		c.check(errors.Join(produce(p, numbered("a", 0, 10)...)...))
		if took := time.Since(began); took < 9*40*time.Second {
			t.Errorf("ten throttled requests took %s of virtual time", took)
		}
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p.Produce(impatient, numbered("a", 0, 2), func(_ int64, _ *kgo.Record, err error) { expectFailure(t, err, kerr.ThrottlingQuotaExceeded, false) })
		code.Store(int32(kerr.NotLeaderForPartition.Code))
		time.AfterFunc(time.Minute, func() { code.Store(0) })
		c.check(produce(p, numbered("a", 0, 1)...)[0])
		code.Store(int32(kerr.NotEnoughReplicas.Code)) // throttled retries must not continue for ever
		expectFailure(t, produce(p, numbered("a", 0, 1)...)[0], kerr.NotEnoughReplicas, false)
	})
}

// lossyConn closes itself in place of some Produce requests, and of the responses to others.
type lossyConn struct {
	net.Conn
	drop     func() bool
	produces atomic.Bool
}

func (c *lossyConn) Write(request []byte) (int, error) {
	if c.produces.Store(binary.BigEndian.Uint16(request[4:]) == uint16(kmsg.Produce)); c.produces.Load() && c.drop() {
		return len(request), c.Close()
	}
	return c.Conn.Write(request)
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.produces.Load() && c.drop() {
		return 0, errors.Join(net.ErrClosed, c.Close())
	}
	return n, err
}

// Concurrent callers write valid and oversized records while connections break, leaders move and brokers return errors.
func TestResultsMatchTheLogUnderFaults(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.check(c.CreateTopic("a", 2, map[string]string{"max.message.bytes": "400"}))
				var mu sync.Mutex
				random := rand.New(rand.NewPCG(seed, 0))
				choose := func(n int) int {
					mu.Lock()
					defer mu.Unlock()
					return random.IntN(n)
				}
				c.wrap = func(conn net.Conn) net.Conn {
					return &lossyConn{Conn: conn, drop: func() bool { return choose(25) == 0 }}
				}
				p := c.producer(ProducerOptions{Timeout: time.Duration(1+seed%3*seed) * time.Second, BatchBytes: 200 + int(seed)*100})
				type result struct {
					*kgo.Record
					err error
				}
				results := make([][]result, 4)
				var callers sync.WaitGroup
				for caller := range results {
					callers.Go(func() {
						for range 25 {
							records := numbered("a", int32(choose(2)), 1+choose(40))
							for i, r := range records {
								if r.Value = fmt.Appendf(nil, "%d-%d", caller, len(results[caller])+i); caller == 0 && choose(10) == 0 {
									r.Value = append(r.Value, strings.Repeat(" ", 400)...)
								}
							}
							switch choose(12) {
							case 0:
								c.ShufflePartitionLeaders()
							case 1:
								c.Fault(failProduce("a", []*kerr.Error{kerr.NotEnoughReplicas, kerr.RequestTimedOut}[choose(2)], 1+choose(6)))
							}
							for i, err := range produce(p, records...) {
								results[caller] = append(results[caller], result{records[i], err})
							}
						}
					})
				}
				callers.Wait()
				logs := [][]string{c.stored("a", 0), c.stored("a", 1)}
				acknowledged := 0
				for _, own := range results {
					last := []int{-1, -1}
					for _, r := range own {
						log := logs[r.Partition]
						offset := slices.Index(log, string(r.Value))
						failure, failed := errors.AsType[*ProduceError](r.err)
						switch {
						case offset >= 0 && (offset < last[r.Partition] || slices.Contains(log[offset+1:], string(r.Value))):
							t.Fatalf("%s is out of order or stored twice", r.Value)
						case !failed && (offset < 0 || int64(offset) != r.Offset):
							t.Fatalf("%s was acknowledged at %d, and is at %d", r.Value, r.Offset, offset)
						case failed && offset >= 0 && !failure.MayBeStored:
							t.Fatalf("%s is stored after %v", r.Value, r.err)
						case failed && len(r.Value) < 400 && !failure.Code.Retriable:
							t.Fatalf("the valid record %s got %v", r.Value, r.err)
						case !failed:
							acknowledged++
						}
						last[r.Partition] = max(last[r.Partition], offset)
					}
				}
				if acknowledged < 500 {
					t.Errorf("only %d records were acknowledged", acknowledged)
				}
			})
		})
	}
}

func TestLargeRecordsOfSeveralPartitionsFitTheRequestLimit(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("a", 2, map[string]string{"max.message.bytes": "20000000"}))
		c.check(c.MoveTopicPartition("a", 0, 0))
		c.check(c.MoveTopicPartition("a", 1, 0))
		p := c.producer(ProducerOptions{Timeout: time.Minute}, kgo.BrokerMaxWriteBytes(10<<20))
		value := make([]byte, 10<<20)
		errs := produce(p, &kgo.Record{Topic: "a", Value: value[:2<<20]}, &kgo.Record{Topic: "a", Partition: 1, Value: value[:9<<20]}, &kgo.Record{Topic: "a", Value: value})
		c.check(errors.Join(errs[:2]...))
		expectFailure(t, errs[2], kerr.MessageTooLarge, false)
	})
}
