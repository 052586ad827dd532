// Package proxy implements the produce and consume endpoints of Confluent's REST Proxy v2: POST /topics/T, and node-local consumer instances
// under /consumers/G/instances/I. It has no privileges of its own: package admin authenticates the caller and supplies that user's Kafka
// client from admin/rpc.
//
// The proxy only translates: admin/internal/delivery has the producer and the consumer, with all positions, ownership and commits. The one
// decision here is when a client has confirmed records, which consumer.go describes. docs/rest-proxy.md lists the differences from
// Confluent's proxy, Redpanda's and Strimzi's bridge.
//
// Read proxy.go first, which has the routes, then request.go, response.go and errors.go. formats.go and reserialize.go convert keys and
// values. The endpoints are in produce.go, metadata.go and consumer_*.go, and consumers.go keeps a node's instances.
package proxy

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/schemas"
)

// Server handles REST proxy requests. Close closes its consumers.
type Server struct {
	// Schemas enables the formats avro, protobuf and jsonschema. Set it before the first request.
	Schemas *schemas.Registry

	api        *rpc.Server
	mux        *http.ServeMux
	consumers  consumers
	subscribed *budget.Pool // topics and partitions of all consumers
	ending     context.Context
	end        context.CancelFunc
}

// New makes a server with the clients of an API.
func New(api *rpc.Server) *Server {
	s := &Server{api: api, mux: http.NewServeMux(), subscribed: budget.NewPool(maxSubscribed)}
	s.ending, s.end = context.WithCancel(context.Background())
	s.consumers.init()
	s.route("GET /{$}", withoutBody(root))
	s.route("OPTIONS /{$}", withoutBody(root)) // HAProxy's default health check
	s.route("GET /brokers", withoutBody(s.listBrokers))
	s.route("GET /topics", withoutBody(s.listTopics))
	s.route("GET /topics/{topic}", withoutBody(s.describeTopic))
	s.route("GET /topics/{topic}/partitions", withoutBody(s.listPartitions))
	s.route("GET /topics/{topic}/partitions/{partition}", withoutBody(s.describePartition))
	s.route("GET /topics/{topic}/partitions/{partition}/offsets", withoutBody(s.listOffsets))
	s.route("POST /topics/{topic}", s.produce, "async")
	s.route("POST /topics/{topic}/partitions/{partition}", s.produce, "async")
	s.route("POST /consumers/{group}", s.createConsumer)
	const instance = "/consumers/{group}/instances/{instance}"
	s.route("DELETE "+instance, withoutBody(s.withConsumer((*consumer).delete)))
	s.route("GET "+instance+"/records", withoutBody(s.withConsumer((*consumer).records)), "timeout", "max_bytes")
	s.mux.HandleFunc("HEAD "+instance+"/records", s.serveUnknown) // as a poll, it would take records and return none
	s.route("GET "+instance+"/subscription", withoutBody(s.withConsumer((*consumer).subscription)))
	s.route("POST "+instance+"/subscription", s.withConsumer((*consumer).subscribe))
	s.route("DELETE "+instance+"/subscription", withoutBody(s.withConsumer((*consumer).unsubscribe)))
	s.route("GET "+instance+"/assignments", withoutBody(s.withConsumer((*consumer).assignments)))
	s.route("POST "+instance+"/assignments", s.withConsumer((*consumer).assign))
	s.route("GET "+instance+"/offsets", s.withConsumer((*consumer).committed))
	s.route("POST "+instance+"/offsets", s.withConsumer((*consumer).commit), "async")
	s.route("POST "+instance+"/positions", s.withConsumer((*consumer).seek))
	s.route("POST "+instance+"/positions/beginning", s.withConsumer((*consumer).seekToBeginning))
	s.route("POST "+instance+"/positions/end", s.withConsumer((*consumer).seekToEnd))
	s.mux.HandleFunc("/", s.serveUnknown)
	return s
}

// handler returns the body of a response, a *response, or nil for 204.
type handler func(*http.Request) (any, error)

// route registers an endpoint with the query parameters that it accepts.
func (s *Server) route(pattern string, handle handler, parameters ...string) {
	s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		if err := cmp.Or(s.admit(r), checkQuery(r, parameters)); err != nil {
			respond(w, r, nil, err)
			return
		}
		body, err := handle(r)
		if err != nil && s.ending.Err() != nil {
			err = errStopping // the cause may be a closed client, whose error is not retriable
		}
		respond(w, r, body, err)
	})
}

// admit rejects a request without a user, and all requests after Close.
func (s *Server) admit(r *http.Request) error {
	if _, err := rpc.UserOf(r.Context()); err != nil {
		return err
	}
	if s.ending.Err() != nil {
		return errStopping
	}
	return nil
}

// serveUnknown responds with 405 if the path has endpoints for other methods, and else with 404.
func (s *Server) serveUnknown(w http.ResponseWriter, r *http.Request) {
	var allowed []string
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
		if _, pattern := s.mux.Handler(&http.Request{Method: method, Host: r.Host, URL: r.URL}); pattern != "/" {
			allowed = append(allowed, method)
		}
	}
	err := s.admit(r)
	switch {
	case err != nil:
	case len(allowed) > 0:
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		err = statusError(http.StatusMethodNotAllowed, "HTTP 405 Method Not Allowed")
	default:
		err = statusError(http.StatusNotFound, "HTTP 404 Not Found: no %.20s endpoint at this path", r.Method)
	}
	respond(w, r, nil, err)
}

// ServeHTTP implements http.Handler. The context must have its user, see rpc.WithUser.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Clients join a base URL and a path in many ways, and few follow the redirect of a POST.
	escaped := r.URL.EscapedPath()
	if trimmed := "/" + strings.Trim(escaped, "/"); trimmed != escaped {
		r = r.Clone(r.Context())
		r.URL.RawPath = trimmed
		r.URL.Path, _ = url.PathUnescape(trimmed) // EscapedPath is valid
	}
	s.mux.ServeHTTP(w, r)
}

// Close ends all consumers and the requests that use them. They commit only what their clients have confirmed.
func (s *Server) Close() {
	s.end()
	s.consumers.close()
}
