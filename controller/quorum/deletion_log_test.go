package quorum

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/streambus/streambus/controller/requester"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// sharedLog collects the log lines of several nodes.
type sharedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func TestControllerLogsADeletionOnceWithItsClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := &sharedLog{}
		_, _, follower := openBehindProxy(t, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) })
		ctx := requester.With(testContext(t), requester.Client{Principal: "User:alice", Host: "127.0.0.1"})
		for range 2 { // the second finds no topic
			if _, err := follower.Submit(ctx, deleteA); err != nil {
				t.Fatal(err)
			}
		}
		log.mu.Lock()
		defer log.mu.Unlock()
		text := log.text.String()
		if strings.Count(text, `"topic deleted" resource=a `) != 1 || !strings.Contains(text, "principal=User:alice host=127.0.0.1 via_node=") {
			t.Errorf("the log is:\n%s", text)
		}
	})
}
