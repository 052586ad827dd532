package backup

import (
	"testing"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier/carrier"
)

func TestARestoreNamesObjectsThatAreGone(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	e := env.Env{Clock: env.System().Clock, Rand: env.System().Rand, FS: env.NewMem()}
	d, err := log.OpenDirectory(e, "data", 1)
	must(err)
	engine, err := log.Open(log.Options{Directory: d, Env: e, FlushPolicy: log.FlushNever, ReserveBytes: -1})
	must(err)
	l, err := engine.CreateLog(kafkaproto.TopicPartition{}, log.LogConfig{})
	must(err)
	c, err := carrier.New(carrier.Options{Env: e, Store: objstore.NewMem(e.Clock).Store("", objstore.Options{Env: e, Attempts: 1}), ClusterID: "C", Dir: "data/cold"})
	must(err)
	h := plainHistory(30, []placed{put(t, "10 0-5 whole"), put(t, "20 5-9 tiered=5 start=2")})
	r := &restore{carrier: c, logs: map[kafkaproto.TopicPartition]*history{l.ID(): h}, open: map[kafkaproto.TopicPartition]*restoredLog{}}
	must(r.begin(t.Context(), l))
	if want := "t-0 (AAAAAAAAAAAAAAAAAAAAAA): offsets 2 to 4 are missing"; len(r.found.Gaps) != 1 || r.found.Gaps[0] != want {
		t.Errorf("%q, want %q", r.found.Gaps, want)
	}
	c.Close()
	must(engine.Close())
	must(d.Close())
}
