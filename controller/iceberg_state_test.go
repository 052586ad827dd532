package controller

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

func TestIcebergStateFollowsModesAndRestores(t *testing.T) {
	t.Parallel()
	topic := &TopicCreated{Name: "orders", ID: kafkaproto.TopicID{1}}
	level := &FeatureChanged{Name: StreambusVersion, Level: DeliveryDelayLevel, Epoch: 4}
	image, _, err := NewImage().Replay(append(firstReleaseCluster(), level, topic, &PartitionChanged{Topic: topic.ID}))
	if err != nil {
		t.Fatal(err)
	}
	apply := func(events ...Event) {
		t.Helper()
		if image, _, err = image.Replay(events); err != nil {
			t.Fatal(err)
		}
	}
	submit := func(c Command) {
		t.Helper()
		m := NewMachine(image, Defaults{})
		if err := m.Replay(m.Step(time.Time{}, Input{Command: c}).Records); err != nil {
			t.Fatal(err)
		}
		image = m.Image()
	}
	setModes := func(modes ...string) {
		for _, mode := range modes {
			submit(ChangeConfigs{Resources: []ChangeConfig{{Kind: TopicConfig, Name: topic.Name, Set: map[string]*string{config.IcebergModeKey: &mode}}}})
		}
	}
	restore := func(timeline string) {
		t.Helper()
		if image, err = image.Restored(RestoreOptions{ForkedAt: 1}); err != nil {
			t.Fatal(err)
		}
		apply(timelineIDField.set("", timeline))
	}
	expect := func(after, want string) {
		t.Helper()
		if got := icebergStateCodec.format(image.IcebergState(topic.ID)); got != want {
			t.Fatalf("after %s: %s, want %s", after, got, want)
		}
	}

	setModes("schema", "disabled", "schema")
	expect("a pause", `{}`)
	setModes("key_value", "schema")
	expect("another mode and back", `{"own":{"serial":2}}`)
	setModes("disabled", "key_value")
	expect("another mode after a pause", `{"own":{"serial":3}}`)

	state := image.IcebergState(topic.ID)
	next := state.WithNewTable([]kafkaproto.Offset{7})
	submit(SwapIcebergState{Topic: topic.ID, Mode: "key_value", New: next})
	submit(SwapIcebergState{Topic: topic.ID, Mode: "schema", Old: state, New: next})
	expect("outdated swaps", `{"own":{"serial":3}}`)
	submit(SwapIcebergState{Topic: topic.ID, Mode: "key_value", Old: state, New: next})
	expect("a swap", `{"own":{"serial":4,"start":[7]}}`)

	const parent = `{"own":{"serial":4},"parent":{"timeline":"initial","serial":4,"mode":"key_value","start":[7]},"restoredFrom":`
	restore("first")
	expect("a restore", parent+`"initial","restoredPartitions":1}`)
	state = image.IcebergState(topic.ID)
	state.TakenOver = true
	apply(icebergStateField.set(topic.ID.String(), state))
	restore("second")
	expect("a take-over and another restore", parent+`"first","restoredPartitions":1}`)
	apply(forkEvents(image.Timeline(), 2)...)
	expect("the fork of a clone", `{"own":{"serial":4}}`)
}
