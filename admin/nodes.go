package admin

import (
	"net"
	"net/http"
	"strings"
	"sync"

	"connectrpc.com/connect/v2/connecthttp"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
)

// nodeCalls serves the calls that other nodes make: those of the services that Kafka has no requests for.
func nodeCalls(api *rpc.Server, sessions http.Handler) http.Handler {
	calls, mux := http.NewServeMux(), http.NewServeMux()
	connecthttp.Mount(calls, api.Server, callOptions...)
	for spec := range api.Specs() {
		if strings.HasPrefix(spec.Procedure, "/"+v1.TelemetryServiceName+"/") || spec.Procedure == v1.BundleServiceCollectBundleProcedure {
			mux.HandleFunc(spec.Procedure, func(w http.ResponseWriter, r *http.Request) {
				calls.ServeHTTP(w, r.WithContext(rpc.WithNode(r.Context())))
			})
		}
	}
	if sessions != nil {
		mux.Handle("/sessions/{id}", sessions)
	}
	return mux
}

// ServeNode serves the calls of another node on a connection that is known to be its. It doesn't block.
func (s *Server) ServeNode(c net.Conn) {
	select {
	case s.nodes.conns <- nodeConn{c}:
	default:
		_ = c.Close()
	}
}

// nodeConn hides the cluster listener's TLS from net/http, which closes a connection whose ALPN protocol is not HTTP.
type nodeConn struct{ net.Conn }

// handedOver is a listener for connections that come in elsewhere.
type handedOver struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandedOver() *handedOver {
	return &handedOver{conns: make(chan net.Conn, 64), closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (h *handedOver) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h *handedOver) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

// Addr implements net.Listener.
func (h *handedOver) Addr() net.Addr { return &net.UnixAddr{Name: "other nodes"} }
