// Package startup serves the admin port while a node starts, and then hands the port to the admin server without
// closing it. It reports only the phase of the startup, because users and ACLs are in the metadata, which is not loaded
// yet.
package startup

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"
)

const (
	maxConnections = 64
	maxHeaderBytes = 16 << 10
	requestTimeout = 5 * time.Second
)

// Listener is the admin port. Call Finish before Accept.
type Listener struct {
	view
	http   *http.Server
	early  net.Listener // the view that http serves; nil after Finish
	secure func(net.Listener) net.Listener
	mu     sync.Mutex // guards early and done
	phase  atomic.Pointer[string]
	done   chan struct{} // closed when http has stopped accepting
}

// view receives connections from the port until it is closed. Closing it leaves the port open.
type view struct {
	port     net.Listener
	accepted <-chan accepted
	ctx      context.Context
	cancel   context.CancelFunc
}

type accepted struct {
	conn net.Conn
	err  error
}

func newView(port net.Listener, conns <-chan accepted) view {
	ctx, cancel := context.WithCancel(context.Background())
	return view{port, conns, ctx, cancel}
}

// Accept implements net.Listener.
func (v view) Accept() (net.Conn, error) {
	select {
	case a, open := <-v.accepted:
		if open {
			return a.conn, a.err
		}
	case <-v.ctx.Done():
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (v view) Close() error {
	v.cancel()
	return nil
}

// Addr implements net.Listener.
func (v view) Addr() net.Addr { return v.port.Addr() }

// Serve starts to respond on port with the given phase. secure adds TLS to a listener if it is configured.
func Serve(port net.Listener, secure func(net.Listener) net.Listener, phase string) *Listener {
	conns := make(chan accepted)
	l := &Listener{view: newView(port, conns), secure: secure}
	l.SetPhase(phase)
	l.http = &http.Server{
		Handler: http.HandlerFunc(l.respond), MaxHeaderBytes: maxHeaderBytes, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout,
		ErrorLog: log.New(io.Discard, "", 0),
	}
	l.http.SetKeepAlivesEnabled(false) // the next request must reach the admin server
	go l.forward(conns)
	l.Resume()
	return l
}

// Resume undoes Finish. It must not be called after Accept.
func (l *Listener) Resume() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.early != nil {
		return
	}
	early := netutil.LimitListener(newView(l.port, l.accepted), maxConnections)
	done := make(chan struct{})
	l.early = early
	l.done = done
	go func() {
		defer close(done)
		_ = l.http.Serve(l.secure(early)) // the admin server reports a broken port
	}()
}

func (l *Listener) forward(conns chan<- accepted) {
	defer close(conns)
	for {
		conn, err := l.port.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		select {
		case conns <- accepted{conn, err}:
		case <-l.ctx.Done():
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

func (l *Listener) respond(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if r.URL.Path != "/healthz" { // a liveness probe must not restart a node that waits for others
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = io.WriteString(w, "starting: "+*l.phase.Load()+"\n")
}

// SetPhase sets the text of the responses.
func (l *Listener) SetPhase(phase string) { l.phase.Store(&phase) }

// Finish leaves all further connections to Accept. Requests in flight still get their response.
func (l *Listener) Finish() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.early == nil {
		return
	}
	_ = l.early.Close() // closing a view does not fail
	<-l.done
	l.early = nil
}

// Close closes the port.
func (l *Listener) Close() error {
	l.Finish()
	l.cancel()
	return errors.Join(l.http.Close(), l.port.Close())
}
