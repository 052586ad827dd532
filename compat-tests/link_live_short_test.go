package compat

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestShortLiveSwitchAndReturn is TestLiveSwitch and TestLinkBack for one broker and one client library.
func TestShortLiveSwitchAndReturn(t *testing.T) {
	kafka, b := startSourceKafka(t), startBroker(t)
	createTopic(t, kafka, "orders", 1)
	mustAt(t, b, "link create kafka --mode forwarding --from "+kafka.addr)
	spanning := beginWord(t, b, "orders", "spanning")
	producer := openClient(t, b, append(backSoon, kgo.DefaultProduceTopic("orders"))...)
	written := 0
	write := func() error {
		written++
		return producer.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint("order ", written))).FirstErr()
	}
	noError(t, write())
	commitAt(t, producer, "billing", "orders", 1)

	switched, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			select {
			case <-switched:
				stopped <- write()
				return
			case <-time.After(2 * time.Millisecond):
				if err := write(); err != nil {
					stopped <- err
					return
				}
			}
		}
	}()
	eventually(t, "the switch succeeds", func() bool {
		out, err := commandAt(b, "link switch kafka")
		t.Log(out)
		return err == nil
	})
	close(switched)
	noError(t, <-stopped)
	endWord(t, spanning, kgo.TryCommit)
	endWord(t, beginWord(t, b, "orders", "aborted"), kgo.TryAbort)
	want := fmt.Sprintf("map[order:%d spanning:1]", written)
	if got := firstWords(t, b, "orders", 1); got != want {
		t.Fatalf("after the switch, the topic has %s, want %s", got, want)
	}
	awaitCommit(t, producer, "billing", "orders", 1)

	t.Log(mustAt(t, b, "link back kafka"))
	if got := firstWords(t, kafka, "orders", 1); got != want {
		t.Errorf("after the return, Kafka has %s, want %s", got, want)
	}
	awaitCommit(t, openClient(t, kafka), "billing", "orders", 1)
}
