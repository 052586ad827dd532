package broker

import (
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Shared code of the group handlers: submitting inputs to a coordinator, waiting for other members, and merging the responses of several
// coordinators.

// askGroup sends an input of package groups to a group's coordinator. done is called once, on any goroutine, perhaps before askGroup
// returns. It must not block.
func (s *Server) askGroup(group string, input any, done func(value any, err error)) {
	if s.groups == nil {
		done(nil, kafkaproto.ErrCoordinatorNotAvailable)
		return
	}
	n, ok := s.groups.Partitions()
	if !ok {
		// The topic of the coordinators does not exist yet. The client then sends FindCoordinator, which creates it.
		done(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	s.groups.Submit(kafkaproto.CoordinatorPartition(group, n), input, done)
}

// answerOf converts a coordinator's answer to the type that belongs to the input.
func answerOf[A any](value any, err error) (answer A, _ error) {
	if err != nil {
		return answer, err
	}
	answer, ok := value.(A)
	if !ok {
		return answer, kafkaproto.ErrUnknownServerError
	}
	return answer, nil
}

// parked is a request that may wait for other members of a group for minutes. If its connection drains or is closed it is answered at once,
// and the coordinator's later answer is ignored.
type parked struct {
	r        *request
	answered atomic.Bool
}

// park lets r wait. If the connection drains or is closed meanwhile, r is answered with the result of onEnd. If that has happened already,
// park returns false, and the caller must not answer.
//
// After park the request's frame may be released at any time. The caller must have copied what it needs of it.
func park(r *request, onEnd func() kmsg.Response) (p *parked, waits bool) {
	p = &parked{r: r}
	end := func() { p.reply(onEnd()) }
	if !r.wait(end) {
		end()
		return p, false
	}
	return p, true
}

func (p *parked) reply(resp kmsg.Response) {
	if p.answered.CompareAndSwap(false, true) {
		p.r.reply(resp)
	}
}

// multiReply answers a request when all coordinators that it needs have answered. Each answer fills its own part of the response, so no
// lock is needed.
type multiReply struct {
	r       *request
	resp    kmsg.Response
	pending atomic.Int32
}

// newMultiReply waits for one call of done for each part, and for one by the handler when it has asked all coordinators. So the request
// can't be answered before that.
func newMultiReply(r *request, resp kmsg.Response, parts int) *multiReply {
	g := &multiReply{r: r, resp: resp}
	g.pending.Store(int32(parts) + 1)
	return g
}

// done is called when a part is complete. The last call answers the request.
func (g *multiReply) done() {
	if g.pending.Add(-1) == 0 {
		g.r.reply(g.resp)
	}
}

// newMemberID makes a new member's id: its instance id, or else its client id, and a random UUID (RFC 4122, version 4).
func newMemberID(rand env.Rand, clientID string, instanceID *string) string {
	if instanceID != nil {
		clientID = *instanceID
	}
	var u [16]byte
	rand.Read(u[:])
	u[6], u[8] = u[6]&0x0f|0x40, u[8]&0x3f|0x80
	return fmt.Sprintf("%s-%x-%x-%x-%x-%x", clientID, u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// memberHost is a client's address in the form that Kafka's group tools print: that of Java's InetAddress without a name, "/1.2.3.4".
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

// textOf returns the string that s points to, "" for nil.
func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
