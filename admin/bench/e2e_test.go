package bench

import (
	"context"
	"testing"
	"time"
)

// slowSender is a client whose first send is still running when the load is halted.
type slowSender struct {
	load    *e2eLoad
	sending chan struct{}
	flushed chan struct{}
	values  chan []byte
}

func (c *slowSender) send(value []byte, done func(error)) {
	close(c.sending)
	<-c.load.stop
	select {
	case <-c.flushed: // too late: the record stays in the client
		done(context.Canceled)
	case <-time.After(100 * time.Millisecond):
		c.values <- value
		done(nil)
	}
}

func (c *slowSender) flush(context.Context) error {
	close(c.flushed)
	return nil
}

func (c *slowSender) consume(ctx context.Context, take func([]byte), _ func(error)) {
	select {
	case value := <-c.values:
		take(value)
	case <-ctx.Done():
	}
}

func (*slowSender) close() {}

func TestEndToEndWaitsForTheLastSend(t *testing.T) {
	t.Parallel()
	l := newE2ELoad(EndToEndOptions{Rate: 1000, RecordSize: 8, Acks: -1}, nil)
	client := &slowSender{load: l, sending: make(chan struct{}), flushed: make(chan struct{}), values: make(chan []byte, 1)}
	l.client = client
	l.launch()
	<-client.sending
	if err := l.drain(); err != nil {
		t.Fatal(err)
	}
	if sent, received := l.owed.Load(), l.paid.Load(); sent != 1 || received != 1 {
		t.Errorf("%d records sent and %d received, want 1", sent, received)
	}
}
