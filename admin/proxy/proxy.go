// Package proxy implements the produce and consume endpoints of Confluent's REST Proxy v2: POST /topics/T, and node-local consumer instances
// under /consumers/G/instances/I. It has no privileges of its own: package admin authenticates the caller and supplies that user's Kafka
// client from admin/rpc.
//
// Read proxy.go first, then produce.go and topics.go. consumer.go has a consumer's life cycle, and consumers.go its endpoints.
package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Server answers requests. Close ends its consumers.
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
	for path, handle := range map[string]func(*http.Request) (any, error){
		"GET /topics":                                        s.listTopics,
		"GET /topics/{topic}":                                s.describeTopic,
		"GET /topics/{topic}/partitions":                     s.listPartitions,
		"GET /topics/{topic}/partitions/{partition}":         s.describePartition,
		"GET /topics/{topic}/partitions/{partition}/offsets": s.listOffsets,
		"POST /topics/{topic}":                               s.produce,
		"POST /topics/{topic}/partitions/{partition}":        s.produce,
		"POST /consumers/{group}":                            s.createConsumer,
	} {
		s.mux.HandleFunc(path, answering(handle))
	}
	const instance = "/consumers/{group}/instances/{instance}"
	for path, handle := range map[string]func(*consumer, *http.Request) (any, error){
		"DELETE " + instance:                        (*consumer).delete,
		"GET " + instance + "/records":              (*consumer).records,
		"GET " + instance + "/subscription":         (*consumer).subscription,
		"POST " + instance + "/subscription":        (*consumer).subscribe,
		"DELETE " + instance + "/subscription":      (*consumer).unsubscribe,
		"GET " + instance + "/assignments":          (*consumer).assignments,
		"POST " + instance + "/assignments":         (*consumer).assign,
		"GET " + instance + "/offsets":              (*consumer).committed,
		"POST " + instance + "/offsets":             (*consumer).commit,
		"POST " + instance + "/positions":           (*consumer).seek,
		"POST " + instance + "/positions/beginning": (*consumer).seekToBeginning,
		"POST " + instance + "/positions/end":       (*consumer).seekToEnd,
	} {
		s.mux.HandleFunc(path, answering(s.withConsumer(handle)))
	}
	s.mux.HandleFunc("/", answering(func(r *http.Request) (any, error) {
		return nil, &failure{http.StatusNotFound, http.StatusNotFound, "HTTP 404 Not Found: no " + r.Method + " endpoint at this path"}
	}))
	return s
}

// ServeHTTP implements http.Handler. The context must have its user, see rpc.WithUser.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// Close ends all consumers and the requests that use them. They commit what was read, if they do so by themselves.
func (s *Server) Close() {
	s.end()
	s.consumers.close()
}

// failure is an error as the proxy tells it.
type failure struct {
	status  int
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (f *failure) Error() string { return f.Message }

// Codes of errors, as clients compare them.
const (
	codeUnauthenticated = 40101
	codeForbidden       = 40301
	codeNoTopic         = 40401
	codeNoPartition     = 40402
	codeNoConsumer      = 40403
	codeOtherFormat     = 40601
	codeExists          = 40902
	codeState           = 40903
	codeInvalid         = 42204
	codeKafka           = 50002
	codeRetriable       = 50003
)

var (
	errNoPartition = &failure{http.StatusNotFound, codeNoPartition, "Partition not found."}
	errNoConsumer  = &failure{http.StatusNotFound, codeNoConsumer, "Consumer instance not found."}
)

func unprocessable(format string, args ...any) error {
	return &failure{http.StatusUnprocessableEntity, http.StatusUnprocessableEntity, fmt.Sprintf(format, args...)}
}

// failureOf makes the proxy's error of one of Kafka's.
func failureOf(err error) *failure {
	var own *failure
	if errors.As(err, &own) {
		return own
	}
	detail := rpc.DetailOf(rpc.Error(err))
	kind := kafkaproto.ErrorForCode(int16(detail.Number))
	switch {
	case errors.Is(err, security.ErrProviderUnavailable):
		return &failure{http.StatusServiceUnavailable, http.StatusServiceUnavailable, detail.Message}
	case kind == kafkaproto.ErrSaslAuthenticationFailed:
		return &failure{http.StatusUnauthorized, codeUnauthenticated, detail.Message}
	case strings.HasSuffix(kind.Name, "_AUTHORIZATION_FAILED"):
		return &failure{http.StatusForbidden, codeForbidden, detail.Message}
	case kind == kafkaproto.ErrUnknownTopicOrPartition || kind == kafkaproto.ErrUnknownTopicID:
		return &failure{http.StatusNotFound, codeNoTopic, "Topic not found."}
	case kind == kafkaproto.ErrThrottlingQuotaExceeded:
		return &failure{http.StatusTooManyRequests, http.StatusTooManyRequests, detail.Message}
	case kind.Retriable:
		return &failure{http.StatusInternalServerError, codeRetriable, "Retriable Kafka error: " + detail.Message}
	}
	return &failure{http.StatusInternalServerError, codeKafka, "Kafka error: " + detail.Message}
}

// Types of contents. Between kafka and v2 there may be the format of records.
const (
	plainType = "application/vnd.kafka.v2+json"
	typeStart = "application/vnd.kafka."
	typeEnd   = ".v2+json"
)

// typed is an answer with a type of its own.
type typed struct {
	contentType string
	body        any
}

// answering makes a handler of a function that returns what is to be written as JSON. nil: there is nothing to say.
func answering(handle func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := any(nil), error(nil)
		if _, err = rpc.UserOf(r.Context()); err == nil {
			body, err = handle(r)
		}
		status, contentType := http.StatusOK, plainType
		if err != nil {
			f := failureOf(cmp.Or(budget.Of(r.Context()).Failure(), err))
			status, body = f.status, f
		}
		if t, ok := body.(typed); ok {
			contentType, body = t.contentType, t.body
		}
		if body == nil {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		text, err := json.Marshal(body)
		if err != nil {
			status, text = http.StatusInternalServerError, []byte(`{"error_code":500,"message":"cannot encode the response as JSON"}`)
		}
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		_, _ = w.Write(text)
	}
}

const maxBytes = 4 << 20 // of a body

// listDepth is where bodies have their lists. Deeper JSON is the keys and values of records, which are not decoded.
const listDepth = 2

// readBody reads the body of a request into v. An empty one leaves v as it is, and is not an error if it may be empty.
func readBody(r *http.Request, v any, mayBeEmpty bool) error {
	return readNestedBody(r, v, mayBeEmpty, listDepth)
}

// readNestedBody is readBody that reserves memory for the JSON elements down to depth.
func readNestedBody(r *http.Request, v any, mayBeEmpty bool, depth int) error {
	text, err := io.ReadAll(io.LimitReader(r.Body, maxBytes+1))
	switch {
	case err != nil:
		return &failure{http.StatusBadRequest, http.StatusBadRequest, "reading the body: " + err.Error()}
	case len(text) > maxBytes:
		return &failure{http.StatusRequestEntityTooLarge, http.StatusRequestEntityTooLarge, fmt.Sprintf("the body is larger than %d bytes", maxBytes)}
	case len(text) == 0 && mayBeEmpty:
		return nil
	}
	if err := budget.Of(r.Context()).Decode(len(text), budget.JSONElements(text, depth)); err != nil {
		return &failure{http.StatusRequestEntityTooLarge, http.StatusRequestEntityTooLarge, err.Error()}
	}
	if err := json.Unmarshal(text, v); err != nil {
		return &failure{http.StatusBadRequest, http.StatusBadRequest, "malformed JSON: " + err.Error()}
	}
	if body, ok := v.(limitedBody); ok {
		return body.checkLimits()
	}
	return nil
}
