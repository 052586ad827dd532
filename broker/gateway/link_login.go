package gateway

import (
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// expiringConn is a result of Options.Dial whose SASL session has a lifetime (KIP-368).
type expiringConn interface {
	NetConn() net.Conn
	// IsExpiring reports whether the session must be renewed before the next request.
	IsExpiring() bool
	// Reauthenticate renews the session with requests on the same connection.
	Reauthenticate(roundTrip func(kmsg.Request, kmsg.Response) error) error
}

// reauthenticate runs on the writer, between two requests, and fails the link after an error. A new connection would be simpler, but its
// requests could overtake those with acks=0 on the old one.
func (l *link) reauthenticate(login expiringConn) {
	format := kmsg.NewRequestFormatter(kmsg.FormatterClientID(kafkaproto.LinkClient))
	err := login.Reauthenticate(func(req kmsg.Request, resp kmsg.Response) error {
		result := make(chan error, 1)
		resp.SetVersion(req.GetVersion())
		l.mu.Lock()
		err := l.err
		if err == nil {
			l.inFlight = append(l.inFlight, &call{resp: resp, done: func(o outcome) { result <- o.err }})
		}
		l.mu.Unlock()
		if err == nil {
			_, err = login.NetConn().Write(format.AppendRequest(nil, req, 0))
		}
		if err != nil {
			return err
		}
		return <-result
	})
	if err != nil {
		l.fail(fmt.Errorf("reauthentication failed: %w", err))
	}
}
