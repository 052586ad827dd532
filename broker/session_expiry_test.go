package broker

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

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
		req.MaxWaitMillis = int32((2 * sessionIdle).Milliseconds())
		sent := c.send(req)
		advance(sessionIdle)
		if b.server.sessions.size() != 2 {
			t.Error("a session has expired early")
		}
		advance(expiryInterval + time.Second)
		if b.server.sessions.find(abandoned) != nil || b.server.sessions.find(waiting) == nil {
			t.Error("only the session with a waiting fetch should be left")
		}
		advance(sessionIdle)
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
