package clustertest

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/node"
)

// warningLog collects the warnings of several nodes.
type warningLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (w *warningLog) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(line)
}

func (w *warningLog) take() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.text.Reset()
	return w.text.String()
}

func TestStartOfThreeNodesWarnsOnlyOfOneThatStaysAway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var warnings warningLog
		var addresses, voters []string
		var disks []env.FS
		for id := 1; id <= 3; id++ {
			l := bubble.Listen(t)
			addresses = append(addresses, l.Addr().String())
			voters = append(voters, fmt.Sprint(id, "@", l.Addr()))
			disks = append(disks, diskWith(t, oldSecret))
			_ = l.Close()
		}
		// run starts a node after each delay, and returns the warnings of the first half minute.
		run := func(delays ...time.Duration) string {
			nodes := make([]*Node, len(delays))
			var starting sync.WaitGroup
			for i, delay := range delays {
				cfg, _, err := config.Load(config.Sources{Set: []string{
					"log.dirs=data", "listeners=PLAINTEXT://127.0.0.1:0", "admin.listener=", withSecret, fmt.Sprint("node.id=", i+1),
					"cluster.listener=" + addresses[i], "controller.quorum.voters=" + strings.Join(voters, ","),
				}})
				if err != nil {
					t.Fatal(err)
				}
				o := node.Options{Config: cfg, Env: bubble.Env(t), Logger: slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))}
				o.Env.FS = disks[i]
				o.NoSocketPairs = true
				starting.Go(func() {
					time.Sleep(delay)
					n, err := startWith(t.Context(), o)
					if err != nil {
						t.Error(err)
					}
					nodes[i] = n
				})
			}
			starting.Wait()
			time.Sleep(30 * time.Second)
			text := warnings.take()
			for _, n := range nodes {
				if n != nil {
					stopNode(t, n)
				}
			}
			warnings.take()
			return text
		}
		for i, delays := range [][]time.Duration{{0, 30 * time.Millisecond, 3 * time.Second}, {0, 0, 0}, {3 * time.Second, 0, 300 * time.Millisecond}} {
			text := run(delays...)
			// Raft's random timeouts rarely depose the first leader. The warnings about that wait are true, but must not recur.
			if strings.Contains(text, "node is not the leader") {
				text = run(delays...)
			}
			if text != "" {
				t.Errorf("start %d:\n%s", i+1, text)
			}
		}
		if text := run(0, 0); !strings.Contains(text, addresses[2]) {
			t.Errorf("no warning names the absent node:\n%s", text)
		}
	})
}
