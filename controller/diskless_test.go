package controller

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
)

func TestDisklessNeedsItsLevel(t *testing.T) {
	t.Parallel()
	configs := map[string]string{config.DisklessKey: "true"}
	topic := ConfigResource{TopicConfig, "orders"}
	if err := checkGatedConfigs(5, topic, nil, configs); err == nil || !strings.Contains(err.Error(), "streambus feature upgrade streambus.version=6") {
		t.Errorf("at level 5: %v", err)
	}
	if err := checkGatedConfigs(6, topic, nil, configs); err != nil {
		t.Errorf("at level 6: %v", err)
	}
}

func TestUploadEpochIgnoresStaleCollectors(t *testing.T) {
	t.Parallel()
	image, _, err := NewImage().Replay(append(firstReleaseCluster(), uploadEpochField.set("", 8)))
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(image, Defaults{})
	want := DisklessState{Epoch: 9, Unreferenced: 7, UnreferencedAt: 1234, Deletable: 5}
	for _, state := range []DisklessState{want, {Epoch: 9}, {Epoch: 3}, {Epoch: 11}} {
		if err := m.Replay(m.Step(time.Time{}, Input{Command: AdvanceUploadEpoch(state)}).Records); err != nil {
			t.Fatal(err)
		}
	}
	stored := m.Image().Config(124, "")
	if m.Image().Diskless() != want || !maps.Equal(stored, map[string]string{"epoch": "9", "unreferenced": "7", "unreferenced.at": "1234", "deletable": "5"}) {
		t.Errorf("the state is %+v, stored as %v", m.Image().Diskless(), stored)
	}
}
