package proxy

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/rpc"
)

// serverWithConsumer returns a server with one consumer, and a request that names it.
func serverWithConsumer(t *testing.T) (*Server, *consumer, *http.Request) {
	t.Helper()
	s := New(nil)
	one := &consumer{server: s, key: consumerKey{group: "g", instance: "one"}}
	if err := s.consumers.add(one.key, one); err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequestWithContext(rpc.WithUser(t.Context(), rpc.User{}), "GET", "/", http.NoBody)
	r.SetPathValue("group", "g")
	r.SetPathValue("instance", "one")
	return s, one, r
}

// A node must not wait for a long poll when it stops, nor for a consumer that is deleted at that time.
func TestClosingEndsTheRequestsOfConsumers(t *testing.T) {
	s, _, r := serverWithConsumer(t)
	began, closed := make(chan struct{}), make(chan struct{})
	handle := s.withConsumer(func(c *consumer, r *http.Request) (any, error) {
		close(began)
		<-r.Context().Done()
		return c.delete(r)
	})
	go func() { _, _ = handle(r) }()
	<-began
	go func() {
		s.Close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(10 * time.Second):
		t.Fatal("the server does not close")
	}
}

// A consumer may be closed while a request waits for its lock. A Kafka client that the request then created would leak.
func TestNoRequestUsesAConsumerThatHasEnded(t *testing.T) {
	for how, end := range map[string]func(*consumer){"closed": (*consumer).close, "deleted": func(c *consumer) { _, _ = c.delete(&http.Request{}) }} {
		s, one, r := serverWithConsumer(t)
		end(one)
		s.consumers.all[one.key] = one // as seen by a request that has already looked it up
		used := false
		_, err := s.withConsumer(func(*consumer, *http.Request) (any, error) {
			used = true
			return nil, nil
		})(r)
		if used || err == nil || failureOf(err).Code != codeNoConsumer {
			t.Errorf("%s: used: %v, error: %v", how, used, err)
		}
		s.Close()
	}
}
