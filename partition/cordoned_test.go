package partition

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestACordonedDirectoryGetsNoReplicas(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startTwoDirs(t, "always")
		cordon := func(dirs string) {
			cfg, _, err := config.Load(config.Sources{Set: []string{"log.dirs=data,other", "cordoned.log.dirs=" + dirs}})
			n.must(err)
			n.close()
			n.openDirs()
			n.start(cfg)
		}
		cordon("data")
		for _, name := range []string{"a", "b", "c"} {
			if path := n.one(name).Dir().Path; path != "other" {
				t.Errorf("%s is in %s", name, path)
			}
		}
		if err := n.manager.MoveReplica("a", 0, n.manager.Dirs()[0].Absolute()); !errors.Is(err, kafkaproto.ErrInvalidReplicaAssignment) {
			t.Errorf("a move there: %v", err)
		}
		cordon("*")
		n.send(n.one("assigned-before"), -1, batch("a")).waitOK()
	})
}
