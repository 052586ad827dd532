package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	"github.com/streambus/streambus/kafkaproto"
)

// The Kafka protocol has no request for node telemetry. The node that receives such a call authorizes the user, then repeats the call on
// the other nodes under its own identity. They authenticate it as a cluster member, and return only local data.

const (
	nodeTimeout          = 5 * time.Second // for another node's response
	maxNodeResponseBytes = 64 << 20        // of one response
)

// WithNode returns a context for the calls of another node of the cluster.
func WithNode(ctx context.Context) context.Context {
	return context.WithValue(ctx, userKey{}, nodeCall{})
}

type nodeCall struct{}

func isNode(ctx context.Context) bool {
	_, ok := ctx.Value(userKey{}).(nodeCall)
	return ok
}

// nodeClient reaches nodes by addresses such as node-3.
func nodeClient(dial func(node int32) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			var node int32
			if _, err := fmt.Sscanf(address, "node-%d:", &node); err != nil {
				return nil, err
			}
			return dial(node)
		},
		MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute,
	}}
}

// NodeClient returns the ID of this node, and the client that reaches the others.
func (s *Server) NodeClient() (int32, *http.Client) { return s.o.NodeID, s.nodes }

// nodeResponse is the response of one node.
type nodeResponse[T any] struct {
	node     int32
	response T
}

// queryNodes returns the responses of all brokers to a call, and an error for each one that is inactive, fails or times out.
func queryNodes[T any](ctx context.Context, s *Server, timeout time.Duration, own func() (T, error), call func(context.Context, *connect.Client) (T, error)) (responses []nodeResponse[T], errs []error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	collect := func(node int32, response T, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			errs = append(errs, kindOf(err).With("node %d: %s", node, textOf(err)))
			return
		}
		responses = append(responses, nodeResponse[T]{node, response})
	}
	var pending sync.WaitGroup
	for _, node := range s.o.Nodes() {
		pending.Go(func() {
			if node == s.o.NodeID {
				response, err := own()
				collect(node, response, err)
				return
			}
			transport := connecthttp.NewTransport(s.nodes, fmt.Sprintf("http://node-%d", node), connecthttp.WithReadMaxBytes(maxNodeResponseBytes))
			response, err := call(ctx, connect.NewClient(transport))
			collect(node, response, nodeError(err))
		})
	}
	pending.Wait()
	if len(responses) == 0 && len(errs) == 0 {
		errs = append(errs, errNoBroker)
	}
	for _, node := range s.InactiveNodes() {
		errs = append(errs, kafkaproto.ErrBrokerNotAvailable.With("node %d: unreachable or not serving, so its data is missing", node))
	}
	return responses, errs
}

// InactiveNodes returns the registered brokers that are fenced or shutting down.
func (s *Server) InactiveNodes() []int32 {
	if s.o.InactiveNodes == nil {
		return nil
	}
	return s.o.InactiveNodes()
}

// nodeError converts a node's error response, or a transport failure, to a Kafka error.
func nodeError(err error) error {
	var e *connect.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e) && len(e.Details()) > 0:
		detail := DetailOf(e)
		return kafkaproto.ErrorForCode(int16(detail.Number)).With("%s", detail.Message)
	}
	return kafkaproto.ErrNetworkException.With("unreachable, or has no admin.listener")
}

var errNoBroker = kafkaproto.ErrNetworkException.With("no broker is active")
