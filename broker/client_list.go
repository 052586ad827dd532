package broker

// extension.Clients: the broker that receives the call collects the lists of all brokers, so that it also works through a gateway. The
// other brokers do not know the caller, so this one removes what the caller may not describe.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// clientListTimeout is below the time that the command line and the console wait for a response.
	clientListTimeout = 4 * time.Second
	// maxClientLists limits the lists that a broker merges at once, because each can take some MB for every broker.
	maxClientLists = 4
)

// clientDirectory is a server's state for `streambus client`.
type clientDirectory struct {
	*clients.Table
	peer       func(node int32) kmsg.Requestor // may be nil
	merging    chan struct{}                   // a semaphore
	logLimiter logLimiter                      // of client_errors.go
}

// serveClients is the callHandler of extension.Clients.
func serveClients(s *Server, r *request, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
	var req clientlist.Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed request for clients: %w", err)
	}
	operation := kmsg.ACLOperationDescribe
	if req.Local {
		operation = kmsg.ACLOperationClusterAction
	}
	if err := authorize(operation); err != nil {
		return nil, err
	}
	if err := req.Normalize(); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	if req.Local {
		return json.Marshal(s.localClients(&req))
	}
	if req.Topic != "" && r.authorize(describeTopic, req.Topic) != nil {
		return nil, kafkaproto.ErrTopicAuthorizationFailed.With("DESCRIBE permission on topic %s is required", req.Topic)
	}
	select {
	case s.clients.merging <- struct{}{}:
		defer func() { <-s.clients.merging }()
	case <-r.ctx.Done():
		return nil, errPeerClosed
	}
	image := s.quorum.Image()
	resp := s.collectClients(image, req)
	for i := range resp.Clients {
		hideResources(r, &resp.Clients[i])
	}
	var truncated bool
	resp.Clients, truncated = clientlist.Merge(&req, resp.Clients)
	resp.Truncated = resp.Truncated || truncated
	if _, exists := image.Topic(req.Topic); req.Topic != "" && !exists && len(resp.Clients) == 0 {
		return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s does not exist", req.Topic)
	}
	return json.Marshal(resp)
}

func (s *Server) localClients(req *clientlist.Request) clientlist.Response {
	return s.clients.List(req, s.nodeID, monotime.Of(s.env.Clock.Now()))
}

// collectClients returns the entries of all brokers, not yet merged.
func (s *Server) collectClients(image *controller.Image, req clientlist.Request) (all clientlist.Response) {
	req.Local = true
	req.Limit = 0 // a client that is among the first in the cluster need not be so on every broker
	ids := []int32{s.nodeID}
	for b := range image.Brokers() {
		ids = append(ids, b.ID)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	ctx, cancel := context.WithTimeout(s.ctx, clientListTimeout)
	defer cancel()
	lists := make([]clientlist.Response, len(ids))
	var requests sync.WaitGroup
	for i, id := range ids {
		requests.Go(func() {
			list, err := s.clientsOf(ctx, image, id, &req)
			if err != nil {
				list = clientlist.Response{Gaps: []clientlist.Gap{{Node: id, Reason: err.Error(), Unavailable: true}}}
			}
			lists[i] = list
		})
	}
	requests.Wait()
	for _, list := range lists {
		all.Clients = append(all.Clients, list.Clients...)
		all.Gaps = append(all.Gaps, list.Gaps...)
		all.Truncated = all.Truncated || list.Truncated
	}
	return all
}

func (s *Server) clientsOf(ctx context.Context, image *controller.Image, id int32, req *clientlist.Request) (list clientlist.Response, err error) {
	if id == s.nodeID {
		return s.localClients(req), nil
	}
	if b, _ := image.Broker(id); b.Fenced || s.clients.peer == nil {
		return list, errors.New("it is down or fenced")
	}
	err = extension.Clients.Do(ctx, s.clients.peer(id), req, &list)
	switch {
	case err == nil:
		return list, nil
	case errors.Is(err, extension.Clients.ErrUnsupported):
		return list, errors.New("it runs an older release, which does not track clients")
	case ctx.Err() != nil:
		return list, fmt.Errorf("no response within %v", clientListTimeout)
	}
	return list, fmt.Errorf("the request to it failed: %w", err)
}

// hideTopics returns the topics that the caller may describe, and their part of byteRate. The traffic of topics that a broker could not
// name is kept only if no topic is hidden.
func hideTopics(r *request, topics []clientlist.Topic, byteRate int64) (visible []clientlist.Topic, visibleRate int64) {
	visible = slices.DeleteFunc(topics, func(t clientlist.Topic) bool { return !r.may(describeTopic, t.Topic) })
	if len(visible) == len(topics) {
		return visible, byteRate
	}
	for _, t := range visible {
		visibleRate += t.ByteRate
	}
	return visible, visibleRate
}

// hideResources removes the topics that the caller may not describe with their traffic, and the errors about such topics, groups and
// transactional ids.
func hideResources(r *request, c *clientlist.Client) {
	c.Writes, c.WriteByteRate = hideTopics(r, c.Writes, c.WriteByteRate)
	c.Reads, c.ReadByteRate = hideTopics(r, c.Reads, c.ReadByteRate)
	c.Errors = slices.DeleteFunc(c.Errors, func(e clientlist.Error) bool {
		switch e.ResourceType {
		case "":
			return false
		case clientlist.OnTopic:
			return !r.may(describeTopic, e.Resource)
		case clientlist.OnGroup:
			return !r.may(describeGroup, e.Resource)
		case clientlist.OnTransactionalID:
			return !r.may(describeTransactionalID, e.Resource)
		}
		return true // a type that a later release has added
	})
}
