package broker

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestAbandonedFetchSessionExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		c := b.dial()
		abandoned := b.openFetchSession(b.dial(), 12, 1).SessionID
		waiting := b.openFetchSession(c, 12, 1).SessionID
		req := sessionFetch(12, waiting, 1)
		req.MaxWaitMillis = int32((2 * fetchsession.IdleTimeout).Milliseconds())
		sent := c.send(req)
		advance(fetchsession.IdleTimeout)
		if b.server.sessions.Len() != 2 {
			t.Error("a session has expired early")
		}
		advance(fetchsession.ExpiryInterval + time.Second)
		if b.server.sessions.Find(abandoned) != nil || b.server.sessions.Find(waiting) == nil {
			t.Error("only the session with a waiting fetch should be left")
		}
		advance(fetchsession.IdleTimeout)
		if resp := c.receive(sent, req).(*kmsg.FetchResponse); resp.SessionID != waiting {
			t.Errorf("got %+v", resp)
		}
	})
}

func TestFetchesKeepNoOldMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		old := weak.Make(b.quorum.Image())
		b.openFetchSession(b.dial(), 12, 1)
		c := b.dial()
		req := sessionFetch(12, b.openFetchSession(c, 12, 1).SessionID, 1)
		req.MaxWaitMillis = 60_000
		c.send(req)
		b.waits(1)
		b.createTopic("u", 1)
		advance(time.Second)
		runtime.GC()
		if old.Value() != nil {
			t.Error("the image is still reachable")
		}
	})
}
