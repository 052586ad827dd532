package clustertest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestDisklessNodesMustShareTheirStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		mount := func(node int, store string) {
			if err := errors.Join(os.Symlink(store, dir+"/new"), os.Rename(dir+"/new", fmt.Sprint(dir, "/", node))); err != nil {
				t.Fatal(err)
			}
		}
		stores := []string{1: t.TempDir(), t.TempDir(), t.TempDir()}
		for node := 1; node <= 3; node++ {
			mount(node, stores[node])
		}
		z := startZones(t, nil, "remote.log.storage.url=file://"+dir+"/{id}")
		for node := 1; node <= 2; node++ { // node 1 is the active controller, so its store has the timeline's descriptor
			if err := produceCode(z.dial(node), oneRecordEach(-1, "only here", 0)); !errors.Is(err, kerr.KafkaStorageError) {
				t.Fatalf("a write to the private store of node %d: %v", node, err)
			}
		}
		testwait.Until(t, "health names the cause", func() bool { return strings.Contains(z.finding("diskless_unavailable"), "share one store") })

		mount(2, stores[1]) // node 3 stops only its own writes
		producer := z.direct()
		z.produce(z.via(1), 0, 1)
		z.produce(producer, 1, 2)
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 2)

		mount(2, stores[2])
		testwait.Until(t, "the collector notices", func() bool {
			z.produce(producer, 0, 1)
			return strings.Contains(z.finding("diskless_gc_blocked"), "broker 2 may use another store")
		})
	})
}
