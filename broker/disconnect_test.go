package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

type revokedCredential struct{}

func (revokedCredential) Check(time.Time) error { return errors.New("revoked") }

func revoke(c *conn) {
	c.credentials.sasl.Store(&security.Login{Credential: revokedCredential{}})
	c.s.sweep()
	c.s.sweep()
}

func TestDeliberateDisconnectSendsPendingResponses(t *testing.T) {
	for name, disconnect := range map[string]func(*client, *conn){
		"revoked login":   func(_ *client, c *conn) { revoke(c) },
		"oversized frame": func(c *client, _ *conn) { c.sendRaw([]byte{0x7f, 0xff, 0xff, 0xff}) },
		"short header":    func(c *client, _ *conn) { c.sendRaw([]byte{0, 0, 0, 1, 0}) },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			row, held := heldRow(true)
			c := startServer(t, []api{row}).dial()
			id := c.send(metadataRequest())
			r := <-held
			disconnect(c, r.conn)
			testwait.Idle(t, "the disconnect", r.conn.isEnding)
			c.send(metadataRequest())
			completeHeld(r)
			c.receive(id, metadataRequest())
			c.mustBeClosed()
			if len(held) > 0 {
				t.Error("a further request was started")
			}
		})
	}
}

func TestRevokedLoginStartsNoWaitingRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		serial := api{key: 60, name: "serial", maxVersion: 2, handle: func(_ *Server, r *request) { r.reply(kmsg.NewPtrDescribeClusterResponse()) }}
		b := startServer(t, []api{row, serial})
		c := b.dial()
		id := c.send(metadataRequest())
		c.send(kmsg.NewPtrDescribeClusterRequest())
		r := <-held
		testwait.Idle(t, "both requests are read", func() bool { return b.server.counters.requests.Load() == 2 })
		revoke(r.conn)
		testwait.Idle(t, "the disconnect", r.conn.isEnding)
		completeHeld(r)
		c.receive(id, metadataRequest())
		c.mustBeClosed()
	})
}

func TestDrainingConnectionClosesAfterATimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		c := startServer(t, []api{row}, withPromptResponses()).dial()
		c.send(metadataRequest())
		(<-held).conn.drain(errRedirected)
		advance(drainTimeout)
		c.mustBeClosed()
	})
}

func TestDrainingConnectionWaitsForAcks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		row.key = kmsg.Produce.Int16()
		c := startServer(t, []api{row}).dial()
		req := produceRequest("orders", 0, batchOf("slow"))
		id := c.send(req)
		r := <-held
		r.conn.drain(errIdle)
		r.conn.drainTimedOut(errIdle)
		r.reply(req.ResponseKind())
		c.receive(id, req)
		c.mustBeClosed()
	})
}
