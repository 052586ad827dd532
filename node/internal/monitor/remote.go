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
	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/peer"
)

const maxStatusBytes = 32 << 20

// WriteStatus serves extension.NodeStatus.
func WriteStatus(c net.Conn, s health.NodeStatus) {
	defer c.Close()
	_ = c.SetWriteDeadline(time.Now().Add(statusTimeout))
	_ = json.NewEncoder(c).Encode(s) // the requesting node reports the failure
}

func withoutStatus(state health.NodeState, reason string) health.NodeStatus {
	return health.NodeStatus{Node: health.Node{State: state, Error: reason}}
}

// status returns a node's status, or why there is none, within statusTimeout.
func (m *Monitor) status(id int32) health.NodeStatus {
	ctx, cancel := context.WithTimeout(m.ctx, statusTimeout)
	defer cancel()
	if id == m.o.NodeID {
		return m.LocalStatus(ctx)
	}
	result := make(chan health.NodeStatus, 1)
	go func() { result <- m.requestStatus(ctx, id) }() // CallBroker's timeout applies to each step of the handshake
	select {
	case s := <-result:
		return s
	case <-ctx.Done():
		return timedOut(statusTimeout)
	}
}

func timedOut(after time.Duration) health.NodeStatus {
	return withoutStatus(health.NodeUnreachable, fmt.Sprintf("no response within %s", after))
}

func (m *Monitor) requestStatus(ctx context.Context, id int32) health.NodeStatus {
	c, err := m.o.Quorum.CallBroker(id, extension.NodeStatus.Name, statusTimeout)
	if quorum.IsRejection(err) {
		return m.requestFromBroker(ctx, id, err)
	}
	if err != nil {
		return withoutStatus(health.NodeUnreachable, err.Error())
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	return readStatus(c)
}

const olderRelease = "it runs an older release"

func readStatus(r io.Reader) (s health.NodeStatus) {
	switch err := json.NewDecoder(io.LimitReader(r, maxStatusBytes)).Decode(&s); {
	case errors.Is(err, io.EOF):
		return withoutStatus(health.NodeUnknown, olderRelease)
	case err != nil:
		return withoutStatus(health.NodeUnreachable, "reading its status: "+err.Error())
	}
	return s
}

// requestFromBroker uses the inter-broker listener. A secured cluster without a cluster secret may not accept forwarded connections.
func (m *Monitor) requestFromBroker(ctx context.Context, id int32, rejection error) (s health.NodeStatus) {
	if m.o.Peers == nil || !m.o.Quorum.Image().Active(id) {
		return withoutStatus(health.NodeUnknown, rejection.Error())
	}
	err := extension.Health.Do(ctx, m.o.Peers.Requestor(id, peer.HealthLane), health.Request{Local: true}, &s)
	switch {
	case errors.Is(err, extension.Health.ErrUnsupported):
		return withoutStatus(health.NodeUnknown, olderRelease)
	case err != nil:
		return withoutStatus(health.NodeUnknown, err.Error())
	}
	return s
}
