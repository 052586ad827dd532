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
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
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
	if err := req.Normalize(); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	if req.Local {
		if err := authorize(kmsg.ACLOperationClusterAction); err != nil {
			return nil, err
		}
		return json.Marshal(s.localClients(&req))
	}
	own := ownPrincipal(r)
	onlyOwn := own != "" && req.SelectsPrincipal(own) && !r.may(describeCluster, clusterResource)
	if !onlyOwn {
		if err := authorize(kmsg.ACLOperationDescribe); err != nil {
			return nil, err
		}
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
	var resp clientlist.Response
	if onlyOwn {
		resp = s.collectOwnClients(image, req, own)
	} else {
		resp = s.collectClients(image, req)
	}
	for i := range resp.Clients {
		hideResources(r, &resp.Clients[i], own != "" && resp.Clients[i].Principal == own)
	}
	var truncated bool
	resp.Clients, truncated = clientlist.Merge(&req, resp.Clients)
	resp.Truncated = resp.Truncated || truncated
	if _, exists := image.Topic(req.Topic); req.Topic != "" && !exists && len(resp.Clients) == 0 {
		return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s does not exist", req.Topic)
	}
	return json.Marshal(resp)
}

// ownPrincipal returns the caller's principal as the list has it. It is empty if that could stand for others too: for anonymous callers, and
// for names that the list may have truncated.
func ownPrincipal(r *request) string {
	name := r.principal.String()
	if *r.principal == security.Anonymous || len(name) > clientlist.MaxNameBytes-utf8.UTFMax || clientlist.Name(name) != name {
		return ""
	}
	return name
}

// collectOwnClients is collectClients for exactly one principal. The filter alone would also select the user whose name is own.
func (s *Server) collectOwnClients(image *controller.Image, req clientlist.Request, own string) clientlist.Response {
	req.Principal = own
	req.ByHost = false // the sums would have no principal
	resp := s.collectClients(image, req)
	resp.Clients = slices.DeleteFunc(resp.Clients, func(c clientlist.Client) bool { return c.Principal != own })
	resp.OnlyPrincipal = own
	return resp
}

// ReportPrincipals calls report with the bytes that each principal has produced and fetched on this broker, and its throttle time.
func (s *Server) ReportPrincipals(report func(principal string, bytesIn, bytesOut int64, throttled time.Duration)) {
	s.clients.ReportPrincipals(report)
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
// transactional ids. Of the caller's own client, it keeps the denials of what that has named.
func hideResources(r *request, c *clientlist.Client, isOwn bool) {
	c.Writes, c.WriteByteRate = hideTopics(r, c.Writes, c.WriteByteRate)
	c.Reads, c.ReadByteRate = hideTopics(r, c.Reads, c.ReadByteRate)
	c.Errors = slices.DeleteFunc(c.Errors, func(e clientlist.Error) bool {
		if isOwn && e.Named {
			return false
		}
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
