package broker

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	followerWait = 500 * time.Millisecond
	idleWait     = 2500 * time.Millisecond
)

// idleFollower is a follower that needs prompt responses. A fetch whose timer is later than the test expects fails it.
type idleFollower struct {
	*parkedFollower
	leaseless atomic.Bool
}

func openIdleFollower(t *testing.T, partitions int) *idleFollower {
	f := &idleFollower{}
	lease := func(s *brokerSetup) {
		s.lease = func() time.Time {
			if f.leaseless.Load() {
				return time.Time{}
			}
			return time.Now().Add(5 * time.Second)
		}
	}
	f.parkedFollower = openFollower(t, partitions, withPromptResponses(), lease)
	roundTrip[*kmsg.FetchResponse](f.c, f.fetch(0))
	return f
}

func (f *idleFollower) idleFetch() *kmsg.FetchRequest {
	req := f.fetch(int32(followerWait.Milliseconds()))
	req.UnknownTags.Set(kafkaproto.TagAllReceived, nil)
	req.UnknownTags.Set(kafkaproto.TagIdle, nil)
	return req
}

// wait sends a fetch, and returns when it has set its timer. held reports whether that is postponed.
func (f *idleFollower) wait(req *kmsg.FetchRequest) (response func() *kmsg.FetchResponse, held bool) {
	sent := f.c.send(req)
	f.b.waits(1)
	waiting := f.session().entry.Fetching()
	waiting.mu.Lock()
	defer waiting.mu.Unlock()
	return func() *kmsg.FetchResponse { return f.c.receive(sent, req).(*kmsg.FetchResponse) }, !waiting.dueAt.IsZero()
}

func (f *idleFollower) mustHold(req *kmsg.FetchRequest) (response func() *kmsg.FetchResponse) {
	f.b.t.Helper()
	response, held := f.wait(req)
	if !held {
		f.b.t.Fatal("the fetch of an idle follower is not held")
	}
	return response
}

func (f *idleFollower) mustTimeOut(req *kmsg.FetchRequest) *kmsg.FetchResponse {
	f.b.t.Helper()
	response, held := f.wait(req)
	if held {
		f.b.t.Fatal("the fetch is held")
	}
	advance(followerWait)
	return response()
}

func TestIdleFollowerFetchIsHeld(t *testing.T) {
	cases := map[string]func(*testing.T, *idleFollower){
		"until the idle wait ends": func(t *testing.T, f *idleFollower) {
			for range 3 {
				response := f.mustHold(f.idleFetch())
				advance(idleWait)
				if got := partitionsIn(response()); len(got) > 0 {
					t.Errorf("the response names %v", got)
				}
			}
		},
		"until a record arrives": func(t *testing.T, f *idleFollower) {
			response := f.mustHold(f.idleFetch())
			advance(3 * followerWait)
			f.write(0, "a")
			if p := fetched(t, response()); len(p.RecordBatches) == 0 {
				t.Errorf("got %+v", p)
			}
		},
		"until max.wait.ms after a record below min.bytes": func(t *testing.T, f *idleFollower) {
			req := f.idleFetch()
			req.MinBytes = 1 << 19
			response := f.mustHold(req)
			advance(followerWait)
			f.write(0, "a")
			if p := fetched(t, response()); len(p.RecordBatches) == 0 {
				t.Errorf("got %+v", p)
			}
		},
		"not before the follower has the high watermark": func(t *testing.T, f *idleFollower) {
			f.copyOne(0)
			roundTrip[*kmsg.FetchResponse](f.c, f.having(0, 1, 0))
			f.write(0, "b")
			roundTrip[*kmsg.FetchResponse](f.c, f.fetch(60_000))
			unsynced := f.having(0, 2, 0)
			unsynced.Topics[0].Partitions[0].UnknownTags.Set(kafkaproto.TagFlushedEnd, kafkaproto.AppendInt64s(nil, 1))
			roundTrip[*kmsg.FetchResponse](f.c, unsynced)
			for range 3 {
				f.mustTimeOut(f.idleFetch()) // "b" is not committed
			}
		},
		"not without the tag": func(_ *testing.T, f *idleFollower) {
			req := f.fetch(int32(followerWait.Milliseconds()))
			req.UnknownTags.Set(kafkaproto.TagAllReceived, nil)
			f.mustTimeOut(req)
		},
		"also without a lease": func(_ *testing.T, f *idleFollower) {
			f.leaseless.Store(true)
			response := f.mustHold(f.idleFetch())
			advance(idleWait)
			response()
		},
	}
	for name, run := range cases {
		bubble.Run(t, name+", not parked", func(t *testing.T) { run(t, openIdleFollower(t, 1)) })
		bubble.Run(t, name+", parked", func(t *testing.T) { run(t, openIdleFollower(t, minFollowerParking)) })
	}
}
