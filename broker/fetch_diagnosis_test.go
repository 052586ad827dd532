package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/testing/invariants"
)

func TestFetchPositionsAllocateNothing(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("the checks of this build allocate")
	}
	b := startBroker(t, onDisk())
	b.createTopic("t", 1)
	b.dial().mustProduce("t", 0, "first", "second")
	member := diagnosis.NewMember("", "test", "127.0.0.1")
	b.partition("t", 0).LastFetch(member.Key())
	measure := func(software string) float64 {
		c := b.dial()
		roundTrip[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: "1"})
		frames := [][]byte{frameOf(fetchRequest("t", 0, 0), 1), frameOf(fetchRequest("t", 0, 1), 1)}
		return testing.AllocsPerRun(500, func() {
			c.exchange(frames[0])
			c.exchange(frames[1])
		})
	}
	without, with := measure("unknown"), measure("apache-kafka-java")
	if with > without+1 { // one in each fetch would add two
		t.Errorf("two fetches have %v allocations with positions, and %v without", with, without)
	}
}
