package repairplan

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

func TestOnlyTheValidLogIsElsewhere(t *testing.T) {
	id := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}
	type copyOf struct {
		absent bool
		move   log.Move
	}
	for _, c := range []struct {
		name        string
		this, other copyOf
		thisIsOpen  bool
		want        bool
	}{
		{name: "only in the other", this: copyOf{absent: true}, thisIsOpen: true, want: true},
		{name: "being moved away", other: copyOf{move: log.MoveFuture}},
		{name: "being moved here", this: copyOf{move: log.MoveFuture}, thisIsOpen: true, want: true},
		{name: "moved away", other: copyOf{move: log.MoveTaken}, thisIsOpen: true, want: true},
		{name: "moved here", this: copyOf{move: log.MoveTaken}},
		{name: "a replaced directory has returned", thisIsOpen: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := env.System()
			e.FS = env.NewMem()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			open := func(path string, has copyOf) partition.Dir {
				dir, err := log.OpenDirectory(e, path, 1)
				must(err)
				engine, err := log.Open(log.Options{Directory: dir, Env: e, FileBytes: 1 << 20})
				must(err)
				t.Cleanup(func() { must(errors.Join(engine.Close(), dir.Close())) })
				if has.move != log.MoveNone {
					must(dir.BeginMove(id))
				}
				if !has.absent {
					_, err = engine.CreateLog(id, log.LogConfig{})
					must(err)
				}
				if has.move == log.MoveTaken {
					must(dir.TakeOver(id))
				}
				return partition.Dir{Path: path, Directory: dir, Engine: engine}
			}
			dirs := []partition.Dir{open("this", c.this), open("other", c.other)}
			if !c.thisIsOpen {
				dirs[0].Engine = nil
			}
			if got := Elsewhere(dirs, dirs[0].Directory)(id); got != c.want {
				t.Errorf("elsewhere: %v, want %v", got, c.want)
			}
		})
	}
}
