// Package rest maps the admin API to JSON over HTTP under /v1. A table lists method, path and RPC; one handler builds the request message from
// path, query and body, and writes the response. Package admin/rpc implements the RPCs, and package admin mounts the handler.
//
// Read routes.go first, then handler.go for unary calls and stream.go and stream_read.go for streams. openapi.go generates the OpenAPI document.
package rest

import (
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/kafkaproto"
)

// Request size limits.
const (
	MostBytes = 4 << 20  // of a body or, in a stream, of a line
	maxQuery  = 64 << 10 // of the path and the query
)

// New returns the handler of all paths below /v1/. The context of a request must have its user, see rpc.WithUser.
func New(server *connect.Server) http.Handler {
	mux := http.NewServeMux()
	specs := slices.Collect(server.Specs())
	for i := range routes {
		r := &routes[i]
		at := slices.IndexFunc(specs, func(s connect.Spec) bool { return s.Procedure == r.procedure() })
		if at < 0 {
			panic("rest: unknown method " + r.call) // a test makes the handler
		}
		mux.Handle(r.method+" "+r.path, &handler{route: r, spec: specs[at], server: server})
	}
	mux.HandleFunc("GET /v1/openapi.json", serveOpenAPI(specs))
	mux.HandleFunc("/v1/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, kafkaproto.ErrResourceNotFound.With("unknown endpoint %s %.200s: see /v1/openapi.json", r.Method, r.URL.Path))
	})
	return mux
}

// procedure returns the Connect procedure name of a route's RPC.
func (r *route) procedure() string {
	service, method, _ := strings.Cut(r.call, ".")
	return "/streambus.v1." + service + "Service/" + method
}

func descriptor(spec connect.Spec) protoreflect.MethodDescriptor {
	return spec.Schema.(protoreflect.MethodDescriptor)
}
