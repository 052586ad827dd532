package monitor

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/internal/system/env"
)

func TestReadStatus(t *testing.T) {
	for response, want := range map[string]health.NodeState{
		``:                            health.NodeUnknown,
		`{"state":"up","newField":1}`: health.NodeUp,
		`{"state":"up",`:              health.NodeUnreachable,
	} {
		if got, _ := readStatus(strings.NewReader(response)); got.State != want {
			t.Errorf("%q: %s, want %s", response, got.State, want)
		}
	}
}

func TestStatusCarriesClockOffset(t *testing.T) {
	now := time.Unix(1e9, 0)
	m := &Monitor{o: Options{Clock: env.NewFakeClock(now)}}
	client, server := net.Pipe()
	defer client.Close()
	go newLocal(t.Context(), "v", now).ServeStatus(server, env.NewFakeClock(now.Add(time.Minute)), false)
	status, reading := readStatus(client)
	got := m.withTrailer(status, reading, now.Add(-time.Second))
	if want := (health.ClockOffset{Min: time.Minute, Max: time.Minute + time.Second}); got.clock == nil || *got.clock != want || status.Version != "v" {
		t.Errorf("got %+v and %+v, want offset %+v", status, got.clock, want)
	}

	status, reading = readStatus(strings.NewReader(`{"state":"up"}` + "\n")) // release 0.4.0
	if got := m.withTrailer(status, reading, now); got.clock != nil || status.State != health.NodeUp {
		t.Errorf("a node without a time is %s, with offset %+v", status.State, got.clock)
	}
}

func TestStartingNodeReportsDivergedMetadata(t *testing.T) {
	now := time.Unix(1e9, 0)
	local := newLocal(t.Context(), "v", now)
	local.WatchDivergence(func() bool { return true })
	client, server := net.Pipe()
	defer client.Close()
	go local.ServeStatus(server, env.NewFakeClock(now), false)
	if status, _ := readStatus(client); status.State != health.NodeStarting || !status.ReplicaFaults.MetadataDiverged {
		t.Errorf("got %+v", status)
	}
}

func TestStatusRunsProductionChecksOnlyOnRequest(t *testing.T) {
	for _, wanted := range []bool{false, true} {
		now := time.Unix(1e9, 0)
		ran := false
		local := newLocal(t.Context(), "v", now)
		local.Attach(Sources{
			Stalls: func() []health.Stall { return []health.Stall{{}} }, // so the status needs no other source
			Production: func() *production.Node {
				ran = true
				return production.NewNode("")
			},
		})
		client, server := net.Pipe()
		go local.ServeStatus(server, env.NewFakeClock(now), wanted)
		_, reading := readStatus(client)
		_ = client.Close()
		if ran != wanted || (reading.Production != nil) != wanted {
			t.Errorf("wanted: %v, ran: %v, result: %v", wanted, ran, reading.Production)
		}
	}
}
