package broker

import (
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Shared code of the group handlers: submitting inputs to a coordinator, waiting for other members, and merging the responses of several
// coordinators.

// submitToGroup passes an input of package groups to a group's coordinator. done is called once, on any goroutine,
// possibly before submitToGroup returns. It must not block.
func (s *Server) submitToGroup(group string, input any, done func(value any, err error)) {
	if s.groups == nil {
		done(nil, kafkaproto.ErrCoordinatorNotAvailable)
		return
	}
	n, ok := s.groups.Partitions()
	if !ok {
		// __consumer_offsets does not exist yet. This error makes the client send FindCoordinator, which creates it.
		done(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	s.groups.Submit(kafkaproto.CoordinatorPartition(group, n), input, done)
}

// typedReply converts a coordinator's reply to the type that its input defines. An unexpected type becomes
// UNKNOWN_SERVER_ERROR.
func typedReply[A any](value any, err error) (result A, _ error) {
	if err != nil {
		return result, err
	}
	result, ok := value.(A)
	if !ok {
		return result, kafkaproto.ErrUnknownServerError
	}
	return result, nil
}

// waitingRequest is a request that may wait for minutes, typically for the other members of a group. If its connection
// is drained or closed, it completes immediately, and the coordinator's later reply is ignored.
type waitingRequest struct {
	r         *request
	completed atomic.Bool
}

// newWaitingRequest lets r wait. If the connection is drained or closed in the meantime, r completes with the response
// from onEnd. If that has already happened, waits is false and the caller must not respond.
//
// The request's frame may be released at any time after this call, so the caller must already have copied the bytes
// that it needs.
func newWaitingRequest(r *request, onEnd func() kmsg.Response) (p *waitingRequest, waits bool) {
	p = &waitingRequest{r: r}
	end := func() { p.reply(onEnd()) }
	if !r.beginWait(end) {
		end()
		return p, false
	}
	return p, true
}

func (p *waitingRequest) reply(resp kmsg.Response) {
	if p.completed.CompareAndSwap(false, true) {
		p.r.reply(resp)
	}
}

// multiReply completes a request once all coordinators involved have replied. Each reply fills its own part of the
// response, so no lock is needed.
type multiReply struct {
	r       *request
	resp    kmsg.Response
	pending atomic.Int32
}

// newMultiReply expects one call of done for each part, plus one from the handler after it has submitted all parts. The
// extra call keeps the request from completing while the handler is still using it.
func newMultiReply(r *request, resp kmsg.Response, parts int) *multiReply {
	g := &multiReply{r: r, resp: resp}
	g.pending.Store(int32(parts) + 1)
	return g
}

// done marks one part as complete. The last call sends the response.
func (g *multiReply) done() {
	if g.pending.Add(-1) == 0 {
		g.r.reply(g.resp)
	}
}

// newMemberID generates a member id: the group instance id, or else the client id, followed by a random UUID (RFC 4122,
// version 4).
func newMemberID(rand env.Rand, clientID string, instanceID *string) string {
	if instanceID != nil {
		clientID = *instanceID
	}
	return clientID + "-" + randomUUID(rand).String()
}

// randomUUID is uuid.NewV4 with the node's source of randomness, which a simulation seeds.
func randomUUID(rand env.Rand) (id uuid.UUID) {
	rand.Read(id[:])
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

// memberHost formats a client's address as Kafka's group tools print it, which is Java's InetAddress without a host
// name: "/1.2.3.4".
func memberHost(ip string) string {
	a, err := netip.ParseAddr(ip)
	if err != nil {
		return "/" + ip
	}
	if a = a.Unmap(); a.Is4() {
		return "/" + a.String()
	}
	b := a.As16()
	words := make([]string, 0, 8)
	for i := 0; i < len(b); i += 2 {
		words = append(words, fmt.Sprintf("%x", uint16(b[i])<<8|uint16(b[i+1])))
	}
	host := "/" + strings.Join(words, ":")
	if a.Zone() != "" {
		host += "%" + a.Zone()
	}
	return host
}

// textOf dereferences a nullable string. It returns "" for nil.
func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
