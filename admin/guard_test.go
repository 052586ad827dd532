package admin

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/rpc"
)

func guardOf(next http.HandlerFunc) *guard {
	return &guard{login: func(*http.Request) (rpc.User, error) { return rpc.User{}, nil }, knownHost: func(string) bool { return false }, next: next}
}

// A client that stops reading, or that stops in the middle of a request, doesn't keep its goroutine.
func TestClientsThatStopAreCutOff(t *testing.T) {
	was := patience
	patience = 100 * time.Millisecond
	defer func() { patience = was }()
	ended := make(chan error, 1)
	writing := httptest.NewServer(guardOf(func(w http.ResponseWriter, _ *http.Request) {
		for chunk := bytes.Repeat([]byte("x"), 1<<20); ; {
			if _, err := w.Write(chunk); err != nil {
				ended <- err
				return
			}
		}
	}))
	defer writing.Close()
	reading := httptest.NewServer(guardOf(func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		ended <- err
	}))
	defer reading.Close()
	for _, s := range []*httptest.Server{writing, reading} {
		c, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprint(c, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhalf")
		select {
		case err := <-ended:
			if !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("it ended with %v", err)
			}
		case <-time.After(20 * time.Second):
			t.Fatal("it goes on")
		}
	}
}
