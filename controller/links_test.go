package controller

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// linkCommand reads the commands of testdata/links.txt.
func (s *script) linkCommand(t *testing.T, d *datadriven.TestData) Command {
	name := strArg(d, "name")
	switch d.Cmd {
	case "alter-link":
		l := Link{Name: name, Peer: "other", Standby: d.HasArg("paired"), Paired: d.HasArg("paired"), Secret: config.NewSecret("password")}
		if old := s.image.Link(name); old != nil && !d.HasArg("stale") {
			l = *old
		}
		l.State = LinkState(strArg(d, "state"))
		return AlterLink{Link: l, PeerEpoch: kafkaproto.LeaderEpoch(intArg(t, d, "peer-epoch", 0)), Copied: int32(intArg(t, d, "copied", -1)), Seed: 1}
	case "mirror-topics":
		c := MirrorTopics{Link: name, Seed: 1}
		for _, line := range strings.Split(d.Input, "\n") { // name, id, partitions, their epoch at the source
			m, partitions, epoch := MirrorTopic{Origin: Origin{Link: name}, Replicas: 1}, 0, int32(0)
			if _, err := fmt.Sscan(line, &m.Name, &m.ID[0], &partitions, &epoch); err != nil {
				t.Fatal(err)
			}
			for range partitions {
				m.Epochs = append(m.Epochs, epoch)
			}
			c.Topics = append(c.Topics, m)
		}
		return c
	}
	return nil
}

var aLink = Link{Name: "l", Version: 1, State: LinkHolding, Epoch: 2, Peer: "p", Standby: true, Deadline: 3, Settings: "{}", Secret: config.NewSecret("pw"), Seen: []int64{4}}

func TestSnapshotWithoutSecretsOmitsLinkSecrets(t *testing.T) {
	img, _, err := NewImage().Replay([]Event{&FeatureChanged{Name: StreambusVersion, Level: 3}, &LinkChanged{aLink}})
	if err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	if err := WriteBackup(&data, img, false); err != nil {
		t.Fatal(err)
	}
	back, err := ReadSnapshot(&data)
	if err != nil || back.Link("l").Secret.Reveal() != "" || img.Link("l").Secret.Reveal() != "pw" {
		t.Errorf("%v: the secret is in the snapshot, or gone from the image", err)
	}
}
