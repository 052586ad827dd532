package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestOnlyFetchesThatMoveForwardCount(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		node := startNode(t, "never")
		p := node.one("t")
		note := func(client int64, previous, offset kafkaproto.Offset) {
			p.NoteFetch(monotime.Of(p.manager.now()), Consumer{client, diagnosis.OnPoll}, previous, offset)
		}
		const forward, seeking, reconnecting, twins, unwatched = 1, 3, 5, 7, 9
		for _, client := range []int64{forward, seeking, reconnecting, twins} {
			p.LastFetch(client)
		}
		for range 10 {
			note(forward, 9, 9)
			note(unwatched, 9, 9)
			note(seeking, 3, 9)
			note(seeking, 9, 3)
			note(reconnecting, 3, 9)
			note(reconnecting, kafkaproto.NoOffset, 3)
			note(twins, 12, 12) // two sessions with one client id
			note(twins, 9, 9)
			node.advance(5 * time.Second)
		}
		counted := diagnosis.Fetch{Offset: 9, Age: 5 * time.Second, Pacing: diagnosis.OnPoll}
		for client, want := range map[int64]diagnosis.Fetch{forward: counted, twins: counted, seeking: {}, reconnecting: {}, unwatched: {}} {
			if got := p.LastFetch(client); got != want {
				t.Errorf("client %d: %+v, want %+v", client, got, want)
			}
		}
	})
}

func TestFetchesDuringARetryBackoffDoNotCount(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		node := startNode(t, "never")
		p := node.one("t")
		by := Consumer{1, diagnosis.Background}
		for second := 0; second < 1200; second += 5 {
			now := monotime.Of(p.manager.now())
			if second%120 == 0 {
				p.NoteFetch(now, by, 9, 3)
			}
			p.NoteFetch(now, by, 3, 9)
			got := p.LastFetch(by.Client)
			if second > 360 && got.Age < 2*time.Minute {
				t.Fatalf("at %d s: %+v", second, got)
			}
			node.advance(5 * time.Second)
		}
	})
}

func TestFetchPositionsAreBounded(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		node := startNode(t, "never")
		p := node.one("t")
		for client := range int64(2 * maxPositions) {
			p.LastFetch(1 + client)
		}
		if n := len(*p.fetches.clients.Load()); n != maxPositions || p.fetches.find(1) == nil {
			t.Errorf("%d clients are remembered, or the first one is lost", n)
		}
		node.advance(2 * positionLifetime)
		p.LastFetch(1000)
		if n := len(*p.fetches.clients.Load()); n != 1 {
			t.Errorf("%d clients are remembered for longer than their lifetime", n)
		}
	})
}
