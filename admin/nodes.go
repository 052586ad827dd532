package admin

import (
	"net"
	"net/http"
	"strings"
	"sync"

	"connectrpc.com/connect/v2/connecthttp"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/rpc"
)

// interNodeHandler serves calls from other nodes. It exposes only the services that have no equivalent Kafka request.
func interNodeHandler(api *rpc.Server, sessions, ledger http.Handler) http.Handler {
	calls, mux := http.NewServeMux(), http.NewServeMux()
	connecthttp.Mount(calls, api.Server, callOptions...)
	for spec := range api.Specs() {
		if strings.HasPrefix(spec.Procedure, "/"+v1.TelemetryServiceName+"/") || spec.Procedure == v1.BundleServiceCollectBundleProcedure {
			mux.HandleFunc(spec.Procedure, func(w http.ResponseWriter, r *http.Request) {
				calls.ServeHTTP(w, r.WithContext(rpc.WithNode(r.Context())))
			})
		}
	}
	mux.Handle(plans.Route, ledger)
	if sessions != nil {
		mux.Handle("/sessions/{id}", sessions)
	}
	return mux
}

// ServeNode serves another node's calls on a connection that the caller has authenticated. It does not block.
func (s *Server) ServeNode(c net.Conn) {
	select {
	case s.nodes.conns <- nodeConn{c}:
	default:
		_ = c.Close()
	}
}

// nodeConn hides the cluster listener's TLS from net/http, which closes a connection whose ALPN protocol is not HTTP.
type nodeConn struct{ net.Conn }

// handoffListener is a net.Listener for connections that another listener has accepted.
type handoffListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandoffListener() *handoffListener {
	return &handoffListener{conns: make(chan net.Conn, 64), closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (h *handoffListener) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h *handoffListener) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

// Addr implements net.Listener.
func (h *handoffListener) Addr() net.Addr { return &net.UnixAddr{Name: "other nodes"} }
