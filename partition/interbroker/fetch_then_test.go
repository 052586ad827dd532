package interbroker

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetched is the result of a FetchThen.
type fetched struct {
	size int
	err  error
}

// fetchThen fetches a number of bytes and sends the result to a channel.
func fetchThen(ctx context.Context, p *Pool, size int, results chan<- fetched) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = int32(size)
	p.FetchThen(ctx, 2, 0, req, func(resp *kmsg.FetchResponse, frame *Frame, err error) {
		got := fetched{err: err}
		if err == nil {
			got.size = len(resp.Topics[0].Partitions[0].RecordBatches)
			frame.Release()
		}
		results <- got
	})
}

func TestFetchThenCallbackMaySendNextFetch(t *testing.T) {
	p := loopbackPool(t, echo)
	done := make(chan int)
	var next func(left int)
	next = func(left int) {
		req := kmsg.NewPtrFetchRequest()
		req.MaxBytes = int32(left)
		p.FetchThen(t.Context(), 2, 0, req, func(resp *kmsg.FetchResponse, frame *Frame, err error) {
			if err != nil || len(resp.Topics[0].Partitions[0].RecordBatches) != left {
				t.Error(left, err)
				left = 0
			}
			if frame != nil {
				frame.Release()
			}
			if left == 0 {
				close(done)
				return
			}
			next(left - 1)
		})
	}
	next(500) // the first makes the connection
	for range 20 {
		if err := query(p, 2, 0, "beside"); err != nil {
			t.Error(err)
		}
	}
	<-done
}

func TestFetchThenCallsBackExactlyOnce(t *testing.T) {
	read, closing := make(chan struct{}), make(chan struct{})
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		first, _ := n.next()
		n.respond(first, echoOf(first))
		for range 2 {
			n.next()
			read <- struct{}{}
		}
		<-closing
	}, echo)
	results := make(chan fetched, 10)
	fetchThen(t.Context(), r.Pool, 3, results)
	if got := <-results; got.err != nil || got.size != 3 {
		t.Fatal(got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	fetchThen(ctx, r.Pool, 3, results)
	<-read
	cancel()
	want(t, (<-results).err, context.Canceled, true)
	fetchThen(ctx, r.Pool, 3, results)
	want(t, (<-results).err, context.Canceled, false)
	fetchThen(t.Context(), r.Pool, 3, results)
	<-read
	close(closing)
	want(t, (<-results).err, ErrLost, true)
	r.Close()
	fetchThen(t.Context(), r.Pool, 3, results)
	want(t, (<-results).err, ErrClosed, false)
	if len(results) != 0 {
		t.Error("told twice")
	}
}

func TestFetchThenReportsTimeout(t *testing.T) {
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		first, _ := n.next()
		n.respond(first, echoOf(first))
		n.next()
		n.next()
	})
	results := make(chan fetched, 10)
	fetchThen(t.Context(), r.Pool, 0, results)
	if got := <-results; got.err != nil {
		t.Fatal(got)
	}
	fetchThen(t.Context(), r.Pool, 0, results)
	r.clock.Advance(DefaultTimeout)
	if err := (<-results).err; !errors.Is(err, ErrTimeout) {
		t.Fatal(err)
	}
}
