package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition/interbroker"
)

const maxStatusBytes = 32 << 20

// statusRoundTrips is the cost of a status request: five for an authenticated connection, and one for the response.
const statusRoundTrips = 6

// trailer follows a node's status.
type trailer struct {
	health.ClockReading
	Production *production.Node `json:"production,omitempty"`
}

// ServeStatus serves extension.NodeStatus and extension.BriefStatus. The response is two JSON values: the status, and a trailer.
func (l *Local) ServeStatus(c net.Conn, clock env.Clock, withProduction bool) {
	defer c.Close()
	received := clock.Now()
	status := l.Status(l.ctx)
	_ = c.SetWriteDeadline(time.Now().Add(statusTimeout))
	out := json.NewEncoder(c)
	if out.Encode(status) == nil { // the requesting node reports a failure
		_ = out.Encode(trailer{Production: l.productionIf(withProduction), ClockReading: health.ClockReading{ReceivedAt: received, SentAt: clock.Now()}})
	}
}

// response is the outcome of a status request.
type response struct {
	status     health.NodeStatus
	clock      *health.ClockOffset // nil if the node reported no time
	production *production.Node    // nil if the node reported no result
}

// withTrailer adds the trailer to a status that has just arrived. requested is the time of its request.
func (m *Monitor) withTrailer(s health.NodeStatus, reading trailer, requested time.Time) response {
	if offset, ok := reading.Offset(requested, m.o.Clock.Now()); ok {
		return response{s, &offset, reading.Production}
	}
	return response{s, nil, reading.Production}
}

func withoutStatus(state health.NodeState, reason string) health.NodeStatus {
	return health.NodeStatus{Node: health.Node{State: state, Error: reason}}
}

// status returns a node's status, or the reason why there is none, within statusTimeout plus the network's round trips.
func (m *Monitor) status(id int32, withProduction bool) response {
	timeout := statusTimeout + (statusRoundTrips * m.o.Quorum.RoundTrip()).Truncate(100*time.Millisecond)
	ctx, cancel := context.WithTimeout(m.ctx, timeout)
	defer cancel()
	if id == m.o.NodeID {
		return response{m.LocalStatus(ctx), &health.ClockOffset{}, m.Local.productionIf(withProduction)}
	}
	result := make(chan response, 1)
	go func() { result <- m.requestStatus(ctx, id, withProduction) }() // CallBroker's timeout applies to each step of the handshake
	select {
	case s := <-result:
		return s
	case <-ctx.Done():
		return response{status: timedOut(timeout)}
	}
}

func timedOut(after time.Duration) health.NodeStatus {
	return withoutStatus(health.NodeUnreachable, fmt.Sprintf("no response within %s", after))
}

func (m *Monitor) requestStatus(ctx context.Context, id int32, withProduction bool) response {
	service := extension.BriefStatus
	if withProduction {
		service = extension.NodeStatus
	}
	requested := m.o.Clock.Now()
	c, err := m.o.Quorum.CallBroker(id, service.Name, statusTimeout)
	if quorum.IsRejection(err) {
		return m.addBrokerTrailer(ctx, id, m.requestFromBroker(ctx, id, err), !withProduction)
	}
	if err != nil {
		return response{status: withoutStatus(health.NodeUnreachable, err.Error())}
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	status, reading := readStatus(c)
	return m.withTrailer(status, reading, requested)
}

func readStatus(r io.Reader) (s health.NodeStatus, reading trailer) {
	in := json.NewDecoder(io.LimitReader(r, maxStatusBytes))
	switch err := in.Decode(&s); {
	case errors.Is(err, io.EOF):
		return withoutStatus(health.NodeUnknown, "it has closed the connection without a status"), reading
	case err != nil:
		return withoutStatus(health.NodeUnreachable, "reading its status: "+err.Error()), reading
	}
	if in.Decode(&reading) != nil {
		return s, trailer{}
	}
	return s, reading
}

// requestFromBroker requests a status through the inter-broker listener. It is the fallback for a secured cluster
// without a cluster secret, whose cluster listeners may reject the connection.
func (m *Monitor) requestFromBroker(ctx context.Context, id int32, rejection error) (s health.NodeStatus) {
	if m.o.Peers == nil || !m.o.Quorum.Image().Active(id) {
		return withoutStatus(health.NodeUnknown, rejection.Error())
	}
	err := extension.Health.Do(ctx, m.o.Peers.Requestor(id, interbroker.HealthLane), health.Request{Local: true}, &s)
	if err != nil {
		return withoutStatus(health.NodeUnknown, err.Error())
	}
	return s
}

// addBrokerTrailer reads the trailer of a broker whose status came from requestFromBroker. It gives up in time to return that status.
func (m *Monitor) addBrokerTrailer(ctx context.Context, id int32, s health.NodeStatus, brief bool) response {
	if s.State == health.NodeUnknown {
		return response{status: s}
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	requested := m.o.Clock.Now()
	var reading trailer
	if extension.Health.Do(ctx, m.o.Peers.Requestor(id, interbroker.HealthLane), health.Request{Local: true, Clock: true, Brief: brief}, &reading) != nil {
		return response{status: s}
	}
	return m.withTrailer(s, reading, requested)
}
