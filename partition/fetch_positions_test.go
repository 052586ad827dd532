package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestFetchPositionIsTheLastOneUnlessTheClientGoesBack(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		p := startNode(t, "never").one("t")
		now := monotime.Of(time.Now())
		const forward, seeking, soughtOnce, silent, unwatched = 1, 3, 5, 7, 9
		p.fetches.query(now, []int64{forward, seeking, soughtOnce, silent})
		p.NoteFetch(now, silent, 9)
		p.NoteFetch(now, soughtOnce, 9)
		for i := range kafkaproto.Offset(10) {
			now = now.Add(5 * time.Second)
			p.NoteFetch(now, forward, i)
			p.NoteFetch(now, soughtOnce, i)
			p.NoteFetch(now, unwatched, i)
			p.NoteFetch(now, seeking, 3)
			p.NoteFetch(now, seeking, 9)
		}
		got := p.fetches.query(now, []int64{forward, seeking, soughtOnce, silent, unwatched})
		if want := []kafkaproto.Offset{9, 3, 9, -1, -1}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		p.fetches.query(now.Add(2*watchLifetime), []int64{11})
		if n := len(p.fetches.load()); n != 1 {
			t.Errorf("%d clients are remembered for longer than their lifetime", n)
		}
	})
}
